"""A stand-in for Alation, after allie-sdk 2.2.3 and developer.alation.com. File names in comments are the SDK's.

The refresh token is "refresh", of user 1. The OAuth client is "backup", with the secret "secret".
The access token "test" is always valid. GET /_contents lists the catalog without its ids.

Actions: seed (columns), first_id, finish_jobs, remove ([kind, id]), wipe (the kind that loses its descriptions).
Options: token_days, token_uses (requests until an access token expires), page_cap, churn (objects that are deleted and
inserted before each page), forbidden and absent (endpoints), job_naming, job_polls, reject (a text: jobs reject the
objects that contain it), poison (the same, but the whole job fails), second_job_fails and lose_response (times).
"""

import itertools
import json
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import parse_qs, quote, urlencode

from alation_catalog import BUILT_IN, OTYPE_OF, PARENTS, Catalog, timestamp
from standin import BASIC, HttpError, Json, Request, Response, Service, serve

# The parameters of each list besides limit and skip: a part of the classes *Params in models/.
FILTERS = {
    "v1/datasource": "include_hidden include_undeployed",
    "v2/datasource": "include_hidden exclude_suspended",
    "v2/schema": "id id__gt order_by ds_id name",
    "v2/table": "id id__gt order_by ds_id name schema_id",
    "v2/column": "id id__gt order_by ds_id name schema_id table_id",
    "v2/document": "id deleted document_hub_id parent_folder_id parent_document_id",
    "v2/folder": "id deleted document_hub_id",
    "v2/term": "id deleted",
    "v1/business_policies": "id deleted",
    "v2/custom_field": "id name_singular",
    "v2/custom_field_value": "otype oid field_id",
    "v2/domain": "parent_id",
    "v2/dataflow": "keyField",
    "v1/user": "",
    "v2/user": "",
    "v1/group": "",
    "v1/custom_template": "title",
    "tag": "",
    "flag": "",
}
# The members that a creation requires, and the others that it takes: generate_api_post_payload in models/.
PAYLOADS = {
    "datasource": ("connector_id title db_username uri", "description private is_hidden db_password"),
    "schema": ("key", "title description db_comment"),
    "table": ("key", "title description table_comment table_type sql partition_definition partition_columns"),
    "column": ("key column_type", "title description column_comment nullable position index"),
    "document": (
        "title document_hub_id",
        "description template_id parent_folder_id parent_document_id nav_link_folder_ids",
    ),
    "folder": ("title document_hub_id", "description template_id parent_folder_id"),
    "term": ("title", "description template_id glossary_ids"),
    "business_policies": ("title", "description"),
    "custom_field": (
        "field_type name_singular",
        "name_plural options tooltip_text allow_multiple allowed_otypes backref_name backref_tooltip_text",
    ),
    "domain": ("title", "description parent_id"),
    "dataflow": ("external_id", "title description content group_name"),
    "flag": ("flag_type subject", "flag_reason"),
}
REFERENCES = {"parent_folder_id": "folder", "parent_document_id": "document", "parent_id": "domain"}


def error(status: int, detail: str, **more: Any) -> HttpError:
    return HttpError(status, {"detail": detail, "code": f"{status}000", **more})


def existing(found: Json | None) -> Json:
    if found is None:
        raise error(404, "Not found.")
    return found


