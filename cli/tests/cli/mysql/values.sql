-- Values that text dumps and drivers tend to change. /*M! … */ runs on MariaDB only, /*!80000 … */ on MySQL only.
SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+05:30';

CREATE TABLE numbers (
    id int AUTO_INCREMENT PRIMARY KEY, f float, d double, rounded float(7, 3), wide decimal(65, 30), padded int(6) zerofill,
    big bigint unsigned, small tinyint, flag bit(1), bits bit(64)
) AUTO_INCREMENT = 500;
INSERT INTO numbers VALUES
    (0, 1.2345678, 0.1e0 + 0.2e0, 1234.567, 0.000000000000000000000000000001, 42, 18446744073709551615, -128, 1, X'FFFFFFFFFFFFFFFF'),
    (1, 16777215, 1.7976931348623157e308, -0.001, -99999999999999999999999999999999999.5, 0, 0, 127, 0, 0),
    (2, 3.402823466e38, 4.9e-324, 0, 0, 1234567, 1, 0, NULL, X'5C27000A'),
    (3, 1.401298464e-45, -2.2250738585072014e-308, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (4, -0e0, -0e0, NULL, NULL, NULL, NULL, NULL, NULL, NULL);

CREATE TABLE times (
    id int PRIMARY KEY, day date, wall datetime(6), instant timestamp(3) NULL, span time(6), y year,
    touched timestamp NOT NULL DEFAULT '2001-01-01 00:00:00' ON UPDATE CURRENT_TIMESTAMP
);
INSERT INTO times VALUES
    (1, '0000-00-00', '0000-00-00 00:00:00', '0000-00-00 00:00:00', '-838:59:59', 0, DEFAULT),
    (2, '2021-02-31', '2021-00-00 12:00:00.100000', '2038-01-19 08:44:07.999', '838:59:59', 2155, '2020-10-25 02:30:00'),
    (3, '9999-12-31', '0001-01-01 00:00:00.000001', '1970-01-01 05:30:01', '-00:00:00.000001', 1901, '0000-00-00 00:00:00');

CREATE TABLE texts (
    id varchar(20) COLLATE utf8mb4_bin PRIMARY KEY, fixed char(5), emoji text, old varchar(40) CHARACTER SET latin1,
    japanese varchar(10) CHARACTER SET sjis, wide varchar(10) CHARACTER SET utf16, raw binary(4), any_bytes longblob,
    choice enum('', 'a''b', '2', '1', 'é'), several set('x', 'y z', '3')
);
INSERT INTO texts VALUES
    ('a', ' a ', '🦀 \\ '' " \0 \n \r \Z', _latin1 X'C3BCC3A4E282AC', _sjis X'955C8740', '🦀', X'00', X'00FF5C270A1A', 'a''b', 'x,y z'),
    ('A', '', '', _latin1 X'818D8F909DFF', _sjis X'5C815F', '', X'20202020', '', '1', ''),
    ('', NULL, 'NULL', NULL, NULL, NULL, NULL, REPEAT(X'00DEAD5C', 600000), '', '3'),
    ('invalid', NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'no such member', NULL);

CREATE TABLE documents (id binary(2) PRIMARY KEY, doc json, place point, shape geometry);
INSERT INTO documents VALUES
    (X'0000', '{"b": 1.0, "a": [1e2, -0.0, 18446744073709551615, 0.30000000000000004, "é🦀\\u0000"]}', POINT(0.1, -1e300),
        ST_GeomFromText('POLYGON((0 0, 1 0, 1 2, 0 0))', 4326)),
    (X'FF27', 'null', NULL, ST_GeomFromText('LINESTRING(0 0, 1.5 2.25)')),
    (X'5C5C', NULL, NULL, NULL);

CREATE TABLE computed (
    a int NOT NULL, hidden varchar(10) DEFAULT 'unset' INVISIBLE, twice int AS (a * 2) STORED, next int AS (a + 1) VIRTUAL,
    b int DEFAULT 7, UNIQUE (twice)
);
INSERT INTO computed (a, hidden, b) VALUES (1, 'secret', NULL), (2, NULL, 3);

CREATE TABLE keyless (a int, b varchar(5));
INSERT INTO keyless VALUES (1, 'x'), (1, 'x'), (1, 'X'), (NULL, NULL);
