"""A stand-in for the Table and Aggregate APIs of ServiceNow, written from their documentation.

As on an instance, ACLs remove rows after the limit has been applied, counts ignore ACLs, and system fields can't be
set. A reference to a row that does not exist is dropped, which is stricter than an instance. An incident's work
notes accumulate in their field, and resolving it needs a close code and close notes.

Actions: seed (a number of CIs), day (a share of them changes). Options: hidden (ids), forbidden and read_only (tables),
hidden_fields (by table or id), page_cap, churn (rows inserted and deleted after each page), unaudited, cancel,
token_expires, writes_left.
"""

import json
import random
import re
import sqlite3
import time
from urllib.parse import parse_qs

from standin import HttpError, Json, Request, Response, Service, serve

Row = dict[str, str]

SYSTEM = ["sys_created_on", "sys_created_by", "sys_updated_on", "sys_updated_by", "sys_mod_count"]
BASE = " ".join(["sys_id", *SYSTEM])
# The parent and the fields of each table; field>table is a reference, and field:type has another type than string.
TABLES = {
    "cmdb": ("", f"{BASE} sys_class_name name serial_number comments location>cmn_location owned_by>sys_user"),
    "cmdb_ci": ("cmdb", "operational_status ip_address change_request>change_request"),
    "cmdb_ci_server": ("cmdb_ci", "os cpu_count u_root_password:password2"),
    "cmdb_ci_linux_server": ("cmdb_ci_server", "kernel_release"),
    "cmdb_ci_appl": ("cmdb_ci", "version"),
    "cmdb_rel_ci": ("", f"{BASE} parent>cmdb_ci child>cmdb_ci type>cmdb_rel_type"),
    "cmdb_rel_type": ("", f"{BASE} name"),
    "cmn_location": ("", f"{BASE} name parent>cmn_location"),
    "sys_user": ("", f"{BASE} user_name manager>sys_user"),
    "task": ("", f"{BASE} sys_class_name number"),
    "change_request": ("task", ""),
    "incident": (
        "task",
        "short_description description correlation_id correlation_display urgency state active work_notes "
        "close_code close_notes assignment_group caller_id category",
    ),
    "sys_audit_delete": ("", f"{BASE} tablename documentkey"),
    "sys_db_object": ("", "sys_id name super_class.name"),
    "sys_dictionary": ("", "sys_id name element internal_type reference virtual active"),
}
SEEDED = "2020-01-01 00:00:00"
TERM = re.compile(r"([a-z_.]+)(ISNOTEMPTY|ISEMPTY|IN|>=|<=|!=|=|>|<)(.*)", re.DOTALL)


def ancestry(table: str) -> list[str]:
    return [table, *ancestry(TABLES[table][0])] if table else []


