-- Object samples for generator.rs. Together with globals.sql they use every CREATE command of the SQL reference.

-- == access methods
CREATE ACCESS METHOD {{heap}} TYPE TABLE HANDLER heap_tableam_handler;
CREATE ACCESS METHOD {{tree}} TYPE INDEX HANDLER bthandler;
CREATE OPERATOR CLASS {{ops}} DEFAULT FOR TYPE int USING {{tree}} AS
    OPERATOR 1 <, OPERATOR 2 <=, OPERATOR 3 =, OPERATOR 4 >=, OPERATOR 5 >, FUNCTION 1 btint4cmp(int, int);
CREATE TABLE {{stored}} USING {{heap}} AS SELECT id, name FROM {{table}};
COMMENT ON ACCESS METHOD {{heap}} IS 'the heap under another name';

-- == aggregates
CREATE AGGREGATE {{total}} (numeric) (SFUNC = numeric_add, STYPE = numeric, INITCOND = '0', COMBINEFUNC = numeric_add,
    MSFUNC = numeric_add, MINVFUNC = numeric_sub, MSTYPE = numeric, MINITCOND = '0', PARALLEL = SAFE);
CREATE AGGREGATE {{rows}} (*) (SFUNC = int8inc, STYPE = bigint, INITCOND = '0');
CREATE AGGREGATE {{median}} (float8 ORDER BY anyelement) (SFUNC = ordered_set_transition, STYPE = internal,
    FINALFUNC = percentile_disc_final, FINALFUNC_EXTRA);
CREATE VIEW {{totals}} AS SELECT status, {{total}}(size) AS total, {{rows}}(*) AS n FROM {{table}} GROUP BY status;
ALTER AGGREGATE {{total}} (numeric) OWNER TO keeper;
REVOKE EXECUTE ON FUNCTION {{total}} (numeric) FROM PUBLIC;

-- == casts
CREATE TYPE {{level}} AS ENUM ('low', 'high');
CREATE FUNCTION {{rank}} ({{level}}) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT length($1::text)';
CREATE CAST ({{level}} AS int) WITH FUNCTION {{rank}} AS ASSIGNMENT;
CREATE CAST (varchar AS {{level}}) WITH INOUT AS IMPLICIT;
COMMENT ON CAST ({{level}} AS int) IS 'the length';
ALTER TABLE {{table}} ADD {{level}} {{level}} DEFAULT 'low' CHECK ({{level}}::int > 2);

-- == collations
CREATE COLLATION {{bytes}} FROM "C";
CREATE COLLATION {{posix}} (lc_collate = 'POSIX', lc_ctype = 'C');
ALTER TABLE {{table}} ADD {{sorted}} text COLLATE {{bytes}} DEFAULT 'b';
CREATE INDEX {{index}} ON {{table}} (name COLLATE {{posix}} DESC NULLS LAST);

