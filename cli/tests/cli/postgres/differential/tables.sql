-- Table samples for generator.rs. Each creates a table with the same seven columns; the first is the plain one.

-- == primary key
CREATE TABLE {{table}} (id int PRIMARY KEY, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb);

-- == no key
CREATE TABLE {{table}} (id int, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb);

-- == composite key, columns in another order, a dropped column
CREATE TABLE {{table}} (gone int, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb,
    id bigint, PRIMARY KEY (status, id));
ALTER TABLE {{table}} DROP COLUMN gone;

-- == unlogged, serial, storage parameters
CREATE UNLOGGED TABLE {{table}} (id serial PRIMARY KEY, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb)
    WITH (fillfactor = 70, autovacuum_enabled = off, toast.autovacuum_enabled = off);

-- == identity, deferrable key, tablespace
CREATE TABLE {{table}} (
    id int GENERATED ALWAYS AS IDENTITY (START 100 INCREMENT 5) PRIMARY KEY USING INDEX TABLESPACE fast DEFERRABLE,
    name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb) TABLESPACE fast;

-- == typed table
CREATE TYPE {{row}} AS (id int, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb);
CREATE TABLE {{table}} OF {{row}} (PRIMARY KEY (id), status WITH OPTIONS DEFAULT 'active');

-- == inheritance: the child, with two parents, one of which gains a column later
CREATE TABLE {{base}} (id int NOT NULL CHECK (id > 0), name varchar(40));
CREATE TABLE {{other}} (name varchar(40) DEFAULT 'none', status varchar(20));
CREATE TABLE {{table}} (size numeric(8,2), tags text[], attrs jsonb, PRIMARY KEY (id)) INHERITS ({{base}}, {{other}});
ALTER TABLE {{base}} ADD COLUMN seen timestamptz;
INSERT INTO {{base}} VALUES (50, 'parent');

-- == inheritance: the parent
CREATE TABLE {{table}} (id int PRIMARY KEY, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb);
CREATE TABLE {{child}} (extra text) INHERITS ({{table}});
INSERT INTO {{child}} (id, name, status, extra) VALUES (60, 'child', 'active', 'x');

-- == range partitions, one attached with another column order, and a default
CREATE TABLE {{table}} (id int PRIMARY KEY, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb)
    PARTITION BY RANGE (id);
CREATE TABLE {{low}} PARTITION OF {{table}} FOR VALUES FROM (MINVALUE) TO (4);
CREATE TABLE {{middle}} (name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb, id int NOT NULL);
ALTER TABLE {{table}} ATTACH PARTITION {{middle}} FOR VALUES FROM (4) TO (9);
CREATE TABLE {{rest}} PARTITION OF {{table}} DEFAULT;

-- == list partitions over hash partitions
CREATE TABLE {{table}} (id int, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb,
    PRIMARY KEY (id, status)) PARTITION BY LIST (status);
CREATE TABLE {{live}} PARTITION OF {{table}} FOR VALUES IN ('active', 'planned') PARTITION BY HASH (id);
CREATE TABLE {{even}} PARTITION OF {{live}} FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE {{odd}} PARTITION OF {{live}} FOR VALUES WITH (MODULUS 2, REMAINDER 1) TABLESPACE fast;
CREATE TABLE {{old}} PARTITION OF {{table}} FOR VALUES IN ('retired', NULL);

-- == partitions by an expression, without a key
CREATE TABLE {{table}} (id int, name varchar(40), status varchar(20), size numeric(8,2), seen timestamptz, tags text[], attrs jsonb)
    PARTITION BY RANGE ((seen AT TIME ZONE 'UTC'));
CREATE TABLE {{early}} PARTITION OF {{table}} FOR VALUES FROM (MINVALUE) TO ('2024-07-01');
CREATE TABLE {{late}} PARTITION OF {{table}} FOR VALUES FROM ('2024-07-01') TO (MAXVALUE);
