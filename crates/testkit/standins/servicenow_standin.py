"""A stand-in for the Table, Aggregate and Attachment APIs of ServiceNow.

Its behaviour comes from these pages of ServiceNow/ServiceNowDocs, and from the vendor's support articles (KB):

- c_TableAPI: ACLs remove rows after the limit. sysparm_query_no_domain, which c_AggregateAPI does not have.
- c_RESTAPI: an invalid condition is ignored, hidden fields are absent, and amounts come in the login's currency.
- query-acl-rule: without query_range, neither range conditions nor sorting are applied.
- c_DefaultQuotaRules: slow requests are cancelled. basic-authentication: basic logins can be restricted.
- t_CascadeDeleteRules: a deletion clears references by default; other rules delete, restrict or do nothing.
- currency-values-scripts, KB0751553: CODE;AMOUNT sets a currency, and fx_currency_instance holds what was entered.
- c_AttachmentAPI: the instance assigns the sys_id of an upload.
- The page on antivirus scanning, and PRB1837845 in the release notes: the file of an image or file field is a row of
  sys_attachment whose table_name starts with ZZ_YY. The community blog "Utilizing Image Fields in UI Pages": an image
  has its field's name. That the Attachment API takes such a table_name is known only from a client, PSSnow.
- KB2909484, KB0999333, KB0535686: a new CI gets an asset, a new asset gets a CI, and an asset goes with its CI.

Assumed: the tables' fields and rules; that counts ignore ACLs; that a journal field appends to sys_journal_field and
reads as empty; and that attachments and journal entries go with their row. A reference to a row that does not exist is
dropped, which is stricter than an instance. An incident's work notes accumulate in their field, and resolving it needs
a close code and close notes.

Actions: seed (a number of CIs), day (a share of them changes), ingest (values for all CIs). Options: hidden (ids);
forbidden, read_only, other_domain and no_query_range (tables); hidden_fields (by table or id); page_cap; churn (rows
inserted and deleted after each page); slow_page and slow_count (the most CIs within the quota); rates; unaudited;
cancel; creates_assets; basic_restricted; cut_downloads; keeps_journal; token_expires; writes_left.
"""

import json
import random
import re
import sqlite3
import time
from typing import NamedTuple
from urllib.parse import parse_qs

from standin import HttpError, Json, Request, Response, Service, serve

Row = dict[str, str]

SYSTEM = ["sys_created_on", "sys_created_by", "sys_updated_on", "sys_updated_by", "sys_mod_count"]
BASE = " ".join(["sys_id", *SYSTEM])
# The parent and the fields of each table. field:type has another type than string, field>table is a reference, and
# field>table!rule has a cascade rule.
TABLES = {
    "cmdb": ("", f"{BASE} sys_class_name name serial_number comments location>cmn_location!none owned_by>sys_user"),
    "cmdb_ci": (
        "cmdb",
        "operational_status ip_address short_description u_notes:journal_input asset>alm_asset "
        "change_request>change_request",
    ),
    "cmdb_ci_server": ("cmdb_ci", "os cpu_count u_root_password:password2"),
    "cmdb_ci_linux_server": ("cmdb_ci_server", "kernel_release"),
    "cmdb_ci_appl": ("cmdb_ci", "version u_licence:file_attachment"),
    "cmdb_ci_network_adapter": ("cmdb_ci", "cmdb_ci>cmdb_ci!delete"),
    "cmdb_serial_number": ("", f"{BASE} cmdb_ci>cmdb_ci!delete serial_number"),
    "cmdb_key_value": ("", f"{BASE} configuration_item>cmdb_ci!delete key value"),
    "u_check": ("", f"{BASE} sys_class_name u_ci>cmdb_ci!cascade"),
    "u_disk_check": ("u_check", ""),
    "u_check_result": ("", f"{BASE} u_check>u_check!delete_no_workflow"),
    "u_lease": ("", f"{BASE} u_ci>cmdb_ci!restrict"),
    "alm_asset": ("", f"{BASE} asset_tag ci>cmdb_ci!delete cost:currency"),
    "fx_currency_instance": ("", f"{BASE} table field id amount currency"),
    "sys_journal_field": ("", "sys_id sys_created_on sys_created_by name element element_id value"),
    "sys_attachment": ("", f"{BASE} table_name table_sys_id file_name content_type size_bytes"),
    "cmdb_rel_ci": ("", f"{BASE} parent>cmdb_ci!delete child>cmdb_ci!delete type>cmdb_rel_type"),
    "cmdb_rel_type": ("", f"{BASE} name"),
    "cmn_location": ("", f"{BASE} name parent>cmn_location"),
    "sys_user": ("", f"{BASE} user_name active locked_out manager>sys_user photo:user_image"),
    "task": ("", f"{BASE} sys_class_name number cmdb_ci>cmdb_ci"),
    "change_request": ("task", ""),
    "incident": (
        "task",
        "short_description description correlation_id correlation_display urgency state active work_notes "
        "close_code close_notes assignment_group caller_id category",
    ),
    "sys_audit_delete": ("", f"{BASE} tablename documentkey"),
    "sys_db_object": ("", "sys_id name super_class.name"),
    "sys_dictionary": ("", "sys_id name element internal_type reference reference_cascade_rule virtual active"),
}
# The rows that go with any row, by the field that holds its id.
ATTACHED = {"sys_attachment": "table_sys_id", "sys_journal_field": "element_id", "fx_currency_instance": "id"}
# The value of each currency in the login's.
RATES = {"USD": 1.0, "EUR": 1.25, "JPY": 0.01}
CANCELLED = "Transaction cancelled: maximum execution time exceeded"
SEEDED = "2020-01-01 00:00:00"
TERM = re.compile(r"([a-z0-9_.]+)(ISNOTEMPTY|ISEMPTY|NOT IN|IN|>=|<=|!=|=|>|<)(.*)", re.DOTALL)


