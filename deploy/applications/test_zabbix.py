"""Repairs deletions and accidents that were made through the API of Zabbix, which has no profile."""

import gzip
import shutil
import unittest
from contextlib import ExitStack
from functools import partial
from typing import Any

from harness import CACHE, Postgres, Row, free_port, is_listening, request_json, start_server, temporary_directory
from trials import ACCIDENTS_MIN, Application, Driver, Trial

FLEET = [f"branch-{number:02}" for number in range(24)]
# The rest of Zabbix's initial data is mostly templates.
INITIAL_TABLES = {"role", "role_rule", "users", "usrgrp", "users_groups", "hstgrp", "config", "config_autoreg_tls"}
# Each kind's API object, its table, and the name of the one to delete.
KINDS = {
    "action": ("action", "actions", "Page the database team"),
    "correlation": ("correlation", "correlation", "Close duplicates"),
    "dashboard": ("dashboard", "dashboard", "Operations overview"),
    "discovery-rule": ("discoveryrule", "items", "Mounted volumes"),
    "graph": ("graph", "graphs", "Connection usage"),
    "graph-prototype": ("graphprototype", "graphs", "Usage of {#VOLUME}"),
    "host": ("host", "hosts", "orders-db"),
    "host-group": ("hostgroup", "hstgrp", "Payment systems"),
    "host-interface": ("hostinterface", "interface", "console.invalid"),
    "host-macro": ("usermacro", "hostmacro", "{$POOL_SIZE}"),
    "host-prototype": ("hostprototype", "hosts", "storage-{#VOLUME}"),
    "icon-map": ("iconmap", "icon_map", "Icons by type"),
    "item": ("item", "items", "Open connections"),
    "item-prototype": ("itemprototype", "items", "Free space on {#VOLUME}"),
    "maintenance": ("maintenance", "maintenances", "Patch window"),
    "map": ("map", "sysmaps", "Data centre"),
    "media-type": ("mediatype", "media_type", "Pager"),
    "network-discovery": ("drule", "drules", "Loopback scan"),
    "proxy": ("proxy", "hosts", "edge-proxy"),
    "regular-expression": ("regexp", "regexps", "Local volumes"),
    "role": ("role", "role", "Auditor"),
    "script": ("script", "scripts", "Show uptime"),
    "service": ("service", "services", "Checkout"),
    "sla": ("sla", "sla", "Gold availability"),
    "template": ("template", "hosts", "Database checks"),
    "trigger": ("trigger", "triggers", "Pool exhausted"),
    "trigger-prototype": ("triggerprototype", "triggers", "No space on {#VOLUME}"),
    "user": ("user", "users", "marta"),
    "user-group": ("usergroup", "usrgrp", "Database team"),
    "value-map": ("valuemap", "valuemap", "Pool state"),
    "web-scenario": ("httptest", "httptest", "Health page"),
}
TRAPPER = {"type": 2, "value_type": 3}
AGENT = {"type": 1, "main": 1, "useip": 1, "ip": "127.0.0.1", "dns": "", "port": "10050"}
TAGS = [{"tag": "team", "value": "payments"}]


def load_schema(postgres: Postgres) -> None:
    schema, images, data = (
        gzip.decompress((CACHE / f"zabbix-server-pgsql/{name}.sql.gz").read_bytes()).decode()
        for name in ("schema", "images", "data")
    )
    inserts = [f"INSERT INTO {it}" for it in data.split("\nINSERT INTO ") if it.partition(" ")[0] in INITIAL_TABLES]
    postgres.create_database("zabbix")
    postgres.sql("zabbix", "\n".join([schema, images.partition("\n")[0], *inserts]))


