"""Builds the golden room with MySQL, LDAP and Atlas snapshots, from servers that it starts on this machine."""

import base64
import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

from .installations import expect, note_ids
from .workbench import Workbench, fetch, output, wait_for

MYSQL_SCHEMA = """
    CREATE TABLE vendor (id int AUTO_INCREMENT PRIMARY KEY, name varchar(40) NOT NULL UNIQUE);
    CREATE TABLE asset (
        id bigint unsigned AUTO_INCREMENT PRIMARY KEY, vendor int, state enum('stock', 'used'), price decimal(9, 2),
        bought datetime(3), serial varbinary(16), note text CHARACTER SET latin1, flags bit(3), weight double,
        gross decimal(9, 2) AS (price * 2) VIRTUAL, FOREIGN KEY (vendor) REFERENCES vendor (id)
    );
    CREATE VIEW spending AS SELECT vendor, sum(price) AS total FROM asset GROUP BY vendor;
    CREATE TRIGGER trimmed BEFORE INSERT ON vendor FOR EACH ROW SET NEW.name = trim(NEW.name);
    INSERT INTO vendor (name) VALUES ('Acme'), ('Müller 🖥');
    INSERT INTO asset (vendor, state, price, bought, serial, note, flags, weight)
    SELECT 1 + seq % 2, 'stock', seq * 1.25, '2025-01-02 03:04:05.678', unhex(md5(seq)), 'Zürich', seq % 8, seq / 8
    FROM seq_1_to_100;
"""
MYSQL_CHANGE = "UPDATE asset SET state = 'used', note = NULL WHERE id % 10 = 0; DELETE FROM asset WHERE id = 100"

LDAP_URL = "ldap://127.83.82.3:17389"
LDAP_BASE = "dc=example,dc=org"
LDAP_ADMIN = f"cn=admin,{LDAP_BASE}"
SLAPD_SETTINGS = f"""include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
database mdb
suffix {LDAP_BASE}
rootdn {LDAP_ADMIN}
rootpw secret
directory .
overlay memberof
"""
LDAP_ENTRIES = f"""dn: {LDAP_BASE}
objectClass: domain

dn: uid=deploy,{LDAP_BASE}
objectClass: inetOrgPerson
cn: Deployment
cn: Zürich
sn: 007
jpegPhoto:: /9j/AAE=
userPassword: golden

dn: cn=services,{LDAP_BASE}
objectClass: groupOfNames
member: uid=deploy,{LDAP_BASE}
"""
LDAP_CHANGE = f"dn: uid=deploy,{LDAP_BASE}\nchangetype: modify\nadd: mail\nmail: deploy@example.org\n"

ATLAS_STANDIN = Path(__file__).parents[2] / "crates/testkit/standins/atlas_standin.py"
ATLAS_ATTRIBUTES = [
    {"name": "qualifiedName", "typeName": "string", "isUnique": True},
    {"name": "name", "typeName": "string"},
]
ATLAS_TYPES = {
    "entityDefs": [
        {"name": "Referenceable", "attributeDefs": ATLAS_ATTRIBUTES},
        *({"name": name, "superTypes": ["Referenceable"]} for name in ("table", "column")),
    ],
    "classificationDefs": [{"name": "PII"}],
    "relationshipDefs": [
        {
            "name": "table_columns",
            "relationshipCategory": "COMPOSITION",
            "endDef1": {"type": "table", "name": "columns", "cardinality": "SET", "isContainer": True},
            "endDef2": {"type": "column", "name": "table", "cardinality": "SINGLE", "isContainer": False},
        }
    ],
}


