-- Every kind of definition. /*M! … */ runs on MariaDB only, /*!80000 … */ on MySQL only.
CREATE TABLE site (
    id int AUTO_INCREMENT PRIMARY KEY, name varchar(40) NOT NULL UNIQUE COMMENT 'it''s; -- a "name"', parent int,
    state varchar(10) DEFAULT 'up' CHECK (state IN ('up', 'down')), notes text, area point NOT NULL DEFAULT (POINT(0, 0)),
    CONSTRAINT site_parent FOREIGN KEY (parent) REFERENCES site (id) ON DELETE SET NULL,
    KEY name_prefix (name(5) DESC) COMMENT 'short', FULLTEXT (notes)
) COMMENT 'sites ✓' ROW_FORMAT = DYNAMIC;
CREATE TABLE device (
    id bigint AUTO_INCREMENT PRIMARY KEY, site int NOT NULL, name varchar(40), `order` int, KEY (name, `order`),
    FOREIGN KEY (site) REFERENCES site (id) ON DELETE CASCADE ON UPDATE CASCADE
) CHARACTER SET latin1 COLLATE latin1_german2_ci;
CREATE TABLE audit (id int AUTO_INCREMENT PRIMARY KEY, what varchar(40));
CREATE TABLE `odd ``name``; é` (`a b` int PRIMARY KEY, `cmdb.x` int);
CREATE TABLE by_year (id int, y int, PRIMARY KEY (id, y)) PARTITION BY RANGE (y) SUBPARTITION BY HASH (id) SUBPARTITIONS 2
    (PARTITION early VALUES LESS THAN (2020), PARTITION late VALUES LESS THAN MAXVALUE);
CREATE TABLE by_list (kind varchar(5), n int) PARTITION BY LIST COLUMNS (kind)
    (PARTITION a VALUES IN ('a', 'b'), PARTITION z VALUES IN ('z'));
CREATE TABLE legacy (id int PRIMARY KEY, what text) ENGINE = MyISAM;
CREATE TABLE volatile (id int PRIMARY KEY) ENGINE = MEMORY;
CREATE TABLE log_a (n int) ENGINE = MyISAM;
CREATE TABLE log_all (n int) ENGINE = MRG_MyISAM UNION = (log_a);
CREATE TABLE packed (id int PRIMARY KEY, t text) ROW_FORMAT = COMPRESSED KEY_BLOCK_SIZE = 4;

/*M! CREATE SEQUENCE ticket_number START WITH 100 INCREMENT BY 5 */;
/*M! CREATE TABLE ticket (id bigint PRIMARY KEY DEFAULT NEXTVAL(ticket_number), address inet6, tag uuid) */;
/*M! INSERT INTO ticket (address, tag) VALUES ('::ffff:1.2.3.4', '123e4567-e89b-12d3-a456-426614174000'), (NULL, NULL) */;
/*M! CREATE TABLE versioned (id int PRIMARY KEY, v int) WITH SYSTEM VERSIONING */;
/*M! INSERT INTO versioned VALUES (1, 1) */;
/*M! CREATE TABLE booking (id int, s date, e date, PERIOD FOR stay (s, e), UNIQUE (id, stay WITHOUT OVERLAPS)) */;
/*M! INSERT INTO booking VALUES (1, '2020-01-01', '2020-02-01'), (1, '2020-02-01', '2020-03-01') */;
/*M! CREATE TABLE long_key (t text, UNIQUE (t)) */;
/*M! INSERT INTO long_key VALUES ('a'), (NULL) */;
/*!80000 CREATE TABLE tagged (id int PRIMARY KEY, tags json, name varchar(9), g geometry NOT NULL SRID 4326, SPATIAL KEY (g),
    KEY ((CAST(tags AS UNSIGNED ARRAY))), KEY ((LOWER(name))) INVISIBLE, CONSTRAINT lax CHECK (id > 5) NOT ENFORCED) */;
/*!80000 INSERT INTO tagged VALUES (1, '[1, 2]', 'A', ST_GeomFromText('POINT(10 20)', 4326)) */;
/*!80000 SET sql_generate_invisible_primary_key = 1 */;
CREATE TABLE implicit_key (a int);
/*!80000 SET sql_generate_invisible_primary_key = 0 */;

INSERT INTO site (name, parent, notes) VALUES ('north', NULL, 'cold aisle'), ('south', 1, NULL), ('gone', 1, NULL);
UPDATE site SET parent = 2 WHERE id = 1;
DELETE FROM site WHERE name = 'gone';
INSERT INTO device (site, name) VALUES (1, 'Müller'), (2, 'edge');
INSERT INTO `odd ``name``; é` VALUES (1, 2);
INSERT INTO by_year VALUES (1, 2010), (2, 2030);
INSERT INTO by_list VALUES ('a', 1), ('z', 2);
INSERT INTO legacy VALUES (1, 'old');
INSERT INTO volatile VALUES (1);
INSERT INTO log_a VALUES (1), (2);
INSERT INTO packed VALUES (1, REPEAT('x', 9000));
INSERT INTO implicit_key VALUES (5), (5);

-- The names sort against the order of dependency.
CREATE FUNCTION z_label(n varchar(40)) RETURNS varchar(50) DETERMINISTIC COMMENT 'a; b' RETURN CONCAT('«', n, '»');
CREATE VIEW z_base AS SELECT id, name, z_label(name) AS label FROM site WHERE state = 'up' ;
CREATE ALGORITHM = MERGE SQL SECURITY INVOKER VIEW m_middle AS SELECT id, name FROM z_base WHERE id > 0;
CREATE VIEW checked AS SELECT id, what FROM audit WHERE id > 0 WITH CASCADED CHECK OPTION;
CREATE DEFINER = developer@'%' VIEW a_top (n) AS SELECT 'cmdb.site' FROM m_middle JOIN cmdb.device d USING (id);

DELIMITER //
CREATE TRIGGER b_first AFTER INSERT ON device FOR EACH ROW BEGIN INSERT INTO audit (what) VALUES (NEW.name); END//
CREATE TRIGGER a_last AFTER INSERT ON device FOR EACH ROW FOLLOWS b_first INSERT INTO audit (what) VALUES ('last')//
CREATE TRIGGER c_earliest AFTER INSERT ON device FOR EACH ROW PRECEDES b_first INSERT INTO audit (what) VALUES ('earliest')//
SET sql_mode = 'ANSI_QUOTES,PIPES_AS_CONCAT,NO_BACKSLASH_ESCAPES'//
CREATE DEFINER = developer@'%' PROCEDURE "rename all"(IN suffix text, OUT n int) SQL SECURITY INVOKER BEGIN
    -- A comment; with a semicolon and a ' quote.
    UPDATE "device" SET name = name || suffix;
    SET n = ROW_COUNT();
END//
SET sql_mode = DEFAULT, NAMES latin1, time_zone = '+02:00'//
CREATE TRIGGER in_latin1 BEFORE UPDATE ON site FOR EACH ROW SET NEW.notes = 'é'//
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01 03:00:00' COMMENT 'ENABLE' DO BEGIN DELETE FROM audit; END//
CREATE EVENT once ON SCHEDULE AT '2037-06-01 00:00:00' ON COMPLETION PRESERVE DISABLE DO DELETE FROM legacy//
DELIMITER ;