class Zabbix:
    """The frontend with sample data. No Zabbix server runs, so nothing is monitored."""

    def __init__(self, stack: ExitStack, postgres: Postgres) -> None:
        load_schema(postgres)
        root = temporary_directory(stack) / "frontend"
        shutil.copytree(CACHE / "zabbix/usr/share/zabbix", root, symlinks=True, ignore=shutil.ignore_patterns("locale"))
        database = {
            "TYPE": "POSTGRESQL",
            "SERVER": "127.0.0.1",
            "PORT": postgres.port,
            "DATABASE": "zabbix",
            "USER": "postgres",
        }
        settings = "".join(f"$DB['{name}'] = '{value}';" for name, value in database.items())
        (root / "test.conf.php").write_text(
            f"<?php {settings} $ZBX_SERVER = '127.0.0.1'; $ZBX_SERVER_PORT = '{free_port()}';"
        )
        loader = root / "include/classes/core/CConfigFile.php"
        loader.write_text(loader.read_text().replace("/etc/zabbix/zabbix.conf.php", str(root / "test.conf.php")))
        self.port = free_port()
        start_server(stack, ["php", "-S", f"127.0.0.1:{self.port}"], lambda: is_listening(self.port), cwd=root)
        self.session = None
        self.session = self.call("user.login", {"username": "Admin", "password": "zabbix"})
        self.ids: dict[str, str] = {}
        self.add_hosts()
        self.add_checks()
        self.add_people()
        self.add_views()
        self.add_automation()

    def call(self, method: str, parameters: object) -> Any:
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters, "auth": self.session}
        answer = request_json(self.port, "POST", "/api_jsonrpc.php", body)
        assert "result" in answer, f"{method}: {answer}"
        return answer["result"]

    def create(self, api: str, **values: Any) -> str:
        ((key,),) = self.call(f"{api}.create", values).values()
        name = next(values[it] for it in ("host", "username", "name", "description", "macro", "dns") if it in values)
        self.ids[name] = key
        return key

    def refer(self, field: str, *names: str) -> list[Row]:
        return [{field: self.ids[name]} for name in names]

    def delete(self, api: str, *names: str) -> None:
        self.call(f"{api}.delete", [self.ids[name] for name in names])

    def add_host(self, name: str, template: str, *groups: str) -> None:
        self.create(
            "host",
            host=name,
            description=f"Asset {name.upper()}",
            groups=self.refer("groupid", "Production", *groups),
            templates=self.refer("templateid", template),
            interfaces=[AGENT],
            tags=TAGS,
            macros=[{"macro": "{$SITE}", "value": name}],
            inventory_mode=0,
            inventory={"location": f"Room of {name}", "contact": f"{name}@example.org"},
        )

    def add_hosts(self) -> None:
        for name in ("Production", "Payment systems", "Branches", "Quarantine"):
            self.create("hostgroup", name=name)
        for name in ("Database", "Branch", "Office", "Printer"):
            template = self.create("template", host=f"{name} checks", groups=[{"groupid": 1}], tags=TAGS)
            for number in range(5 if name == "Printer" else 2):
                self.create("item", hostid=template, name=f"{name} load {number}", key_=f"{name}{number}", **TRAPPER)
            self.create("trigger", description=f"{name} busy", expression=f"last(/{name} checks/{name}0)>9", priority=3)
        for name in ("orders-db", "billing-db"):
            self.add_host(name, "Database checks", "Payment systems")
        for name in ("intranet", "old-fax"):
            self.add_host(name, "Office checks")
        for name in FLEET:
            self.add_host(name, "Branch checks", "Branches")
        self.create(
            "proxy", host="edge-proxy", status=6, interface={it: AGENT[it] for it in ("useip", "ip", "dns", "port")}
        )

    def add_checks(self) -> None:
        create, own = self.create, partial(self.create, hostid=self.ids["orders-db"])
        own(
            "hostinterface",
            **AGENT | {"type": 2, "dns": "console.invalid"},
            details={"version": 2, "community": "test"},
        )
        own("usermacro", macro="{$POOL_SIZE}", value="90")
        states = own("valuemap", name="Pool state", mappings=[{"value": "0", "newvalue": "idle"}])
        step = {"type": 1, "params": "2", "error_handler": 0, "error_handler_params": ""}
        item = own(
            "item", name="Open connections", key_="pool", valuemapid=states, tags=TAGS, preprocessing=[step], **TRAPPER
        )
        own("item", name="Pool share", key_="share", type=18, value_type=3, master_itemid=item)
        trigger = create("trigger", description="Pool exhausted", expression="last(/orders-db/pool)>90", tags=TAGS)
        create(
            "trigger",
            description="Late invoices",
            expression="last(/billing-db/Database1)>5",
            dependencies=[{"triggerid": trigger}],
        )
        graph = {"width": 900, "height": 200}
        create("graph", name="Connection usage", gitems=[{"itemid": item, "color": "00AA00"}], **graph)
        own("httptest", name="Health page", steps=[{"name": "home", "no": 1, "url": "http://orders.invalid/"}])
        volumes = {"evaltype": 0, "conditions": [{"macro": "{#VOLUME}", "value": "@Local volumes"}]}
        create("regexp", name="Local volumes", expressions=[{"expression": "^/", "expression_type": 3}])
        rule = own("discoveryrule", name="Mounted volumes", key_="volumes", type=2, filter=volumes)
        free = own("itemprototype", name="Free space on {#VOLUME}", key_="free[{#VOLUME}]", ruleid=rule, **TRAPPER)
        create("triggerprototype", description="No space on {#VOLUME}", expression="last(/orders-db/free[{#VOLUME}])=0")
        create("graphprototype", name="Usage of {#VOLUME}", gitems=[{"itemid": free, "color": "0000AA"}], **graph)
        create("hostprototype", host="storage-{#VOLUME}", ruleid=rule, groupLinks=self.refer("groupid", "Production"))

    def add_people(self) -> None:
        pager = self.create(
            "mediatype",
            name="Pager",
            type=1,
            exec_path="page.sh",
            message_templates=[{"eventsource": 0, "recovery": 0, "message": "Problem"}],
        )
        self.create("role", name="Auditor", type=1, rules={"ui": [{"name": "monitoring.maps", "status": 0}]})
        self.create("usergroup", name="Staff")
        rights = [it | {"permission": 3} for it in self.refer("id", "Payment systems", "Branches")]
        self.create("usergroup", name="Database team", rights=rights)
        user = partial(self.create, "user", passwd="only-for-this-test", roleid=1)
        user(
            username="marta",
            usrgrps=self.refer("usrgrpid", "Staff", "Database team"),
            medias=[{"mediatypeid": pager, "sendto": "4711"}],
        )
        user(username="leaver", usrgrps=self.refer("usrgrpid", "Staff"))

    def add_views(self) -> None:
        create, refer = self.create, self.refer
        shares = {
            "users": [{"userid": self.ids["marta"], "permission": 2}],
            "userGroups": [{"usrgrpid": self.ids["Database team"], "permission": 2}],
        }
        shown = [
            (0, "hostid", "orders-db"),
            (0, "hostid", FLEET[0]),
            (2, "triggerid", "Pool exhausted"),
            (3, "groupid", "Payment systems"),
        ]
        elements = [
            {"selementid": number, "elementtype": kind, "elements": refer(field, name), "iconid_off": 1}
            for number, (kind, field, name) in enumerate(shown, 1)
        ]
        create(
            "map",
            name="Data centre",
            width=800,
            height=600,
            selements=elements,
            links=[{"selementid1": 1, "selementid2": 2}],
            **shares,
        )
        shown = [
            ("map", 8, "sysmapid", "Data centre"),
            ("graph", 6, "graphid", "Connection usage"),
            ("problems", 3, "hostids", "orders-db"),
        ]
        widgets = [
            {"type": widget, "x": x, "fields": [{"type": kind, "name": field, "value": self.ids[name]}]}
            for x, (widget, kind, field, name) in enumerate(shown)
        ]
        create("dashboard", name="Operations overview", pages=[{"widgets": widgets}], **shares)
        create(
            "iconmap",
            name="Icons by type",
            default_iconid=1,
            mappings=[{"inventory_link": 1, "expression": "server", "iconid": 1}],
        )
        service = partial(create, "service", algorithm=1, sortorder=0, tags=TAGS)
        service(name="Shop")
        service(name="Checkout", parents=refer("serviceid", "Shop"))
        service(name="Card payments", parents=refer("serviceid", "Checkout"), problem_tags=TAGS)
        create(
            "sla",
            name="Gold availability",
            period=1,
            slo=99.9,
            timezone="UTC",
            effective_date=1700000000,
            service_tags=TAGS,
        )

    def add_automation(self) -> None:
        create, refer = self.create, self.refer
        create("script", name="Show uptime", type=0, scope=2, command="uptime")
        create("drule", name="Loopback scan", iprange="127.0.0.1", status=1, dchecks=[{"type": 12}])
        create(
            "maintenance",
            name="Patch window",
            active_since=1700000000,
            active_till=1700086400,
            hosts=refer("hostid", "orders-db", "billing-db", FLEET[1]),
            groups=refer("groupid", "Payment systems"),
            timeperiods=[{"period": 3600}],
        )
        create(
            "correlation",
            name="Close duplicates",
            filter={"evaltype": 0, "conditions": [{"type": 0, "tag": "team"}]},
            operations=[{"type": 0}],
        )
        message = {"operationtype": 0, "opmessage": {"default_msg": 1}, "opmessage_grp": refer("usrgrpid", "Staff")}
        link = {"operationtype": 6, "optemplate": refer("templateid", "Database checks")}
        for name, source, operation, subjects in (
            ("Page the database team", 0, message, {0: "Payment systems", 1: "orders-db", 2: "Pool exhausted"}),
            ("Call the branch", 0, message, {0: "Branches", 1: FLEET[0]}),
            ("Adopt new servers", 1, link, {}),
        ):
            conditions = [
                {"conditiontype": kind, "operator": 0, "value": self.ids[it]} for kind, it in subjects.items()
            ]
            create(
                "action",
                name=name,
                eventsource=source,
                status=0,
                operations=[operation],
                filter={"evaltype": 0, "conditions": conditions},
            )

    def check(self) -> None:
        self.add_host("after-repair", "Office checks")
        for api, parts in (("host", "Items"), ("map", "Selements"), ("action", "Filter"), ("dashboard", "Pages")):
            self.call(f"{api}.get", {f"select{parts}": "extend"})

    def application(self) -> Application:
        good_work = {
            "new host": lambda: self.add_host("wiki", "Office checks"),
            "edited host": lambda: self.call("host.update", {"hostid": self.ids["intranet"], "description": "Moved"}),
            "retired host": lambda: self.delete("host", "old-fax"),
            "removed user": lambda: self.delete("user", "leaver"),
        }
        return Application(
            "zabbix",
            "auto",
            good_work,
            self.check,
            logs=["auditlog"],
            ignored=["ids.*", "sessions.lastaccess"],
            queues=["housekeeper"],
        )

    def deletions(self) -> list[Trial]:
        return [
            Trial(kind, partial(self.delete, api, name), (table, name)) for kind, (api, table, name) in KINDS.items()
        ]

    def accidents(self) -> list[Trial]:
        def update(**values: Any) -> None:
            self.call("host.update", [host | values for host in self.refer("hostid", *FLEET)])

        def close_branches() -> None:
            self.delete("host", *FLEET)
            self.delete("hostgroup", "Branches")

        def import_again() -> None:
            shared = {"groups": self.refer("groupid", "Branches"), "interfaces": [AGENT]}
            self.call("host.create", [{"host": f"{name}.{it}.invalid"} | shared for name in FLEET for it in "abc"])

        templates = partial(self.refer, "templateid")
        return [
            Trial("accident.hosts-deleted", lambda: self.delete("host", *FLEET), without="retired host"),
            Trial("accident.group-deleted-with-hosts", close_branches, without="retired host"),
            Trial("accident.hosts-disabled", lambda: update(status=1)),
            Trial("accident.import-blanks-fields", lambda: update(description="", inventory={"contact": ""})),
            Trial("accident.macros-replaced", lambda: update(macros=[{"macro": "{$SITE}", "value": "unknown"}])),
            Trial("accident.groups-replaced", lambda: update(groups=self.refer("groupid", "Quarantine"))),
            Trial("accident.template-cleared", lambda: update(templates_clear=templates("Branch checks"))),
            Trial(
                "accident.wrong-template-linked", lambda: update(templates=templates("Branch checks", "Printer checks"))
            ),
            Trial("accident.template-item-deleted", lambda: self.delete("item", "Branch load 0")),
            Trial("accident.duplicates-imported", import_again, without="new host"),
        ]


class Repairs(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        stack = cls.enterClassContext(ExitStack())
        postgres = Postgres(stack)
        cls.zabbix = Zabbix(stack, postgres)
        cls.driver = Driver(stack, postgres, cls.zabbix.application())

    def test_deleted_objects_come_back_whole(self) -> None:
        self.driver.require(self.zabbix.deletions(), count_min=20, whole_percent_min=90)

    def test_the_printed_revert_repairs_accidents(self) -> None:
        self.driver.require(self.zabbix.accidents(), count_min=ACCIDENTS_MIN, whole_percent_min=90)