def mysql(bench: Workbench) -> None:
    home = bench.server_directory()
    common = ["--no-defaults", f"--datadir={home}/data", *(["--user=root"] if os.geteuid() == 0 else [])]
    output(["mariadb-install-db", *common, "--auth-root-authentication-method=normal"])
    bench.start_server(["/usr/sbin/mariadbd", *common, f"--socket={home}/socket", "--skip-networking"], home)
    login = ["--no-defaults", "--user=root", f"--socket={home}/socket", "--default-character-set=utf8mb4"]
    wait_for("MariaDB", lambda: output(["mariadb-admin", *login, "ping"]))
    output(["mariadb", *login, "-e", "CREATE DATABASE assets CHARACTER SET utf8mb4"])
    bench.run(f"source add assets mysql://root@localhost/assets?socket={home}/socket")
    for script in (MYSQL_SCHEMA, MYSQL_CHANGE):
        output(["mariadb", *login, "assets", "-e", script])
        bench.run("backup assets")
        dump = expect(bench, "assets", "assets.sql")
        output(["mariadb-dump", *login, "--hex-blob", "--skip-comments", f"--result-file={dump}", "assets"])


def ldap(bench: Workbench) -> None:
    home = bench.server_directory()
    (home / "slapd.conf").write_text(SLAPD_SETTINGS, encoding="utf-8")
    bench.start_server(["/usr/sbin/slapd", "-d", "0", "-h", LDAP_URL, "-f", "slapd.conf"], home)
    login = ["-x", "-H", LDAP_URL, "-D", LDAP_ADMIN, "-w", "secret"]
    wait_for("OpenLDAP", lambda: output(["ldapwhoami", *login]))
    for change in (LDAP_ENTRIES, LDAP_CHANGE):
        subprocess.run(["ldapmodify", *login, "-a"], input=change.encode(), check=True, stdout=subprocess.DEVNULL)
        if change == LDAP_ENTRIES:
            url = f"{LDAP_URL}/{LDAP_BASE}?bind_dn={LDAP_ADMIN}&with_hashes=true"
            bench.run(f"source add directory {url} --password-file password")
        bench.run("backup directory")
        search = ["-LLL", "-o", "ldif-wrap=no", "-b", LDAP_BASE, "*", "entryUUID", "memberOf"]
        entries = output(["ldapsearch", *login, *search])
        expect(bench, "directory", "directory.ldif").write_text(entries, encoding="utf-8")


def atlas(bench: Workbench) -> None:
    command = [sys.executable, "-B", str(ATLAS_STANDIN)]
    # The stand-in ends when its input is closed.
    server = bench.cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    address = f"127.0.0.1:{int(next(iter(server.stdout or [])))}"
    entities: list[dict[str, Any]] = []

    def post(path: str, document: object) -> None:
        login = base64.b64encode(b"backup:secret").decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
        fetch(urllib.request.Request(f"http://{address}/api/atlas/v2/{path}", json.dumps(document).encode(), headers))

    def add(kind: str, name: str, **fields: object) -> None:
        attributes = {"qualifiedName": f"{name}@prod", "name": name}
        entities.append({"typeName": kind, "guid": name, "attributes": attributes, **fields})
        post("entity", {"entity": entities[-1]})

    post("types/typedefs", ATLAS_TYPES)
    add("table", "orders", labels=["gold"], classifications=[{"typeName": "PII"}])
    bench.run(f"source add catalog atlas+http://backup@{address} --password-file password")
    for column in ("amount", "currency"):
        add("column", column, relationshipAttributes={"table": {"guid": "orders"}})
        bench.run("backup catalog")
        expect(bench, "catalog", "catalog.json").write_text(json.dumps(entities), encoding="utf-8")


def sources(bench: Workbench) -> None:
    """A room with a full and an incremental snapshot of each of the three sources."""
    bench.environment["STRONGROOM_ROOM"] = "room"
    (bench.directory / "password").write_text("secret\n", encoding="utf-8")
    bench.run("init")
    for add_source in (mysql, ldap, atlas):
        add_source(bench)
    note_ids(bench)
    bench.record_queries("show assets@latest", "ls directory@latest", "search catalog@latest orders")