def ancestry(table: str) -> list[str]:
    return [table, *ancestry(TABLES[table][0])] if table else []


FIELDS = {
    table: [re.split("[>:]", it)[0] for up in ancestry(table) for it in TABLES[up][1].split()] for table in TABLES
}


class Field(NamedTuple):
    table: str
    name: str
    kind: str
    reference: str
    rule: str


def dictionary() -> list[Field]:
    """Of two definitions of a field, the last one applies."""
    fields = {}
    for table, (_, specs) in TABLES.items():
        for spec in specs.split():
            rest, _, rule = spec.partition("!")
            rest, _, kind = rest.partition(":")
            name, _, reference = rest.partition(">")
            fields[table, name] = Field(table, name, kind or ("reference" if reference else "string"), reference, rule)
    return list(fields.values())


def failure(status: int, message: str, detail: str = "") -> HttpError:
    return HttpError(status, {"error": {"message": message, "detail": detail}, "status": "failure"})


def where(table: str, query: str) -> tuple[str, list[str]]:
    """The SQL for an encoded query. Like an instance, it ignores a condition on an unknown field."""
    values = [ancestry(table)[-1], *(name for name in TABLES if table in ancestry(name))]
    groups = [["root = ?"], [f"+class IN ({','.join('?' * (len(values) - 1))})"]]
    for term in query.split("^"):
        match = TERM.fullmatch(term.removeprefix("OR"))
        if not match or match[1] not in FIELDS[table]:
            continue
        column = {"sys_id": "id", "sys_updated_on": "updated", "sys_class_name": "class"}.get(match[1])
        column = column or f"coalesce(json_extract(doc, '$.\"{match[1]}\"'), '')"
        operator = {"ISEMPTY": "=", "ISNOTEMPTY": "!="}.get(match[2], match[2])
        given = match[3].split(",") if operator.endswith("IN") else [match[3]]
        if not term.startswith("OR"):
            groups.append([])
        groups[-1].append(f"{column} {operator} ({','.join('?' * len(given))})")
        values += given
    return " AND ".join(f"({' OR '.join(group)})" for group in groups), values