class Alation(Service):
    def __init__(self) -> None:
        super().__init__()
        self.catalog = Catalog()
        self.tokens: dict[str, int] = {}
        self.jobs: list[Json] = []

    def act(self, actions: Json) -> None:
        if "first_id" in actions:
            self.catalog.ids.update({kind: itertools.count(actions["first_id"]) for kind in (*OTYPE_OF, "flag")})
        if "seed" in actions:
            self.catalog.seed(actions["seed"])
        for job in self.jobs if "finish_jobs" in actions else []:
            self.finish(job)
        if "remove" in actions:
            self.catalog.remove(*actions["remove"])
        for found in self.catalog.live(actions.get("wipe", "")):
            found["description"] = ""

    def is_authorized(self, request: Request) -> bool:
        return True  # A missing token gives 403, in handle().

    def respond(self, request: Request) -> Response | None:
        response = super().respond(request)
        if request.method == "POST" and request.path[-1:] == ["document"] and self.take("lose_response"):
            self.finish(self.jobs[-1])
            return None
        return response

    def handle(self, request: Request) -> Response:
        path = "/".join(request.path)
        if path == "_contents":
            return Response(self.catalog.contents())
        if path in ("oauth/v2/token", "integration/v1/validateRefreshToken", "integration/v1/createAPIAccessToken"):
            return Response(self.log_in(request))
        if (token := request.headers.get("Token", "")) != "test":
            if self.tokens.get(token, 0) <= 0:
                raise error(403, "Authentication credentials were not provided.")  # test_documents.py
            self.tokens[token] -= 1
        if path == "api/v1/bulk_metadata/job":
            return Response(self.poll(request))
        endpoint = next((it for it in FILTERS if f"{path}/".startswith(f"integration/{it}/")), "")
        kind, rest = endpoint.rpartition("/")[2], request.path[2 + endpoint.count("/") :]
        if not kind or kind in self.options.get("absent", []):
            raise error(404, "Not found.")
        if kind in self.options.get("forbidden", []):
            raise error(403, "You do not have permission to perform this action.")
        if request.method == "GET" and not rest:
            if unknown := set(request.query) - {"limit", "skip", *FILTERS[endpoint].split()}:
                raise error(400, f"Invalid query parameters: [{', '.join(unknown)}]")  # test_rdbms.py
            return self.listing(request, kind)
        self.counters["writes"] += request.method != "GET" and rest[-1:] != ["view_rules"]
        handlers = {
            **dict.fromkeys(PARENTS, self.relational),
            **dict.fromkeys(("document", "folder", "term", "business_policies"), self.documents),
            **dict.fromkeys(("datasource", "flag"), self.single),
            "custom_field": self.fields,
            "custom_field_value": self.field_values,
            "domain": self.domains,
            "dataflow": self.dataflows,
            "tag": self.tags,
        }
        if kind in handlers and (response := handlers[kind](request, kind, rest)):
            return response
        raise error(405, f'Method "{request.method}" not allowed.')

    def log_in(self, request: Request) -> Json:
        """methods/authentication.py and its tests."""
        token, days = f"access-{len(self.tokens)}", self.options.get("token_days", 60)
        if request.path[0] == "oauth":
            form = {name: values[0] for name, values in parse_qs(request.body.decode()).items()}
            is_known = (form.get("client_id"), form.get("client_secret")) == ("backup", "secret")
            if form["grant_type"] != "client_credentials" or not (
                is_known or request.headers["Authorization"] == BASIC
            ):
                raise HttpError(401, {"error": "invalid_client", "error_description": "Client authentication failed"})
            answer = {"access_token": token, "token_type": "Bearer", "expires_in": 3600}
        elif request.json() != {"refresh_token": "refresh", "user_id": 1}:
            raise error(401, "Refresh token provided is invalid.")
        elif request.path[-1] == "validateRefreshToken":
            status = "ACTIVE" if days > 0 else "EXPIRED"
            expiry = timestamp(days + self.options.get("clock_ahead", 0) / 86_400)
            return {**request.json(), "token_status": status, "token_expires_at": expiry}
        elif days <= 0:
            return {"status": "failed"}
        else:
            answer = {"api_access_token": token, "token_status": "ACTIVE", "token_expires_at": timestamp(1)}
        self.tokens[token] = self.options.get("token_uses", 10**9)
        return answer

    def page(self, request: Request, items: Iterable[Json]) -> Response:
        """The page "Pagination": 100 by default, at most 1,000, and the next path in a header."""
        limit = min(int(request.get("limit", "100")), self.options.get("page_cap", 1000))
        skip = int(request.get("skip", "0"))
        found = list(itertools.islice(items, skip, skip + limit + 1))
        query = urlencode({**request.query, "limit": [str(limit)], "skip": [str(skip + limit)]}, doseq=True)
        following = f"/{'/'.join(quote(it, safe='') for it in request.path)}/?{query}"
        return Response(found[:limit], headers={"X-Next-Page": following} if len(found) > limit else {})

    def listing(self, request: Request, kind: str) -> Response:
        catalog, stored = self.catalog, "document" if kind == "term" else kind
        self.churn(kind)
        items: Iterable[Json] = catalog.objects[stored].values()
        if kind == "custom_field_value":
            items = (
                {"otype": otype, "oid": oid, "field_id": field, "value": value}
                for (otype, oid), values in catalog.values.items()
                for field, value in values.items()
            )
        elif kind == "term":
            # Assumed: the documents of the glossary hub are listed as terms too.
            items = (it for it in items if it.get("document_hub_id", 1) == 1)
        elif kind == "document":
            items = (it for it in items if "document_hub_id" in it)
        elif request.path[1:] == ["v1", "datasource"]:
            items = (it | {"deployment_setup_complete": True} for it in items if "connector_id" not in it)
        elif kind in PARENTS and request.get("order_by") != "id":
            items = sorted(items, key=lambda it: it["name"])
        if after := int(request.get("id__gt", "0")):
            items = (it for it in items if it["id"] > after)
        names = [it for it in request.query if it.endswith(("id", "name", "otype", "singular", "title"))]
        deleted = request.get("deleted").lower() == "true"
        items = (it for it in items if it.get("deleted", False) == deleted)
        if names:
            items = (it for it in items if all(str(it.get(name)) in request.query[name] for name in names))
        response = self.page(request, items)
        response.body = [catalog.shown(stored, it) for it in response.body]
        if kind == "dataflow":
            response.body = {"dataflow_objects": response.body, "paths": catalog.paths_of(response.body)}
        return response

    def churn(self, kind: str) -> None:
        """Deletes the first objects, which moves all others to an earlier offset."""
        for _ in range(self.options.get("churn", 0) if kind in ("column", "document") else 0):
            self.counters["churned"] += 1
            objects, name = self.catalog.objects[kind], f"new{self.counters['churned']}"
            first = objects.pop(next(iter(objects)))
            if kind == "column":
                self.catalog.add_column(first["key"].rpartition(".")[0], name)
            else:
                self.catalog.add(kind, {"title": name, "document_hub_id": 2})

    def start(self, work: Callable[[], Any], naming: str = "job_id") -> Response:
        """methods/job.py has the four namings. A job takes effect only when it is polled for the last time."""
        self.jobs.append({"work": work, "polls": self.options.get("job_polls", 0)})
        number, naming = len(self.jobs), self.options.get("job_naming") or naming
        return Response({naming: {"job_id": number, "job_name": f"Job#{number}"}.get(naming, {"id": number})}, 202)

    def poll(self, request: Request) -> Json:
        job = self.jobs[int(request.get("id") or request.get("name").partition("#")[2]) - 1]
        job["polls"] -= 1
        return {"status": "running", "msg": "", "result": None} if job["polls"] >= 0 else self.finish(job)

    def finish(self, job: Json) -> Json:
        if "state" not in job:
            try:
                job["state"] = {"status": "successful", "msg": "Job finished", "result": job["work"]()}
            except ValueError as failure:
                job["state"] = {"status": "failed", "msg": "Job failed", "result": [str(failure)]}
        return dict(job["state"])

    def accepted(self, items: list[Json]) -> list[Json]:
        if (self.options.get("poison") or "\0") in json.dumps(items):
            raise ValueError("Unexpected error in a batch")
        return [it for it in items if (self.options.get("reject") or "\0") not in json.dumps(it)]

    def validate(self, kind: str, items: list[Json], is_new: bool) -> None:
        """One invalid object refuses the whole request, before any job (example_errors/)."""
        required, optional = (set(it.split()) for it in PAYLOADS[kind])
        if not is_new:
            required, optional = {"id"}, (required | optional) - {"column_type", "document_hub_id", "external_id"}
        for index, item in enumerate(items):
            errors = {name: ["This field is required."] for name in required - set(item)}
            errors |= {name: ["Unknown field."] for name in set(item) - required - optional}
            for name, other in {**REFERENCES, "id": "document" if kind == "term" else kind}.items():
                if item.get(name) and not self.catalog.find(other, item[name]):
                    errors[name] = [f"{item[name]} does not exist or is deleted"]
            if errors and kind in ("document", "term"):
                invalid = [{"index": index, "errors": [errors], kind: item}]
                raise HttpError(400, {"job_id": None, f"invalid_{kind}s": invalid})
            if errors:
                raise error(400, "Incorrect input data.", errors=[errors])

    def relational(self, request: Request, kind: str, _: list[str]) -> Response | None:
        """methods/rdbms.py: POST upserts by key, PATCH goes by id, and nothing deletes."""
        if request.method not in ("POST", "PATCH"):
            return None
        source = existing(self.catalog.find("datasource", int(request.get("ds_id", "0"))))["id"]
        self.validate(kind, items := request.json(), request.method == "POST")

        def work() -> Any:
            mapping, errors, accepted = [], [], self.accepted(items)
            for item in items:
                key = item.get("key") or self.catalog.objects[kind][item["id"]]["key"]
                is_valid = item in accepted and key.startswith(f"{source}.")
                if is_valid and (found := self.catalog.upsert(kind, item | {"key": key})):
                    mapping.append({"id": found["id"], "key": key})
                else:
                    errors.append(f"{key} could not be saved")
            summary = f"Upserted {len(mapping)} {OTYPE_OF[kind]} objects."
            return [{"response": summary, "mapping": mapping, "errors": errors}]

        return self.start(work)

    def save(self, kind: str, item: Json) -> Json:
        if "id" not in item:
            return self.catalog.add(kind, item)
        self.catalog.objects[kind][item["id"]].update(item)
        return self.catalog.objects[kind][item["id"]]

    def documents(self, request: Request, kind: str, _: list[str]) -> Response | None:
        """methods/document.py, document_hub_folder.py, glossary_term.py and business_policy.py."""
        stored, items, is_policy = "document" if kind == "term" else kind, request.json(), kind == "business_policies"
        if request.method == "DELETE":
            for number in (ids := items["id" if stored == "document" else "ids"]):
                self.catalog.remove(stored, number)
            deleted = {f"deleted_{kind}_count": len(ids), f"deleted_{kind}_ids": ids}
            return Response(b"", 204) if is_policy else Response(deleted)
        if request.method not in ("POST", "PUT"):
            return None
        self.validate(kind, items, request.method == "POST")

        def work() -> Any:
            saved = [self.save(stored, it) for it in self.accepted(items)]
            if is_policy:  # The result has no ids.
                return [f"[Succeeded: {len(saved)}, Failed: {len(items) - len(saved)}, Total: {len(items)}]"]
            name = f"{'created' if request.method == 'POST' else 'updated'}_{'folder' if kind == 'folder' else 'term'}"
            return {f"{name}_count": len(saved), f"{name}s": [{"id": it["id"], "title": it["title"]} for it in saved]}

        return self.start(work, "task" if is_policy else "job_id")

    def single(self, request: Request, kind: str, rest: list[str]) -> Response | None:
        """methods/datasource.py and trust_check.py. The author of a flag is the token's user."""
        item = request.json()
        if request.method == "POST":
            self.validate(kind, [item], True)
            if kind == "flag":
                existing(self.catalog.subject(item["subject"]["otype"], item["subject"]["id"]))
                item["user"] = {"id": 1, "display_name": "ann"}
            return Response(self.catalog.add(kind, item), 201)
        found = existing(self.catalog.find(kind, int(rest[0])))
        if request.method == "DELETE":
            self.catalog.remove(kind, found["id"])
            return Response(b"", 204)
        return Response(self.save(kind, item | {"id": found["id"]})) if request.method in ("GET", "PUT") else None

    def fields(self, request: Request, kind: str, _: list[str]) -> Response | None:
        """test_custom_field.py: the result is JSON inside strings."""
        if request.method != "POST":
            return None
        self.validate(kind, request.json(), True)
        ids = (self.catalog.add(kind, it)["id"] for it in request.json())
        return self.start(lambda: [json.dumps({"msg": "Finished", "data": {"field_ids": list(ids)}})])

    def field_values(self, request: Request, _: str, rest: list[str]) -> Response | None:
        """example_errors/custom_field/, and the second job of core/async_handler.py. Assumed: a value may be empty."""
        if (request.method, rest) != ("PUT", ["async"]):
            return None
        for item in (items := request.json()):
            named = [item, *(it for it in item["value"] if isinstance(it, dict))]
            missing = [it for it in named if not self.catalog.subject(it["otype"], it["oid"])]
            errors = [f"Object not found: {it['otype']}:{it['oid']}." for it in missing]
            is_relational = item["otype"] in ("data", "schema", "table", "attribute")
            if not self.catalog.find("custom_field", item["field_id"]) or (
                is_relational and item["field_id"] in BUILT_IN
            ):
                errors.append(f"No support for updating field {item['field_id']} for `{item['otype']}`.")
            if errors:
                raise error(400, "Invalid Payload", errors=[{"non_field_errors": errors}])

        def second() -> Any:
            for it in self.accepted(items):
                if it["field_id"] in BUILT_IN:
                    existing(self.catalog.subject(it["otype"], it["oid"]))[BUILT_IN[it["field_id"]]] = it["value"]
                else:
                    self.catalog.values[it["otype"], it["oid"]][it["field_id"]] = it["value"]
            if self.take("second_job_fails"):
                raise ValueError("The second store is not available")
            return ["Finished bulk upsert"]

        def first() -> Any:
            self.start(second)
            return [f"Started a further job (can be tracked using jobs API): {len(self.jobs)}"]

        return self.start(first)

    def domains(self, request: Request, kind: str, rest: list[str]) -> Response | None:
        """methods/domain.py: PATCH only moves, and nothing removes a membership rule."""
        catalog, body = self.catalog, request.json()
        match request.method, rest:
            case "POST", []:
                self.validate(kind, body, True)
                return Response([catalog.add(kind, it) for it in body], 201)
            case "PATCH", [number]:
                self.validate(kind, [item := {"id": int(number), "parent_id": body["parent_id"]}], False)
                return Response(self.save(kind, item))
            case "DELETE", []:
                for number in body["id"]:
                    catalog.remove(kind, number)
                return Response({"status": "successful", "msg": "", "deleted_domain_ids": body["id"]})
            case "POST", ["membership"]:
                existing(catalog.find(kind, body["id"]))
                for oid in body["oid"]:
                    existing(catalog.subject(body["otype"], oid))
                    rule = {"domain_id": body["id"], "otype": body["otype"], "oid": oid}
                    catalog.rules = [it for it in catalog.rules if it | rule != it]
                    catalog.rules.append(rule | {name: body.get(name, False) for name in ("exclude", "recursive")})
                return Response(body, 201)
            case "POST", ["membership", "view_rules"]:
                rules = (it for it in catalog.rules if it["domain_id"] in body["domain_id"])
                return self.page(request, (it for it in rules if it["exclude"] == body["exclude"]))
        return None

    def dataflows(self, request: Request, kind: str, _: list[str]) -> Response | None:
        """methods/dataflow.py. POST replaces the object with that external_id; assumed: with its paths."""
        catalog, body = self.catalog, request.json()
        if request.method != "DELETE":
            is_new = request.method == "POST"
            self.validate(kind, body.get("dataflow_objects", []) if is_new else body, is_new)

        def work() -> None:
            if request.method == "DELETE":
                for number in body:
                    catalog.remove(kind, number)
            elif request.method == "PATCH":
                for item in body:
                    self.save(kind, item)
            else:
                for item in body.get("dataflow_objects", []):
                    known = [it for it in catalog.live(kind) if it["external_id"] == item["external_id"]]
                    number = (known[0] if known else catalog.add(kind, item))["id"]
                    catalog.objects[kind][number] = item | {"id": number}
                    catalog.remove_paths(item)
                catalog.paths += [it for it in body.get("paths", []) if it not in catalog.paths]

        return self.start(work)

    def tags(self, request: Request, kind: str, rest: list[str]) -> Response | None:
        """methods/tag.py: attaching a tag creates it, and nothing deletes it."""
        catalog, body = self.catalog, request.json()
        match request.method, rest:
            case "GET", [name, "subject"]:
                existing(next((it for it in catalog.live(kind) if it["name"] == name), None))
                return self.page(request, ({"subject": {"otype": it[0], "id": it[1]}} for it in catalog.tagged[name]))
            case "POST", [name, "subject"]:
                existing(catalog.subject(body["otype"], body["oid"]))
                return Response(catalog.tag(name, body["otype"], body["oid"]), 201)
            case "DELETE", [name, "subject", otype, oid]:
                catalog.tagged[name] = [it for it in catalog.tagged[name] if it != (otype, int(oid))]
                return Response(b"", 204)
            case "PATCH", [number]:
                found = existing(catalog.find(kind, int(number)))
                catalog.tagged[body.get("name", found["name"])] = catalog.tagged.pop(found["name"], [])
                return Response(self.save(kind, found | body))
        return None


if __name__ == "__main__":
    serve(Alation())
