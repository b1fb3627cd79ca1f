-- The tables of corpus.sql for MariaDB. Ids are CHAR(36), as in the CMDBs and catalogs that run on it.

CREATE TABLE ci (
    id char(36) CHARACTER SET ascii PRIMARY KEY, class varchar(40) NOT NULL, name varchar(100) NOT NULL,
    serial_number varchar(40), asset_tag varchar(40), status varchar(20) NOT NULL, environment varchar(20),
    owner varchar(100) NOT NULL, location varchar(40) NOT NULL, ip_address varchar(45), mac_address char(17),
    description text, attributes json NOT NULL, version int NOT NULL DEFAULT 1,
    created datetime(6) NOT NULL, last_updated datetime(6) NOT NULL,
    KEY (name), KEY (class, status)
);

CREATE TABLE ci_relation (
    id bigint AUTO_INCREMENT PRIMARY KEY, source char(36) CHARACTER SET ascii NOT NULL,
    target char(36) CHARACTER SET ascii NOT NULL, type varchar(40) NOT NULL, discovered datetime(6) NOT NULL,
    KEY (source), KEY (target),
    FOREIGN KEY (source) REFERENCES ci (id) ON DELETE CASCADE, FOREIGN KEY (target) REFERENCES ci (id) ON DELETE CASCADE
);

CREATE TABLE ci_history (
    id bigint AUTO_INCREMENT PRIMARY KEY, ci char(36) CHARACTER SET ascii NOT NULL, changed datetime(6) NOT NULL,
    editor varchar(40) NOT NULL, field varchar(40) NOT NULL, old_value text, new_value text,
    KEY (ci, changed), FOREIGN KEY (ci) REFERENCES ci (id) ON DELETE CASCADE
);