class Instance(Service):
    def __init__(self) -> None:
        super().__init__()
        self.random = random.Random(1)
        self.tokens: set[str] = set()
        self.db = sqlite3.connect(":memory:", check_same_thread=False, isolation_level=None)
        self.db.execute("CREATE TABLE rows (root, id, class, updated, doc, PRIMARY KEY (root, id)) WITHOUT ROWID")
        self.files: dict[str, bytes] = {}
        self.used: set[str] = set()
        self.dictionary = dictionary()
        self.amounts = {table: [it.name for it in self.fields(table, "currency")] for table in TABLES}
        for table, (parent, _) in TABLES.items():
            self.insert("sys_db_object", {"name": table, "super_class.name": parent})
        for it in self.dictionary:
            row = {"name": it.table, "element": it.name, "internal_type": it.kind, "reference": it.reference}
            row |= {"reference_cascade_rule": it.rule, "virtual": "false", "active": "true"}
            self.insert("sys_dictionary", row)

    def fields(self, table: str, *kinds: str) -> list[Field]:
        return [it for it in self.dictionary if it.kind in kinds and it.table in ancestry(table)]

    def timestamp(self) -> str:
        return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(self.clock()))

    def store(self, table: str, row: Row) -> Row:
        self.used.update(ancestry(table))
        columns = (ancestry(table)[-1], row["sys_id"], table, row.get("sys_updated_on", ""), json.dumps(row))
        self.db.execute("INSERT OR REPLACE INTO rows VALUES (?, ?, ?, ?, ?)", columns)
        return row

    def insert(self, table: str, values: Row, when: str = "") -> Row:
        when = when or self.timestamp()
        row = {"sys_id": f"{self.random.getrandbits(128):032x}", **values, "sys_class_name": table}
        return self.store(table, {**row, **dict(zip(SYSTEM, [when, "backup", when, "backup", "0"], strict=True))})

    def update(self, row: Row, values: Row) -> Row:
        changed = {"sys_updated_on": self.timestamp()}
        row = {**row, **values, **changed, "sys_mod_count": str(int(row["sys_mod_count"]) + 1)}
        return self.store(row["sys_class_name"], row)

    def save(self, table: str, values: Row, found: Row | None = None) -> Row:
        """Writes a row as a request does: journal entries and amounts go to their own tables."""
        notes = {it.name: values.pop(it.name, "") for it in self.fields(table, "journal", "journal_input")}
        row = self.update(found, values) if found else self.insert(table, values)
        for name, text in notes.items():
            if text:
                entry = {"name": row["sys_class_name"], "element": name, "element_id": row["sys_id"], "value": text}
                self.insert("sys_journal_field", entry)
        for name in values.keys() & self.amounts[table]:
            code, _, amount = values[name].rpartition(";")
            self.delete(self.select("fx_currency_instance", f"id={row['sys_id']}^field={name}"))
            entered = {"table": table, "field": name, "id": row["sys_id"], "amount": amount, "currency": code or "USD"}
            self.insert("fx_currency_instance", entered)
        return row

    def holding(self, table: str, name: str, rows: list[Row]) -> list[Row]:
        """The rows of a table that hold the id of one of some rows."""
        ids = ",".join(row["sys_id"] for row in rows)
        return self.select(table, f"{name}IN{ids}") if ids and table in self.used else []

    def referring(self, field: Field, rows: list[Row]) -> list[Row]:
        targets = [row for row in rows if field.reference in ancestry(row["sys_class_name"])]
        return self.holding(field.table, field.name, targets)

    def delete(self, rows: list[Row]) -> None:
        if not rows:
            return
        references = [it for it in self.dictionary if it.reference]
        if any(self.referring(it, rows) for it in references if it.rule == "restrict"):
            raise failure(403, "Operation Failed", "The record is referenced by another one")
        self.remove(rows)
        for it in references:
            if it.rule in ("cascade", "delete", "delete_no_workflow"):
                self.delete(self.referring(it, rows))
            elif it.rule in ("", "clear"):
                for row in self.referring(it, rows):
                    self.update(row, {it.name: ""})
        for table, name in ATTACHED.items():
            if table != "sys_journal_field" or not self.options.get("keeps_journal"):
                self.remove(self.holding(table, name, rows))

    def remove(self, rows: list[Row]) -> None:
        for row in rows:
            table = row["sys_class_name"]
            self.db.execute("DELETE FROM rows WHERE root = ? AND id = ?", (ancestry(table)[-1], row["sys_id"]))
            if not self.options.get("unaudited"):
                self.insert("sys_audit_delete", {"tablename": table, "documentkey": row["sys_id"]})

    def select(self, table: str, query: str, limit: int = -1, offset: int = 0) -> list[Row]:
        condition, values = where(table, query)
        order = "id" if "ORDERBYsys_id" in query else "updated DESC"
        sql = f"SELECT doc FROM rows WHERE {condition} ORDER BY {order} LIMIT {limit} OFFSET {offset}"
        return [json.loads(doc) for (doc,) in self.db.execute(sql, values)]

    def count(self, table: str, query: str) -> dict[str, int]:
        condition, values = where(table, query)
        return dict(self.db.execute(f"SELECT class, count(*) FROM rows WHERE {condition} GROUP BY 1", values))

    def new_ci(self, name: str, number: int, values: Row, when: str = "") -> Row:
        table = ["cmdb_ci_linux_server", "cmdb_ci_appl", "cmdb_ci_server"][number % 3]
        serial = f"SN{self.random.getrandbits(40):010X}"
        values = {**values, "name": name, "serial_number": serial, "operational_status": "1", "os": "Linux"}
        return self.insert(
            table, {**values, "ip_address": f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"}, when
        )

    def seed(self, size: int) -> None:
        kind = self.insert("cmdb_rel_type", {"name": "Runs on::Runs"}, SEEDED)["sys_id"]
        user = site = previous = ""
        for number in range(size):
            if number % 50 == 0:
                user = self.insert("sys_user", {"user_name": f"user{number}", "manager": user}, SEEDED)["sys_id"]
                site = self.insert("cmn_location", {"name": f"site{number}", "parent": site}, SEEDED)["sys_id"]
            ci = self.new_ci(f"ci-{number}", number, {"owned_by": user, "location": site}, SEEDED)["sys_id"]
            if number % 3 == 1:
                self.insert("cmdb_rel_ci", {"parent": ci, "child": previous, "type": kind}, SEEDED)
            previous = ci

    def day(self, share: float) -> None:
        """Of the changes, 80 % are updates, 10 % deletions and 10 % insertions."""
        ids = [it for (it,) in self.db.execute("SELECT id FROM rows WHERE root = 'cmdb'")]
        size = round(len(ids) * share)
        rows = [self.select("cmdb_ci", f"sys_id={it}")[0] for it in self.random.sample(ids, size - size // 10)]
        self.delete(rows[: size // 10])
        for row in rows[size // 10 :]:
            self.update(row, {"comments": f"patched {self.random.getrandbits(32)}"})
        for number in range(size // 10):
            self.new_ci(f"new-{self.random.getrandbits(32)}", number, {})

    def act(self, actions: Json) -> None:
        if "seed" in actions:
            # Each commit takes longer as a database in memory grows.
            self.db.execute("BEGIN")
            self.seed(actions["seed"])
            self.db.execute("COMMIT")
        if "day" in actions:
            self.day(actions["day"])
        if "ingest" in actions:
            for row in self.select("cmdb_ci", ""):
                values = {name: it.format_map(row) for name, it in actions["ingest"].items()}
                self.update(row, {**values, "sys_updated_by": "ingestion"})

    def is_authorized(self, request: Request) -> bool:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if token in self.tokens and self.take("token_expires"):
            self.tokens.clear()
        is_basic = super().is_authorized(request) and not self.options.get("basic_restricted")
        return request.path == ["oauth_token.do"] or token in self.tokens or is_basic

    def grant(self, request: Request) -> Response:
        form = {name: values[0] for name, values in parse_qs(request.body.decode()).items()}
        is_user = (form.get("username"), form.get("password")) == ("backup", "secret")
        is_client = (form.get("client_id"), form.get("client_secret")) == ("client", "client-secret")
        if not is_client or not (is_user or form.get("grant_type") == "client_credentials"):
            return Response({"error": "server_error", "error_description": "access_denied"}, 401)
        self.counters["tokens"] += 1
        token = f"token{self.counters['tokens']}"
        self.tokens.add(token)
        return Response({"access_token": token, "refresh_token": "r", "token_type": "Bearer", "expires_in": 1799})

    def handle(self, request: Request) -> Response:
        match request.method, request.path:
            case "POST", ["oauth_token.do"]:
                return self.grant(request)
            case _, ["api", "now", "attachment", _, *_]:
                return self.attachment(request)
            case _, ["api", "now", _, table, *_] if table not in TABLES:
                raise failure(400, f"Invalid table {table}")
            case _, ["api", "now", _, table, *_] if table in self.options.get("forbidden", []):
                raise failure(403, "User Not Authorized", "Failed API level ACL Validation")
            case "GET", ["api", "now", "stats", table]:
                counts = self.count_in_time(table, self.applied(request, table))
                if not request.get("sysparm_group_by"):
                    return Response({"result": {"stats": {"count": str(sum(counts.values()))}}})
                group = [([{"field": "sys_class_name", "value": name}], str(it)) for name, it in counts.items()]
                return Response({"result": [{"groupby_fields": by, "stats": {"count": it}} for by, it in group]})
            case "GET", ["api", "now", "table", table]:
                return self.page(request, table)
            case "POST", ["api", "now", "table", table]:
                return Response({"result": self.shown(request, table, self.create(request, table))}, 201)
            case _, ["api", "now", "table", table, sys_id]:
                return self.single(request, table, sys_id)
        raise failure(400, "Requested URI does not represent any resource")

    def applied(self, request: Request, table: str) -> str:
        """A request's query without the terms that the login may not use, and limited to its domain."""
        terms = request.get("sysparm_query").split("^")
        if set(ancestry(table)) & set(self.options.get("no_query_range", [])):
            terms = [it for it in terms if not re.match(r"ORDERBY|\w+[<>]", it)]
        is_global = request.path[2] == "table" and request.get("sysparm_query_no_domain") == "true"
        if self.options.get("other_domain") and not is_global:
            terms.append("sys_class_nameNOT IN" + ",".join(self.options["other_domain"]))
        return "^".join(terms)

    def is_slow(self, table: str, option: str, rows: int) -> bool:
        is_slow = "cmdb_ci" in ancestry(table) and self.options.get(option) is not None and rows > self.options[option]
        self.counters[option] += is_slow
        return bool(is_slow)

    def count_in_time(self, table: str, query: str) -> dict[str, int]:
        counts = self.count(table, query)
        if self.is_slow(table, "slow_count", sum(counts.values())):
            raise failure(500, CANCELLED)
        return counts

    def create(self, request: Request, table: str) -> Row:
        values = self.writable(request, table)
        if "sys_id" in values and self.select(ancestry(table)[-1], f"sys_id={values['sys_id']}"):
            raise failure(403, "Operation Failed", "Error during insert: unique key violation")
        defaults = {"state": "1", "active": "true"} if table == "incident" else {"operational_status": "1"}
        row = self.save(table, defaults | values)
        ends = [("cmdb_ci_server", "asset"), ("alm_asset", "ci")]
        for (own, link), (other, back) in (ends, ends[::-1]):
            if self.options.get("creates_assets") and own in ancestry(table) and not request.json().get(link):
                self.counters["counterparts"] += 1
                row = self.store(table, {**row, link: self.insert(other, {back: row["sys_id"]})["sys_id"]})
        return row

    def attachment(self, request: Request) -> Response:
        if "sys_attachment" in self.options.get("forbidden", []):
            raise failure(403, "User Not Authorized")
        if request.method != "GET":
            self.admit_write("sys_attachment")
        found = self.select("sys_attachment", f"sys_id={request.path[3]}")
        match request.method, request.path[3:]:
            case "POST", ["file"]:
                row = {name: request.get(name) for name in ("table_name", "table_sys_id", "file_name")}
                table = row["table_name"].removeprefix("ZZ_YY")
                if table not in TABLES or not self.select(table, f"sys_id={row['table_sys_id']}"):
                    raise failure(400, "The record to attach to does not exist")
                row |= {"content_type": request.headers.get("Content-Type", ""), "size_bytes": str(len(request.body))}
                row = self.insert("sys_attachment", row)
                self.files[row["sys_id"]] = request.body
                return Response({"result": self.shown(request, "sys_attachment", row)}, 201)
            case "GET", [sys_id, "file"] if found and sys_id in self.files:
                self.counters["downloads"] += 1
                content = self.files[sys_id][: -1 if self.take("cut_downloads") else None]
                return Response(content, headers={"Content-Type": found[0]["content_type"]})
            case "DELETE", [_] if found:
                self.delete(found)
                return Response(b"", 204)
        raise failure(404, "No Record found")

    def single(self, request: Request, table: str, sys_id: str) -> Response:
        found = self.select(table, f"sys_id={sys_id}")
        if not found or sys_id in self.options.get("hidden", []):
            raise failure(404, "No Record found", "Record doesn't exist or ACL restricts the record retrieval")
        if request.method == "GET":
            return Response({"result": self.shown(request, table, found[0])})
        values = self.writable(request, table)
        if request.method == "DELETE":
            self.delete(found)
            return Response(b"", 204)
        if values.get("state") == "6" and not (values.get("close_code") and values.get("close_notes")):
            raise failure(403, "Operation Failed", "Data Policy Exception: Resolution code, Close notes are mandatory")
        if "work_notes" in values and table == "incident":
            values["work_notes"] = found[0].get("work_notes", "") + values["work_notes"] + "\n\n"
        return Response({"result": self.shown(request, table, self.save(table, values, found[0]))})

    def admit_write(self, table: str) -> None:
        if table in self.options.get("read_only", []):
            raise failure(403, "Operation Failed", "ACL Exception due to security constraints")
        if self.options.get("writes_left") is not None and not self.take("writes_left"):
            raise failure(500, "Internal server error")
        self.counters["writes"] += 1

    def writable(self, request: Request, table: str) -> Row:
        self.admit_write(table)
        values = {name: str(it) for name, it in request.json().items() if name in FIELDS[table] and name not in SYSTEM}
        for _, name, _, target, _ in self.fields(table, "reference"):
            if values.get(name) and not self.select(target, f"sys_id={values[name]}"):
                self.counters[f"dangling {table}"] += 1
                values[name] = ""
        return values

    def page(self, request: Request, table: str) -> Response:
        query, limit = self.applied(request, table), int(request.get("sysparm_limit", "10000"))
        limit = min(limit, self.options.get("page_cap", 10000))
        rows = self.select(table, query, limit, int(request.get("sysparm_offset", "0")))
        result = [
            self.shown(request, table, row) for row in rows if row["sys_id"] not in self.options.get("hidden", [])
        ]
        self.counters["definitions" if table in ("sys_db_object", "sys_dictionary") else "rows"] += len(result)
        if "cmdb_ci" in ancestry(table):
            if self.take("cancel") or self.is_slow(table, "slow_page", len(rows)):
                return Response({"result": result[:1], "error": {"message": CANCELLED}, "status": "failure"})
            for number in range(self.options.get("churn", 0)):
                self.new_ci("churn", number, {})
                start = f"{self.random.getrandbits(128):032x}"
                self.delete(self.select("cmdb_ci", f"sys_id>{start}^ORDERBYsys_id", 1))
        if request.get("sysparm_no_count") == "true":
            return Response({"result": result})
        total = sum(self.count_in_time(table, query).values())
        return Response({"result": result}, headers={"X-Total-Count": str(total)})

    def shown(self, request: Request, table: str, row: Row) -> Json:
        wanted = request.get("sysparm_fields")
        values = {name: row.get(name, "") for name in FIELDS[table] if not wanted or name in wanted.split(",")}
        for name in values.keys() & self.amounts[table]:
            code, _, amount = values[name].rpartition(";")
            rate = (RATES | self.options.get("rates", {}))[code or "USD"]
            values[name] = f"{float(amount or 0) * rate:.4f}".rstrip("0").rstrip(".")
        hidden = self.options.get("hidden_fields", {})
        hidden_here = hidden.get(row["sys_id"], hidden.get(table, []))
        values = {name: it for name, it in values.items() if name not in hidden_here}
        if request.get("sysparm_display_value") == "all":
            return {name: {"value": value, "display_value": value} for name, value in values.items()}
        return values


if __name__ == "__main__":
    serve(Instance())