FIELDS = {
    table: [re.split("[>:]", it)[0] for up in ancestry(table) for it in TABLES[up][1].split()] for table in TABLES
}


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
        column = column or f"coalesce(json_extract(doc, '$.{match[1]}'), '')"
        operator = {"ISEMPTY": "=", "ISNOTEMPTY": "!="}.get(match[2], match[2])
        given = match[3].split(",") if operator == "IN" else [match[3]]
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
        for table, (parent, fields) in TABLES.items():
            self.insert("sys_db_object", {"name": table, "super_class.name": parent})
            for spec in fields.split():
                (name, _, reference), kind = spec.split(":")[0].partition(">"), spec.partition(":")[2]
                kind = kind or ("reference" if reference else "string")
                row = {"name": table, "element": name, "internal_type": kind, "reference": reference}
                self.insert("sys_dictionary", {**row, "virtual": "false", "active": "true"})

    def store(self, table: str, row: Row) -> Row:
        columns = (ancestry(table)[-1], row["sys_id"], table, row.get("sys_updated_on", ""), json.dumps(row))
        self.db.execute("INSERT OR REPLACE INTO rows VALUES (?, ?, ?, ?, ?)", columns)
        return row

    def insert(self, table: str, values: Row, when: str = "") -> Row:
        when = when or time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())
        row = {"sys_id": f"{self.random.getrandbits(128):032x}", **values, "sys_class_name": table}
        return self.store(table, {**row, **dict(zip(SYSTEM, [when, "backup", when, "backup", "0"], strict=True))})

    def update(self, row: Row, values: Row) -> Row:
        changed = {"sys_updated_on": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())}
        row = {**row, **values, **changed, "sys_mod_count": str(int(row["sys_mod_count"]) + 1)}
        return self.store(row["sys_class_name"], row)

    def delete(self, rows: list[Row]) -> None:
        """Deleting a CI also deletes its relationships."""
        ids = ",".join(row["sys_id"] for row in rows if "cmdb_ci" in ancestry(row["sys_class_name"]))
        for row in rows + (self.select("cmdb_rel_ci", f"parentIN{ids}^ORchildIN{ids}") if ids else []):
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

    def is_authorized(self, request: Request) -> bool:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if token in self.tokens and self.take("token_expires"):
            self.tokens.clear()
        return request.path == ["oauth_token.do"] or token in self.tokens or super().is_authorized(request)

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
            case _, ["api", "now", _, table, *_] if table not in TABLES:
                raise failure(400, f"Invalid table {table}")
            case _, ["api", "now", _, table, *_] if table in self.options.get("forbidden", []):
                raise failure(403, "User Not Authorized", "Failed API level ACL Validation")
            case "GET", ["api", "now", "stats", table]:
                counts = self.count(table, request.get("sysparm_query"))
                if not request.get("sysparm_group_by"):
                    return Response({"result": {"stats": {"count": str(sum(counts.values()))}}})
                group = [([{"field": "sys_class_name", "value": name}], str(it)) for name, it in counts.items()]
                return Response({"result": [{"groupby_fields": by, "stats": {"count": it}} for by, it in group]})
            case "GET", ["api", "now", "table", table]:
                return self.page(request, table)
            case "POST", ["api", "now", "table", table]:
                values = self.writable(request, table)
                if "sys_id" in values and self.select(ancestry(table)[-1], f"sys_id={values['sys_id']}"):
                    raise failure(403, "Operation Failed", "Error during insert: unique key violation")
                defaults = {"state": "1", "active": "true"} if table == "incident" else {"operational_status": "1"}
                return Response({"result": self.shown(request, table, self.insert(table, defaults | values))}, 201)
            case _, ["api", "now", "table", table, sys_id]:
                return self.single(request, table, sys_id)
        raise failure(400, "Requested URI does not represent any resource")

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
        if "work_notes" in values:
            values["work_notes"] = found[0].get("work_notes", "") + values["work_notes"] + "\n\n"
        return Response({"result": self.shown(request, table, self.update(found[0], values))})

    def writable(self, request: Request, table: str) -> Row:
        if table in self.options.get("read_only", []):
            raise failure(403, "Operation Failed", "ACL Exception due to security constraints")
        if self.options.get("writes_left") is not None and not self.take("writes_left"):
            raise failure(500, "Internal server error")
        self.counters["writes"] += 1
        values = {name: str(it) for name, it in request.json().items() if name in FIELDS[table] and name not in SYSTEM}
        for name, _, target in (it.partition(">") for up in ancestry(table) for it in TABLES[up][1].split()):
            if target and values.get(name) and not self.select(target, f"sys_id={values[name]}"):
                self.counters[f"dangling {table}"] += 1
                values[name] = ""
        return values

    def page(self, request: Request, table: str) -> Response:
        query, limit = request.get("sysparm_query"), int(request.get("sysparm_limit", "10000"))
        limit = min(limit, self.options.get("page_cap", 10000))
        rows = self.select(table, query, limit, int(request.get("sysparm_offset", "0")))
        result = [
            self.shown(request, table, row) for row in rows if row["sys_id"] not in self.options.get("hidden", [])
        ]
        self.counters["rows"] += len(result)
        if "cmdb_ci" in ancestry(table):
            if self.take("cancel"):
                error = {"message": "Transaction cancelled: maximum execution time exceeded"}
                return Response({"result": result[:1], "error": error, "status": "failure"})
            for number in range(self.options.get("churn", 0)):
                self.new_ci("churn", number, {})
                start = f"{self.random.getrandbits(128):032x}"
                self.delete(self.select("cmdb_ci", f"sys_id>{start}^ORDERBYsys_id", 1))
        if request.get("sysparm_no_count") == "true":
            return Response({"result": result})
        return Response({"result": result}, headers={"X-Total-Count": str(sum(self.count(table, query).values()))})

    def shown(self, request: Request, table: str, row: Row) -> Json:
        wanted = request.get("sysparm_fields")
        values = {name: row.get(name, "") for name in FIELDS[table] if not wanted or name in wanted.split(",")}
        hidden = self.options.get("hidden_fields", {})
        hidden_here = hidden.get(row["sys_id"], hidden.get(table, []))
        values = {name: it for name, it in values.items() if name not in hidden_here}
        if request.get("sysparm_display_value") == "all":
            return {name: {"value": value, "display_value": value} for name, value in values.items()}
        return values


if __name__ == "__main__":
    serve(Instance())
