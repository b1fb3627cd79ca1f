"""The objects of the Alation stand-in. Their members are those of the responses in allie-sdk's tests/methods/."""

import itertools
from collections import defaultdict
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from standin import Json

# "Custom Field Values Overview" on developer.alation.com. A term is a document, and a glossary is a folder.
OTYPES = {
    "data": "datasource",
    "schema": "schema",
    "table": "table",
    "attribute": "column",
    "glossary_term": "document",
    "glossary_v3": "folder",
    "business_policy": "business_policies",
    "domain": "domain",
    "dataflow": "dataflow",
    "user": "user",
}
OTYPE_OF = {kind: otype for otype, kind in OTYPES.items()}
PARENTS = {"schema": "datasource", "table": "schema", "column": "table"}
BUILT_IN = {3: "title", 4: "description"}
STEWARD = 8


def timestamp(days: float = 0) -> str:
    return (datetime.now(UTC) + timedelta(days)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class Catalog:
    def __init__(self) -> None:
        self.objects: dict[str, dict[int, Json]] = defaultdict(dict)
        self.ids: dict[str, Iterator[int]] = defaultdict(lambda: itertools.count(1))
        self.by_key: dict[str, Json] = {}
        self.values: dict[tuple[str, int], dict[int, Any]] = defaultdict(dict)
        self.tagged: dict[str, list[tuple[str, int]]] = defaultdict(list)
        self.rules: list[Json] = []
        self.paths: list[list[list[Json]]] = []
        self.ids["custom_field"] = itertools.chain([*BUILT_IN, STEWARD], itertools.count(10001))
        for name, kind in (("title", "TEXT"), ("description", "RICH_TEXT"), ("steward", "OBJECT_SET")):
            self.add("custom_field", {"builtin_name": name, "name_singular": name.title(), "field_type": kind})
        for name in ("ann", "bob"):
            self.add("user", {"display_name": name, "email": f"{name}@example.org"})
        self.add("group", {"display_name": "Stewards", "profile_id": 7})
        self.add("custom_template", {"title": "Term", "fields": []})

    def add(self, kind: str, members: Json) -> Json:
        """No create model of the SDK takes an id."""
        number = next(self.ids[kind])
        new: Json = {"id": number}
        if kind in OTYPE_OF and kind != "user":
            new |= {"title": "", "description": ""}
        if kind not in ("domain", "dataflow", "custom_field", "document", "folder"):
            new["url"] = f"/{OTYPE_OF.get(kind, kind)}/{number}/"
        if kind in ("document", "folder", "business_policies", "flag", "tag"):
            new["ts_created"] = timestamp()
        if kind == "custom_field":
            new |= {"allow_multiple": False, "allowed_otypes": None, "options": None, "name_plural": ""}
        self.objects[kind][number] = new | members
        return self.objects[kind][number]

    def live(self, kind: str) -> list[Json]:
        return [it for it in self.objects[kind].values() if not it.get("deleted")]

    def find(self, kind: str, number: Any) -> Json | None:
        found = self.objects[kind].get(number)
        return None if found is None or found.get("deleted") else found

    def subject(self, otype: str, oid: Any) -> Json | None:
        return self.find(OTYPES.get(otype, ""), oid)

    def upsert(self, kind: str, item: Json) -> Json | None:
        """A schema, table or column by its dotted key. None if its parent is missing."""
        if known := self.by_key.get(item["key"]):
            known.update(item)
            return known
        above, _, name = item["key"].rpartition(".")
        members = {"name": name, "ds_id": int(above.split(".")[0])}
        if kind != "schema":
            if not (parent := self.by_key.get(above)):
                return None
            members |= {"schema_id": parent.get("schema_id"), f"{PARENTS[kind]}_id": parent["id"]}
            members[f"{PARENTS[kind]}_name"] = above.partition(".")[2]
        return self.by_key.setdefault(item["key"], self.add(kind, members | item))

    def remove(self, kind: str, number: int) -> None:
        """Kinds whose parameters have `deleted` are deleted softly. The cascades are assumed."""
        if not (found := self.find(kind, number)):
            return
        below = {
            "datasource": [("schema", "ds_id")],
            "schema": [("table", "schema_id")],
            "table": [("column", "table_id")],
            "folder": [("folder", "parent_folder_id"), ("document", "parent_folder_id")],
            "document": [("document", "parent_document_id")],
            "domain": [("domain", "parent_id")],
        }
        for other, member in below.get(kind, []):
            for child in [it for it in self.live(other) if it.get(member) == number]:
                self.remove(other, child["id"])
        if kind in ("document", "folder", "business_policies"):
            found.update(deleted=True, ts_deleted=timestamp())
            return
        del self.objects[kind][number]
        self.by_key.pop(found.get("key", ""), None)
        subject = (OTYPE_OF.get(kind, ""), number)
        self.values.pop(subject, None)
        self.tagged.update({name: [it for it in tagged if it != subject] for name, tagged in self.tagged.items()})
        self.rules = [it for it in self.rules if subject not in ((it["otype"], it["oid"]), ("domain", it["domain_id"]))]
        for flag in self.live("flag"):
            if (flag["subject"]["otype"], flag["subject"]["id"]) == subject:
                self.remove("flag", flag["id"])
        if kind == "dataflow":
            # "Lineage & Dataflow - Frequently Asked Questions": its paths are deleted with it.
            self.remove_paths(found)

    def paths_of(self, flows: list[Json]) -> list[list[list[Json]]]:
        keys = {it["external_id"] for it in flows}
        return [path for path in self.paths if any(it["key"] in keys for segment in path for it in segment)]

    def remove_paths(self, flow: Json) -> None:
        removed = self.paths_of([flow])
        self.paths = [it for it in self.paths if it not in removed]

    def tag(self, name: str, otype: str, oid: int) -> Json:
        if (otype, oid) not in self.tagged[name]:
            self.tagged[name].append((otype, oid))
        known = [it for it in self.live("tag") if it["name"] == name]
        return known[0] if known else self.add("tag", {"name": name, "description": ""})

    def shown(self, kind: str, found: Json) -> Json:
        if kind == "tag":
            return found | {"number_of_objects_tagged": len(self.tagged[found["name"]])}
        if kind not in (*PARENTS, "document", "folder"):
            return found
        values = self.values.get((OTYPE_OF[kind], found["id"]), {})
        return found | {"custom_fields": [{"field_id": field, "value": value} for field, value in values.items()]}

    def add_column(self, table: str, name: str) -> None:
        curated = {"title": name.upper(), "description": f"<p>The {name} of {table.rpartition('.')[2]}</p>"}
        index = {"isPrimaryKey": False, "isForeignKey": False, "referencedColumnId": None, "isOtherIndex": False}
        self.upsert(
            "column", {"key": f"{table}.{name}", "column_type": "INT", "nullable": True, "index": index, **curated}
        )

    def seed(self, columns: int) -> None:
        """So many columns, a tenth as many tables and documents, and some objects of each other kind."""
        login = {"connector_id": 1, "uri": "postgresql://db/dw", "db_username": "alation", "private": False}
        schema = f"{self.add('datasource', {'title': 'Warehouse', **login})['id']}.sales"
        self.upsert("schema", {"key": schema, "title": "Sales"})
        folder = self.add("folder", {"title": "Handbook", "document_hub_id": 2})["id"]
        placed = {"document_hub_id": 2, "parent_folder_id": folder, "template_id": 1}
        for number in range(columns):
            key = f"{schema}.t{number // 10}"
            if number % 10 == 0:
                self.upsert("table", {"key": key, "table_type": "TABLE", "description": f"Table {number // 10}"})
                page = self.add("document", {"title": f"Page {number // 10}", "description": f"No. {number}", **placed})
                self.values["glossary_term", page["id"]][STEWARD] = [{"otype": "user", "oid": 1}]
            self.add_column(key, f"c{number}")
        table = self.by_key[f"{schema}.t0"]["id"]
        self.add("document", {"title": "Appendix", "parent_document_id": page["id"], **placed})
        term = self.add("document", {"title": "Revenue", "description": "Net of tax", "glossary_ids": []})["id"]
        related = {"name_singular": "Related", "backref_name": "Used by", "allowed_otypes": ["glossary_term"]}
        field = self.add("custom_field", {"field_type": "OBJECT_SET", **related})["id"]
        self.values["table", table][field] = [{"otype": "glossary_term", "oid": it} for it in (page["id"], term)]
        field = self.add("custom_field", {"field_type": "PICKER", "name_singular": "Tier", "options": ["1", "2"]})["id"]
        self.values["glossary_term", term][field] = "1"
        policy = self.add("business_policies", {"title": "Retention", "description": "Seven years"})["id"]
        self.values["business_policy", policy][STEWARD] = [{"otype": "user", "oid": 2}]
        domain = self.add("domain", {"title": "Billing", "parent_id": self.add("domain", {"title": "Finance"})["id"]})
        for otype, oid in (("table", table), ("glossary_term", page["id"])):
            self.rules.append(
                {"domain_id": domain["id"], "otype": otype, "oid": oid, "exclude": False, "recursive": False}
            )
            self.tag("PII / EU", otype, oid)["description"] = "Personal data"
            self.add("flag", {"flag_type": "WARNING", "flag_reason": "Draft", "subject": {"otype": otype, "id": oid}})
        self.add("dataflow", {"external_id": "api/load", "title": "Load", "content": "insert into t1 select …"})
        ends = (("table", f"{schema}.t0"), ("dataflow", "api/load"), ("table", f"{schema}.t1"))
        self.paths.append([[{"otype": otype, "key": key}] for otype, key in ends])

    def contents(self) -> list[str]:
        """The catalog with names in place of ids, so that tests can compare it after objects were re-created."""

        def name(kind: str, number: int) -> str:
            found = self.find(kind, number) or {}
            names = (found.get(it) for it in ("name", "title", "name_singular", "email"))
            return f"{kind} {next(filter(None, names), 'DELETED')}"

        def text(member: str, value: Any) -> Any:
            kinds = {"parent_folder_id": "folder", "parent_document_id": "document", "parent_id": "domain"}
            kinds |= {"ds_id": "datasource", "schema_id": "schema", "table_id": "table", "domain_id": "domain"}
            if member in kinds:
                return name(kinds[member], value)
            if member == "key" and value[0].isdigit():
                return name("datasource", int(value.split(".")[0])) + value.lstrip("0123456789")
            if isinstance(value, list):
                return sorted(str(text("", it)) for it in value)
            if not isinstance(value, dict):
                return value
            if "otype" in value and "key" not in value:
                value = value | {"otype": name(OTYPES[value["otype"]], value.get("oid") or value["id"])}
            hidden = ("id", "oid", "url", "user", "ts_created")
            return {key: text(key, it) for key, it in sorted(value.items()) if it and key not in hidden}

        attached = [*self.rules, *(it | it["subject"] for it in self.live("flag"))]
        for (otype, oid), values in self.values.items():
            attached += [{"otype": otype, "oid": oid, name("custom_field", at): it} for at, it in values.items() if it]
        attached += [{"otype": it[0], "oid": it[1], "tag": tag} for tag, tagged in self.tagged.items() for it in tagged]
        objects = [it for kind in list(self.objects) if kind != "flag" for it in self.live(kind)]
        attached = [it for it in attached if self.subject(it["otype"], it["oid"] if "oid" in it else it["id"])]
        return sorted(str(text("", it)) for it in (*objects, *attached, *self.paths))