-- == ICU collation that is not deterministic
CREATE COLLATION {{folded}} (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE {{hosts}} (name text COLLATE {{folded}} PRIMARY KEY);
INSERT INTO {{hosts}} VALUES ('b'), ('A'), ('Ä'), ('Z');

-- == built-in collation provider [since 17]
CREATE COLLATION {{unicode}} (provider = builtin, locale = 'C.UTF-8');
CREATE INDEX {{index}} ON {{table}} (name COLLATE {{unicode}});

-- == conversion
CREATE CONVERSION {{latin}} FOR 'LATIN1' TO 'UTF8' FROM iso8859_1_to_utf8;
ALTER CONVERSION {{latin}} OWNER TO keeper;

-- == properties of the database
SELECT current_database() AS database \gset
ALTER DATABASE :"database" SET search_path = {{schema}}, "$user", public;
ALTER DATABASE :"database" SET DateStyle = 'SQL, DMY';
ALTER DATABASE :"database" CONNECTION LIMIT 50;
ALTER ROLE "Help Desk" IN DATABASE :"database" SET work_mem = '8MB';
COMMENT ON DATABASE :"database" IS 'it''s the inventory';
REVOKE TEMPORARY ON DATABASE :"database" FROM PUBLIC;
GRANT CREATE ON DATABASE :"database" TO auditors;

-- == domains
CREATE DOMAIN {{state}} AS varchar(20) COLLATE "C" NOT NULL DEFAULT 'up' CHECK (VALUE IN ('up', 'down', 'gone'));
CREATE DOMAIN {{states}} AS {{state}}[] CHECK (cardinality(VALUE) BETWEEN 0 AND 3);
ALTER TABLE {{table}} ADD {{now}} {{state}}, ADD {{before}} {{states}} DEFAULT ARRAY['down'];
CREATE DOMAIN {{small}} AS int;
CREATE TABLE {{counts}} (n {{small}});
INSERT INTO {{counts}} VALUES (1), (500);
ALTER DOMAIN {{small}} ADD CONSTRAINT {{limit}} CHECK (VALUE < 100) NOT VALID;
COMMENT ON CONSTRAINT {{limit}} ON DOMAIN {{small}} IS 'old rows are larger';

-- == event triggers
CREATE TABLE {{log}} (tag text);
CREATE FUNCTION {{record}} () RETURNS event_trigger LANGUAGE plpgsql
    AS $body$ BEGIN INSERT INTO {{schema}}.{{log}} VALUES (tg_tag); END $body$;
CREATE EVENT TRIGGER {{creations}} ON ddl_command_end WHEN TAG IN ('CREATE INDEX', 'CREATE TABLE')
    EXECUTE FUNCTION {{record}} ();
CREATE EVENT TRIGGER {{drops}} ON sql_drop EXECUTE FUNCTION {{record}} ();
ALTER EVENT TRIGGER {{drops}} DISABLE;
COMMENT ON EVENT TRIGGER {{drops}} IS 'off';

-- == extensions
CREATE EXTENSION IF NOT EXISTS hstore SCHEMA public;
CREATE EXTENSION IF NOT EXISTS citext SCHEMA public;
CREATE EXTENSION IF NOT EXISTS pg_trgm SCHEMA public;
ALTER TABLE {{table}} ADD {{pairs}} hstore DEFAULT 'a=>1, b=>NULL', ADD {{mail}} citext DEFAULT 'A@example.net';
CREATE INDEX {{index}} ON {{table}} USING gist (name gist_trgm_ops (siglen = 32));
REVOKE EXECUTE ON FUNCTION similarity(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION similarity(text, text) TO auditors;

-- == foreign data
CREATE FOREIGN DATA WRAPPER {{wrapper}} OPTIONS (debug 'true');
CREATE SERVER {{server}} TYPE 'cmdb' VERSION '2' FOREIGN DATA WRAPPER {{wrapper}} OPTIONS (site 'it''s far');
CREATE USER MAPPING FOR keeper SERVER {{server}} OPTIONS (user 'remote', password 'dummy');
CREATE USER MAPPING FOR PUBLIC SERVER {{server}};
CREATE FOREIGN TABLE {{remote}} (id int OPTIONS (column_name 'ID') NOT NULL, state varchar(9) CHECK (state IN ('a', 'b')))
    SERVER {{server}} OPTIONS (table_name 'ci');
GRANT USAGE ON FOREIGN SERVER {{server}} TO auditors;
GRANT USAGE ON FOREIGN DATA WRAPPER {{wrapper}} TO keeper WITH GRANT OPTION;

-- == functions and procedures
CREATE FUNCTION {{named}} (pattern varchar DEFAULT '%', VARIADIC ids int[] DEFAULT '{}') RETURNS SETOF {{table}}
    STABLE STRICT SECURITY DEFINER COST 5 ROWS 3 SET search_path = {{schema}}, pg_temp SET work_mem = '1MB'
    LANGUAGE sql AS $body$ SELECT * FROM {{table}} WHERE name LIKE pattern $body$;
CREATE FUNCTION {{pair}} (anyelement) RETURNS TABLE (one anyelement, two text) LANGUAGE plpgsql AS $body$
--
-- Name: decoy; Type: TABLE; Schema: public; Owner: postgres
--
BEGIN
SET LOCAL work_mem = '2MB'; RETURN QUERY SELECT $1, $$;$$::text;
END $body$;
CREATE PROCEDURE {{retire}} (which int, INOUT done boolean DEFAULT false) LANGUAGE plpgsql
    AS $body$ BEGIN UPDATE {{table}} SET status = 'retired' WHERE id = which; done := found; END $body$;
COMMENT ON PROCEDURE {{retire}} IS 'keeps the row';
GRANT EXECUTE ON PROCEDURE {{retire}} TO auditors;
ALTER FUNCTION {{named}} OWNER TO keeper;

-- == functions with SQL bodies [since 14]
CREATE FUNCTION {{live}} (state varchar) RETURNS boolean IMMUTABLE RETURN state IN ('active', 'planned');
CREATE FUNCTION {{count}} () RETURNS bigint BEGIN ATOMIC
    SELECT 1;
    SELECT CASE WHEN count(*) > 0 THEN count(*) END FROM {{table}} WHERE {{live}} (status);
END;
CREATE PROCEDURE {{first}} (OUT lowest bigint) BEGIN ATOMIC SELECT min(id)::bigint FROM {{table}}; END;
CREATE INDEX {{index}} ON {{table}} (id) WHERE {{live}} (status);

-- == function whose SQL body needs a unique index [since 14]
CREATE TABLE {{seen}} (id int PRIMARY KEY, name text);
CREATE FUNCTION {{names}} () RETURNS SETOF text BEGIN ATOMIC SELECT name FROM {{seen}} GROUP BY id; END;
COMMENT ON FUNCTION {{names}} IS 'is dumped after the key';

-- == indexes
CREATE INDEX {{partial}} ON {{table}} (lower(name) text_pattern_ops, (size * 2) DESC) INCLUDE (seen)
    WITH (fillfactor = 60) TABLESPACE fast WHERE status IN ('active', 'planned') AND size BETWEEN 1 AND 9;
ALTER INDEX {{partial}} ALTER COLUMN 1 SET STATISTICS 200;
CREATE INDEX {{gin}} ON {{table}} USING gin (attrs jsonb_path_ops, tags);
CREATE INDEX {{brin}} ON {{table}} USING brin (seen) WITH (pages_per_range = 4);
CREATE INDEX {{hash}} ON {{table}} USING hash (name);
CREATE INDEX {{spgist}} ON {{table}} USING spgist ((name::text));
COMMENT ON INDEX {{gin}} IS 'attributes';

-- == clustered index and replica identity
ALTER TABLE {{table}} ALTER name SET NOT NULL;
CREATE UNIQUE INDEX {{index}} ON {{table}} (name);
ALTER TABLE {{table}} CLUSTER ON {{index}}, REPLICA IDENTITY USING INDEX {{index}};

-- == unique constraint, and a foreign key to it
ALTER TABLE {{table}} ADD CONSTRAINT {{unique}} UNIQUE (status, id) INCLUDE (name);
CREATE TABLE {{ports}} (id bigint, status varchar(20),
    CONSTRAINT {{key}} FOREIGN KEY (status, id) REFERENCES {{table}} (status, id) MATCH FULL
        ON UPDATE CASCADE ON DELETE SET NULL DEFERRABLE INITIALLY DEFERRED);
INSERT INTO {{ports}} SELECT id, status FROM {{table}} WHERE id < 5;
COMMENT ON CONSTRAINT {{key}} ON {{ports}} IS 'deferred';
COMMENT ON CONSTRAINT {{unique}} ON {{table}} IS 'for ports';

-- == foreign keys from the table, one of them not valid
CREATE TABLE {{states}} (name varchar(20) PRIMARY KEY, next varchar(20) REFERENCES {{states}});
INSERT INTO {{states}} VALUES ('retired', NULL), ('active', 'retired'), ('planned', 'active');
ALTER TABLE {{table}} ADD CONSTRAINT {{key}} FOREIGN KEY (status) REFERENCES {{states}};
CREATE TABLE {{orphans}} (state varchar(20));
INSERT INTO {{orphans}} VALUES ('unknown');
ALTER TABLE {{orphans}} ADD FOREIGN KEY (state) REFERENCES {{states}} NOT VALID;

-- == checks
ALTER TABLE {{table}} ADD CONSTRAINT {{known}} CHECK (status IN ('active', 'planned', 'retired') AND id BETWEEN 1 AND 99),
    ADD CONSTRAINT {{small}} CHECK (size < 5) NOT VALID;
COMMENT ON CONSTRAINT {{known}} ON {{table}} IS 'valid';
COMMENT ON CONSTRAINT {{small}} ON {{table}} IS 'old rows are larger';

-- == check that children do not inherit
ALTER TABLE {{table}} ADD CONSTRAINT {{own}} CHECK (id < 50) NO INHERIT;

-- == exclusion constraint
ALTER TABLE {{table}} ADD CONSTRAINT {{apart}} EXCLUDE USING gist (int8range(id, id + 1) WITH &&)
    WHERE (status NOT IN ('retired', 'gone')) DEFERRABLE;

-- == constraints of version 15 [since 15]
CREATE TABLE {{slots}} (site int, slot int, parent int, UNIQUE NULLS NOT DISTINCT (site, slot),
    FOREIGN KEY (site, parent) REFERENCES {{slots}} (site, slot) ON DELETE SET NULL (parent));
INSERT INTO {{slots}} VALUES (1, NULL, NULL), (1, 1, NULL), (1, 2, 1);

-- == constraints of version 18, whose pg_dump does not quote the names of not-null constraints [since 18]
ALTER TABLE {{table}} ADD CONSTRAINT has_size NOT NULL size NOT VALID, ADD CONSTRAINT has_name NOT NULL name,
    ADD CONSTRAINT {{hope}} CHECK (id < 3) NOT ENFORCED;
COMMENT ON CONSTRAINT has_name ON {{table}} IS 'named';
CREATE TABLE {{leases}} (id int4range, during daterange, PRIMARY KEY (id, during WITHOUT OVERLAPS));
CREATE TABLE {{uses}} (id int4range, during daterange,
    FOREIGN KEY (id, PERIOD during) REFERENCES {{leases}} (id, PERIOD during));
INSERT INTO {{leases}} VALUES ('[1,2)', '[2024-01-01,2025-01-01)'), ('[1,2)', '[2025-01-01,)');
INSERT INTO {{uses}} VALUES ('[1,2)', '[2024-06-01,2025-06-01)');
CREATE TABLE {{loose}} (id int PRIMARY KEY, other int REFERENCES {{loose}} NOT ENFORCED);
INSERT INTO {{loose}} VALUES (1, 9);

-- == column properties
ALTER TABLE {{table}} ALTER name SET STORAGE EXTERNAL, ALTER name SET STATISTICS 500, ALTER status SET (n_distinct = 3),
    ALTER seen SET DEFAULT now(), ALTER size SET DEFAULT -1, ALTER tags SET DEFAULT ARRAY['x']::varchar[],
    REPLICA IDENTITY FULL;
COMMENT ON COLUMN {{table}}.name IS E'two\nlines; it''s \\ fine';
COMMENT ON TABLE {{table}} IS '{"json": [2, 1]}';

-- == column compression [since 14]
ALTER TABLE {{table}} ALTER attrs SET COMPRESSION pglz;

-- == generated columns
ALTER TABLE {{table}} ADD {{live}} boolean GENERATED ALWAYS AS (status IN ('active', 'planned')) STORED;

-- == virtual generated column [since 18]
ALTER TABLE {{table}} ADD {{double}} numeric GENERATED ALWAYS AS (size * 2) VIRTUAL;

-- == identity column
ALTER TABLE {{table}} ADD {{number}} smallint GENERATED BY DEFAULT AS IDENTITY (START 10 MAXVALUE 999 CYCLE);

-- == language and transform
CREATE FUNCTION {{handler}} () RETURNS language_handler LANGUAGE c AS '$libdir/plpgsql', 'plpgsql_call_handler';
CREATE TRUSTED LANGUAGE {{language}} HANDLER {{handler}};
CREATE FUNCTION {{one}} () RETURNS int LANGUAGE {{language}} AS 'BEGIN RETURN 1; END';
CREATE TRANSFORM FOR int LANGUAGE {{language}}
    (FROM SQL WITH FUNCTION prsd_lextype(internal), TO SQL WITH FUNCTION int4recv(internal));
REVOKE USAGE ON LANGUAGE {{language}} FROM PUBLIC;
ALTER LANGUAGE {{language}} OWNER TO keeper;
CREATE LANGUAGE {{untrusted}} HANDLER {{handler}};

-- == large objects
SELECT lo_from_bytea(0, decode(repeat('00ff10', 3000), 'hex')) AS filled, lo_create(0) AS empty \gset
ALTER LARGE OBJECT :filled OWNER TO keeper;
GRANT SELECT ON LARGE OBJECT :filled TO auditors;
COMMENT ON LARGE OBJECT :empty IS 'empty';

-- == materialised views
CREATE MATERIALIZED VIEW {{sizes}} WITH (fillfactor = 50) TABLESPACE fast AS
    SELECT status, sum(size) AS size FROM {{table}} WHERE status IN ('active', 'planned') GROUP BY status;
CREATE UNIQUE INDEX {{index}} ON {{sizes}} (status);
CREATE VIEW {{between}} AS SELECT * FROM {{sizes}};
CREATE MATERIALIZED VIEW {{all}} AS SELECT sum(size) FROM {{between}};
CREATE MATERIALIZED VIEW {{later}} AS SELECT id FROM {{table}} WITH NO DATA;
ALTER MATERIALIZED VIEW {{all}} OWNER TO keeper;
GRANT USAGE ON SCHEMA {{schema}} TO keeper;
GRANT SELECT ON {{between}} TO keeper;

-- == views that depend on the primary key
CREATE VIEW {{view}} AS SELECT id, name, count(*) FROM {{table}} GROUP BY id;
CREATE MATERIALIZED VIEW {{stored}} AS SELECT id, name FROM {{table}} GROUP BY id;
CREATE INDEX {{index}} ON {{stored}} (name);
COMMENT ON MATERIALIZED VIEW {{stored}} IS 'is dumped after the key';
GRANT SELECT ON {{view}}, {{stored}} TO auditors;

-- == operators, their class and family
CREATE TYPE {{version}} AS (major int, minor int);
CREATE FUNCTION {{compare}} ({{version}}, {{version}}) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1.major - $2.major';
CREATE FUNCTION {{less}} ({{version}}, {{version}}) RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT $1.major < $2.major';
CREATE FUNCTION {{same}} ({{version}}, {{version}}) RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT $1.major = $2.major';
CREATE OPERATOR <<< (LEFTARG = {{version}}, RIGHTARG = {{version}}, FUNCTION = {{less}}, COMMUTATOR = >>>,
    RESTRICT = scalarltsel);
CREATE OPERATOR === (LEFTARG = {{version}}, RIGHTARG = {{version}}, FUNCTION = {{same}}, COMMUTATOR = ===, MERGES);
CREATE OPERATOR FAMILY {{family}} USING btree;
CREATE OPERATOR CLASS {{class}} FOR TYPE {{version}} USING btree FAMILY {{family}} AS
    OPERATOR 1 <<<, OPERATOR 3 ===, FUNCTION 1 {{compare}} ({{version}}, {{version}});
ALTER OPERATOR FAMILY {{family}} USING btree ADD OPERATOR 1 < (int, bigint), FUNCTION 1 btint48cmp(int, bigint);
ALTER OPERATOR FAMILY {{family}} USING btree OWNER TO keeper;
COMMENT ON OPERATOR === ({{version}}, {{version}}) IS 'the same major version';
CREATE TABLE {{releases}} (version {{version}});
INSERT INTO {{releases}} VALUES (ROW(2, 1)), (ROW(1, NULL));
CREATE INDEX {{index}} ON {{releases}} (version {{class}});

-- == policies
ALTER TABLE {{table}} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY {{read}} ON {{table}} FOR SELECT TO auditors, "Help Desk" USING (status IN ('active', 'planned'));
CREATE POLICY {{write}} ON {{table}} AS RESTRICTIVE FOR UPDATE USING (true)
    WITH CHECK (EXISTS (SELECT FROM pg_roles r WHERE r.rolname = current_user) AND size BETWEEN 0 AND 9);
CREATE POLICY {{all}} ON {{table}} TO keeper USING (true);
COMMENT ON POLICY {{read}} ON {{table}} IS 'live rows';

-- == privileges
GRANT USAGE ON SCHEMA {{schema}} TO "Help Desk";
GRANT SELECT, UPDATE (name, size) ON {{table}} TO "Help Desk" WITH GRANT OPTION;
GRANT ALL ON {{table}} TO keeper;
GRANT REFERENCES (id) ON {{table}} TO PUBLIC;
SET ROLE "Help Desk";
GRANT SELECT, UPDATE (name) ON {{table}} TO auditors;
RESET ROLE;

-- == another owner, who gave up a privilege
ALTER TABLE {{table}} OWNER TO keeper;
GRANT USAGE ON SCHEMA {{schema}} TO keeper;
REVOKE TRUNCATE, INSERT ON {{table}} FROM keeper;

-- == default privileges
ALTER DEFAULT PRIVILEGES IN SCHEMA {{schema}} GRANT SELECT ON TABLES TO auditors;
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT ALL ON TABLES TO "Help Desk";
ALTER DEFAULT PRIVILEGES FOR ROLE keeper REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT USAGE ON SCHEMAS TO auditors;

-- == privileges on system objects
GRANT EXECUTE ON FUNCTION pg_catalog.pg_reload_conf() TO auditors;
REVOKE SELECT ON pg_catalog.pg_description FROM PUBLIC;

-- == publications
CREATE PUBLICATION {{some}} FOR TABLE {{table}} WITH (publish = 'insert', publish_via_partition_root);
CREATE PUBLICATION {{all}} FOR ALL TABLES WITH (publish = 'truncate');
COMMENT ON PUBLICATION {{some}} IS 'new rows';

-- == publications with filters [since 15]
CREATE PUBLICATION {{rows}} FOR TABLE ONLY {{table}} (id, status) WHERE (status <> 'retired' AND id BETWEEN 1 AND 9)
    WITH (publish = 'insert', publish_via_partition_root);
CREATE PUBLICATION {{tables}} FOR TABLES IN SCHEMA {{schema}} WITH (publish = 'insert');

-- == rules
CREATE TABLE {{history}} (id bigint, status text);
CREATE RULE {{log}} AS ON INSERT TO {{table}} WHERE new.status IN ('active', 'planned')
    DO ALSO (INSERT INTO {{history}} VALUES (new.id, new.status); DELETE FROM {{history}} WHERE id < 0);
CREATE RULE {{keep}} AS ON DELETE TO {{table}} DO INSTEAD NOTHING;
ALTER TABLE {{table}} DISABLE RULE {{keep}};
COMMENT ON RULE {{log}} ON {{table}} IS 'history';

-- == schemas
CREATE SCHEMA {{own}} AUTHORIZATION keeper CREATE TABLE notes (id int) CREATE VIEW recent AS SELECT * FROM notes;
GRANT USAGE, CREATE ON SCHEMA {{own}} TO auditors;
COMMENT ON SCHEMA {{own}} IS 'owned by the keeper';
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
GRANT CREATE ON SCHEMA public TO keeper;

-- == sequences
CREATE SEQUENCE {{down}} AS smallint INCREMENT -3 MINVALUE -900 MAXVALUE 5 CACHE 4 CYCLE;
CREATE SEQUENCE {{unused}} START 77;
ALTER TABLE {{table}} ADD {{ticket}} int DEFAULT nextval({{'down}});
CREATE SEQUENCE {{owned}} OWNED BY {{table}}.id;
SELECT setval({{'owned}}, 40, false);
GRANT USAGE ON SEQUENCE {{down}} TO auditors;

-- == unlogged sequence [since 15]
CREATE UNLOGGED SEQUENCE {{scratch}};
SELECT nextval({{'scratch}});

-- == statistics
CREATE STATISTICS {{pairs}} (ndistinct, mcv) ON status, size FROM {{table}};
ALTER STATISTICS {{pairs}} SET STATISTICS 50;
ALTER STATISTICS {{pairs}} OWNER TO keeper;
COMMENT ON STATISTICS {{pairs}} IS 'correlated';

-- == statistics on expressions [since 14]
CREATE STATISTICS {{live}} ON (status IN ('active', 'planned')), lower(name) FROM {{table}};

-- == subscription that never connects
CREATE SUBSCRIPTION {{feed}} CONNECTION 'host=/nonexistent dbname=cmdb' PUBLICATION one, "Two"
    WITH (connect = false, slot_name = NONE, synchronous_commit = local);
COMMENT ON SUBSCRIPTION {{feed}} IS 'disabled';

-- == CREATE TABLE AS, LIKE, and tables without columns or with duplicate rows
CREATE TABLE {{copy}} AS SELECT status, tags FROM {{table}} UNION ALL SELECT status, tags FROM {{table}};
CREATE TABLE {{alike}} (LIKE {{table}} INCLUDING ALL);
CREATE TABLE {{nothing}} ();
INSERT INTO {{nothing}} SELECT FROM generate_series(1, 3);

-- == text search
CREATE TEXT SEARCH PARSER {{parser}} (START = prsd_start, GETTOKEN = prsd_nexttoken, END = prsd_end,
    LEXTYPES = prsd_lextype, HEADLINE = prsd_headline);
CREATE TEXT SEARCH TEMPLATE {{template}} (INIT = dsimple_init, LEXIZE = dsimple_lexize);
CREATE TEXT SEARCH DICTIONARY {{dictionary}} (TEMPLATE = {{template}}, STOPWORDS = english, ACCEPT = false);
CREATE TEXT SEARCH CONFIGURATION {{configuration}} (PARSER = {{parser}});
ALTER TEXT SEARCH CONFIGURATION {{configuration}} ADD MAPPING FOR word, asciiword WITH {{dictionary}}, simple;
ALTER TEXT SEARCH DICTIONARY {{dictionary}} OWNER TO keeper;
CREATE INDEX {{index}} ON {{table}} USING gin (to_tsvector({{'configuration}}, name));

-- == triggers
CREATE FUNCTION {{touch}} () RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.size := 0; RETURN new; END';
CREATE FUNCTION {{pass}} () RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER {{before}} BEFORE INSERT OR UPDATE OF name ON {{table}} FOR EACH ROW
    WHEN (new.status IN ('active', 'planned')) EXECUTE FUNCTION {{touch}} ('it''s', 2);
CREATE TRIGGER {{after}} AFTER INSERT ON {{table}} REFERENCING NEW TABLE AS added EXECUTE FUNCTION {{pass}} ();
CREATE CONSTRAINT TRIGGER {{late}} AFTER DELETE ON {{table}} DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION {{pass}} ();
ALTER TABLE {{table}} ENABLE ALWAYS TRIGGER {{before}}, DISABLE TRIGGER {{after}};
COMMENT ON TRIGGER {{before}} ON {{table}} IS 'must not fire during a restore';

-- == enum, composite and range types
CREATE TYPE {{colour}} AS ENUM ('red', 'it''s', '');
ALTER TYPE {{colour}} ADD VALUE 'amber' BEFORE 'red';
CREATE TYPE {{label}} AS (gone int, colour {{colour}}, text text COLLATE "C");
ALTER TYPE {{label}} DROP ATTRIBUTE gone;
CREATE TYPE {{span}} AS RANGE (SUBTYPE = float8, SUBTYPE_DIFF = float8mi);
ALTER TABLE {{table}} ADD {{labels}} {{label}}[] DEFAULT ARRAY[ROW('red', 'a "b"')::{{label}}],
    ADD {{range}} {{span}} DEFAULT '[0.1,Infinity)';
COMMENT ON COLUMN {{label}}.text IS 'shown';
ALTER TYPE {{span}} OWNER TO keeper;
REVOKE USAGE ON TYPE {{colour}} FROM PUBLIC;

-- == base and shell types
CREATE TYPE {{shell}};
CREATE TYPE {{code}};
CREATE FUNCTION {{in}} (cstring) RETURNS {{code}} IMMUTABLE STRICT LANGUAGE internal AS 'int4in';
CREATE FUNCTION {{out}} ({{code}}) RETURNS cstring IMMUTABLE STRICT LANGUAGE internal AS 'int4out';
CREATE TYPE {{code}} (INPUT = {{in}}, OUTPUT = {{out}}, LIKE = int, DEFAULT = '7');
CREATE CAST ({{code}} AS int) WITHOUT FUNCTION;
ALTER TABLE {{table}} ADD {{code}} {{code}};

-- == hash partitions over an enum, whose hashes differ in every database
CREATE TYPE {{kind}} AS ENUM ('a', 'b', 'c', 'd', 'e', 'f');
CREATE TABLE {{items}} (kind {{kind}} PRIMARY KEY) PARTITION BY HASH (kind);
CREATE TABLE {{even}} PARTITION OF {{items}} FOR VALUES WITH (MODULUS 1, REMAINDER 0);
INSERT INTO {{items}} SELECT unnest(enum_range(NULL::{{kind}}));

-- == columns that hold names of objects, and rows of another table
CREATE TABLE {{targets}} (target regclass PRIMARY KEY, type regtype, function regprocedure, role regrole, acl aclitem[]);
INSERT INTO {{targets}} VALUES ({{'table}}, 'varchar', 'lower(text)', 'keeper', ARRAY['keeper=r/postgres'::aclitem]);
CREATE TABLE {{point}} (x float4, at interval);
CREATE TABLE {{paths}} (points {{point}}[]);
INSERT INTO {{paths}} VALUES (ARRAY[ROW('NaN', '-1 year 2 days -3 seconds')::{{point}}, ROW(1e-40, NULL)::{{point}}]);

-- == views
CREATE VIEW {{live}} WITH (security_barrier) AS
    SELECT id, name, status FROM {{table}} WHERE status NOT IN ('retired', 'gone') WITH LOCAL CHECK OPTION;
ALTER VIEW {{live}} ALTER status SET DEFAULT 'active';
CREATE VIEW {{report}} AS
    WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 3)
    SELECT 'all' AS scope, NULL AS nothing, status, count(*) FILTER (WHERE size > 2), rank() OVER (ORDER BY status),
        extract(year FROM max(seen)) AS year, current_date AS today, substring(min(name) FROM 2 FOR 3) AS part
    FROM {{table}} JOIN n ON i = id, LATERAL unnest(tags) WITH ORDINALITY AS t (tag, place) GROUP BY ROLLUP (status);
CREATE VIEW {{union}} AS SELECT id, 'one' AS side FROM {{live}} UNION SELECT 0, 'other' ORDER BY 1 LIMIT 5;
CREATE FUNCTION {{skip}} () RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER {{instead}} INSTEAD OF DELETE ON {{live}} FOR EACH ROW EXECUTE FUNCTION {{skip}} ();
COMMENT ON COLUMN {{report}}.scope IS 'constant';

-- == children that differ from their parent in ways that a dump does not keep
CREATE TABLE {{parent}} (id int, name varchar(9) DEFAULT 'none', note text, size int);
CREATE TABLE {{child}} () INHERITS ({{parent}});
ALTER TABLE ONLY {{child}} ALTER name DROP DEFAULT;
ALTER TABLE ONLY {{parent}} ALTER note SET STORAGE MAIN;
ALTER TABLE {{parent}} ADD CONSTRAINT {{positive}} CHECK (size > 0) NOT VALID;
ALTER TABLE {{child}} VALIDATE CONSTRAINT {{positive}};
COMMENT ON CONSTRAINT {{positive}} ON {{child}} IS 'inherited';
CREATE TABLE {{adopted}} (size int CONSTRAINT {{positive}} CHECK (size > 0), note text, name varchar(9), id int NOT NULL);
ALTER TABLE {{adopted}} INHERIT {{parent}};
INSERT INTO {{child}} VALUES (1, NULL, 'a', 1);
INSERT INTO {{adopted}} VALUES (2, 'b', 'c', 2);

-- == child without its parent's NOT NULL [before 18]
CREATE TABLE {{parent}} (id int NOT NULL);
CREATE TABLE {{child}} () INHERITS ({{parent}});
ALTER TABLE {{child}} ALTER id DROP NOT NULL;

-- == partitions that differ from their parent
CREATE TABLE {{whole}} (id int PRIMARY KEY, note varchar(9) DEFAULT 'x', up int REFERENCES {{whole}}) PARTITION BY LIST (id);
CREATE TABLE {{one}} PARTITION OF {{whole}} (note DEFAULT 'y' NOT NULL) FOR VALUES IN (1);
CREATE TABLE {{two}} (id int CONSTRAINT {{own}} PRIMARY KEY, note varchar(9), up int);
ALTER TABLE {{whole}} ATTACH PARTITION {{two}} FOR VALUES IN (2);
CREATE INDEX {{unfinished}} ON ONLY {{whole}} (note);
CREATE INDEX {{part}} ON {{one}} (note);
ALTER INDEX {{unfinished}} ATTACH PARTITION {{part}};
CREATE FUNCTION {{pass}} () RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER {{after}} AFTER INSERT ON {{whole}} FOR EACH ROW EXECUTE FUNCTION {{pass}} ();
ALTER TABLE {{two}} DISABLE TRIGGER {{after}};
INSERT INTO {{whole}} VALUES (1, 'a', NULL), (2, NULL, 1);

-- == leftovers of renamed and dropped objects
CREATE TABLE {{old}} (id serial PRIMARY KEY, code int NOT NULL, span int4range, EXCLUDE USING gist ((span + span) WITH &&));
CREATE UNIQUE INDEX {{index}} ON {{old}} (code);
ALTER TABLE {{old}} REPLICA IDENTITY USING INDEX {{index}};
DROP INDEX {{index}};
CREATE VIEW {{joined}} AS SELECT * FROM {{old}} JOIN {{table}} USING (id);
ALTER TABLE {{old}} RENAME id TO number;
ALTER TABLE {{old}} ALTER code ADD GENERATED BY DEFAULT AS IDENTITY;
ALTER TABLE {{old}} RENAME TO {{new}};
CREATE TYPE {{mood}} AS ENUM ('ok');
CREATE DOMAIN {{calm}} AS {{mood}} DEFAULT 'ok';
ALTER TYPE {{mood}} RENAME VALUE 'ok' TO 'fine';
CREATE TYPE {{span}} AS RANGE (SUBTYPE = int);
ALTER TYPE {{span}} RENAME TO {{stretch}};
