-- Tables of every kind, and a writer that changes them at random.
CREATE TYPE status AS ENUM ('live', 'retired');
CREATE TYPE place AS (rack int, states status[]);
CREATE TABLE device (id int PRIMARY KEY, status status, size int, notes text) WITH (fillfactor = 70);
CREATE TABLE port (id serial PRIMARY KEY, device int REFERENCES device ON DELETE CASCADE ON UPDATE CASCADE, place place);
CREATE TABLE keyless (device int REFERENCES device ON DELETE SET NULL ON UPDATE CASCADE, n int);
CREATE TABLE event (id int PRIMARY KEY, n int) PARTITION BY HASH (id);
CREATE TABLE event_0 PARTITION OF event FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE event_1 PARTITION OF event FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE TABLE parent (id int PRIMARY KEY, a int, b int);
CREATE TABLE child () INHERITS (parent);
CREATE UNLOGGED TABLE unlogged (id int PRIMARY KEY, n int);
CREATE TABLE slow (id int PRIMARY KEY, n int);
CREATE TABLE constant (id int PRIMARY KEY);
CREATE TABLE running AS SELECT false AS is_on;

INSERT INTO device SELECT n, 'live', n, md5(n::text) FROM generate_series(1, 300) n;
INSERT INTO port (device, place) SELECT n, (n, '{live,retired}')::place FROM generate_series(1, 300) n;
INSERT INTO keyless SELECT 1 + n % 20, n % 3 FROM generate_series(1, 200) n;
INSERT INTO event SELECT n, n FROM generate_series(1, 200) n;
INSERT INTO parent SELECT n, n, -n FROM generate_series(1, 100) n;
INSERT INTO child SELECT n, n, -n FROM generate_series(50, 200) n;
INSERT INTO unlogged SELECT n, n FROM generate_series(1, 50) n;
INSERT INTO slow SELECT n, 0 FROM generate_series(1, 3) n;
INSERT INTO constant SELECT generate_series(1, 2000);

-- One change, in a subtransaction that is sometimes rolled back.
CREATE FUNCTION change() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    one int := random() * 400;
    other int := random() * 400;
BEGIN
    CASE floor(random() * 13)
        WHEN 0, 1 THEN INSERT INTO device (id, status) VALUES (one, enum_first(NULL::status))
            ON CONFLICT (id) DO UPDATE SET size = other;
        WHEN 2 THEN DELETE FROM device WHERE id = one;
        WHEN 3 THEN UPDATE device SET id = other WHERE id = one;
        WHEN 4 THEN UPDATE device SET notes = repeat(md5(other::text), CASE WHEN one < 20 THEN 3000 ELSE 2 END) WHERE id = one;
        WHEN 5 THEN UPDATE device SET size = size WHERE id = one;
        WHEN 6 THEN PERFORM FROM device WHERE id = one FOR SHARE;
        WHEN 7 THEN INSERT INTO port (device) VALUES (one);
        WHEN 8 THEN INSERT INTO keyless VALUES (one % 20, other % 3);
        WHEN 9 THEN DELETE FROM keyless WHERE ctid = (SELECT ctid FROM keyless OFFSET one LIMIT 1);
        WHEN 10 THEN UPDATE event SET id = other WHERE id = one;
        WHEN 11 THEN UPDATE parent SET a = other WHERE id = one;
        ELSE INSERT INTO unlogged VALUES (one, other) ON CONFLICT (id) DO UPDATE SET n = other;
    END CASE;
    IF random() < 0.2 THEN RAISE 'rolled back'; END IF;
EXCEPTION WHEN raise_exception OR integrity_constraint_violation OR transaction_rollback THEN
END $$;

-- Writes up to 100 transactions, until it is switched off. Each pauses, so that snapshots find it in progress.
CREATE PROCEDURE churn(seed float8) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM setseed(seed), set_config('deadlock_timeout', '20ms', false);
    FOR transaction IN 1..100 LOOP
        PERFORM change() FROM generate_series(1, 4);
        PERFORM pg_sleep(0.01);
        IF random() < 0.1 THEN ROLLBACK; ELSE COMMIT; END IF;
        EXIT WHEN NOT (SELECT is_on FROM running);
    END LOOP;
END $$;
