-- A small inventory, and a procedure that changes it at random.
CREATE TABLE site (code varchar(9) PRIMARY KEY, v int);
CREATE TABLE rack (id int PRIMARY KEY, site varchar(9), v int,
    FOREIGN KEY (site) REFERENCES site (code) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE device (id int PRIMARY KEY, rack int, v int, FOREIGN KEY (rack) REFERENCES rack (id) ON DELETE SET NULL);
CREATE TABLE node (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES node (id) ON DELETE CASCADE);
CREATE TABLE item (note mediumtext, id int PRIMARY KEY, v int, serial int UNIQUE, doc json);
CREATE TABLE tag (name varchar(9) CHARACTER SET latin1, n tinyint, v int, PRIMARY KEY (n, name));
CREATE TABLE part (id int PRIMARY KEY, v int) PARTITION BY HASH (id) PARTITIONS 2;
CREATE TABLE history (id int AUTO_INCREMENT PRIMARY KEY, v int);
CREATE TABLE keyless (v int);
CREATE TRIGGER logged AFTER DELETE ON item FOR EACH ROW INSERT INTO history (v) VALUES (OLD.v);
INSERT INTO item (id, v, doc) WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 900)
    SELECT n, n, '{"a": 0}' FROM s;
INSERT INTO site SELECT CONCAT('s', id), 0 FROM item WHERE id < 20;
INSERT INTO rack SELECT id, CONCAT('S', id % 20), 0 FROM item WHERE id < 50;
INSERT INTO device SELECT id, id % 50, 0 FROM item;
ANALYZE TABLE item;

DELIMITER //
CREATE PROCEDURE churn(state bigint, cascades bool) BEGIN
    DECLARE k, r, done int DEFAULT 0;
    -- Duplicate keys, missing parents and deadlocks are part of the workload.
    DECLARE CONTINUE HANDLER FOR 1062, 1205, 1213, 1305, 1412, 1451, 1452, 1761, 1762 BEGIN END;
    SET autocommit = 0;
    WHILE done < 100 DO
        SET state = state * 48271 % 2147483647, k = state DIV 100 % 1000, r = state DIV 100000, done = done + 1;
        CASE state % IF(cascades, 25, 19)
        WHEN 0 THEN REPLACE INTO item (id, v, serial, doc) VALUES (k, r, r % 50, '{"a": 0}');
        WHEN 1 THEN UPDATE item SET v = r, note = REPEAT(r, r % 3000) WHERE id = k;
        WHEN 2 THEN DELETE FROM item WHERE id = k;
        WHEN 3 THEN UPDATE item SET id = -id WHERE id IN (k, -k);
        WHEN 4 THEN UPDATE item SET doc = JSON_SET(doc, '$.a', r) WHERE id BETWEEN k AND k + 3;
        WHEN 5 THEN REPLACE INTO tag VALUES (ELT(1 + r % 5, 'é€', 'É€', 'a', 'A', 'a '), k % 5 - 2, r);
        WHEN 6 THEN DELETE FROM tag WHERE n = k % 20 - 2;
        WHEN 7 THEN INSERT INTO site VALUES (CONCAT('s', k % 20), r) ON DUPLICATE KEY UPDATE v = r;
        WHEN 8 THEN INSERT INTO rack VALUES (k % 50, CONCAT('S', r % 20), r) ON DUPLICATE KEY UPDATE v = r;
        WHEN 9 THEN UPDATE device SET rack = r % 50, v = r WHERE id = k;
        WHEN 10 THEN INSERT INTO node VALUES (k % 30, NULLIF(k % 30 DIV 3, 0));
        WHEN 11 THEN REPLACE INTO part VALUES (k % 30, r); UPDATE part SET id = id + 1 WHERE id = r % 30;
        WHEN 12 THEN INSERT INTO keyless VALUES (k % 3); DELETE FROM keyless WHERE v = r % 3 LIMIT 1;
        WHEN 13 THEN SAVEPOINT s; DELETE FROM item WHERE id = k; ROLLBACK TO s;
        WHEN 14 THEN ROLLBACK;
        WHEN 19 THEN DELETE FROM site WHERE code = CONCAT('s', k % 60);
        WHEN 20 THEN UPDATE site SET code = CONCAT('S', r % 20) WHERE code = CONCAT('s', k % 20);
        WHEN 21 THEN REPLACE INTO rack VALUES (k % 50, NULL, r);
        WHEN 22 THEN DELETE FROM node WHERE id = k % 30;
        WHEN 23 THEN SET foreign_key_checks = 0; DELETE FROM rack WHERE id = k % 50; SET foreign_key_checks = 1;
        ELSE COMMIT; DO SLEEP(0.01);
        END CASE;
    END WHILE;
    COMMIT;
END//
