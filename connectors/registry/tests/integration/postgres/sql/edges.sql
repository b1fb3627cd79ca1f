-- Values whose binary form, or whose cast to text, differs from their output text.
CREATE TABLE addresses AS
SELECT a, set_masklen(a, n % 129) AS masked, a::cidr AS host, set_masklen(a::cidr, n % 129) AS net,
    set_masklen('0.0.0.0'::inet + n * 16843009::int8, n % 33) AS four, set_masklen('255.1.0.9'::cidr, n % 33) AS four_net,
    left(md5(n::text), 12)::macaddr AS mac, left(md5(n::text), 16)::macaddr8 AS mac8
FROM generate_series(0, 255) n, unnest('{1,ffff,a0b}'::text[]) word, LATERAL (
    SELECT string_agg(CASE n >> place & 1 WHEN 0 THEN '0' ELSE word END, ':')::inet AS a FROM generate_series(0, 7) place) every_gap;

CREATE TABLE dates (day date PRIMARY KEY, plain timestamp, zoned timestamptz);
INSERT INTO dates VALUES ('4714-11-24 BC', '4714-11-24 BC', '4714-11-24 00:00+00 BC'),
    ('999999-12-31', '10000-01-01 00:00:00.1', '0001-12-31 23:59:59.999999+00 BC'), ('1000000-01-01', NULL, '1800-01-01 CET');

CREATE FUNCTION misleading(colour) RETURNS text LANGUAGE sql AS $$SELECT 'cast'$$;
CREATE CAST (colour AS text) WITH FUNCTION misleading AS IMPLICIT;
CREATE DOMAIN shade AS colour;
CREATE DOMAIN document AS jsonb;
CREATE TYPE nothing AS ();
CREATE TABLE casts (p pair, s shade, d document, n nothing, x xml, c "char", acl aclitem, flags bool[], vector int2vector);
INSERT INTO casts VALUES ('(,)', 'z red', '[1.0]', '()', '<?xml version="1.0" encoding="UTF-8"?><a/>', '', '=r/postgres', '{}', ''),
    ('(1,)', NULL, NULL, NULL, '', '\', NULL, '{t,NULL}', '1 2');

-- Lengths around every possible limit for values that are stored inside the record.
CREATE TABLE lengths AS SELECT repeat('x', (1 << n) + d) AS letters, repeat('x', (1 << n) + d)::bytea AS bytes
FROM generate_series(10, 16) n, generate_series(-1, 1) d;

CREATE TABLE no_columns ();
INSERT INTO no_columns DEFAULT VALUES;
CREATE TABLE no_rows (id int);
