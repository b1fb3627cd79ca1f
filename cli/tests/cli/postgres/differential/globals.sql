CREATE ROLE keeper;
CREATE USER "Help Desk";
CREATE GROUP auditors USER "Help Desk";

SET allow_in_place_tablespaces = on;
CREATE TABLESPACE fast OWNER keeper LOCATION '';

CREATE DATABASE unrelated;
