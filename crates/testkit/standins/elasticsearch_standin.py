"""A stand-in for Elasticsearch 8, written from its API documentation: indices, aliases, bulk, and points in time.

It indexes nothing: the only queries are match_all, ids and exists on _routing. Writes are searchable after a refresh.

Options: failed_shards and lossy_pages (searches that get that fault), rejected_items, bulks_left.
"""

import json
import zlib
from copy import deepcopy
from dataclasses import dataclass, field
from fnmatch import fnmatch

from standin import HttpError, Json, Request, Response, Service, serve

Documents = dict[tuple[int, str], Json]

RESULT_WINDOW = 10_000
SHARED = {
    "_ingest": "",
    "_component_template": "component_template",
    "_index_template": "index_template",
    "_template": "",
}


def failure(status: int, kind: str, reason: str) -> HttpError:
    cause = {"type": kind, "reason": reason}
    return HttpError(status, {"error": {"root_cause": [cause], **cause}, "status": status})


@dataclass
class Index:
    mappings: Json
    settings: Json
    aliases: Json
    # By shard and id.
    written: Documents = field(default_factory=dict)
    visible: Documents = field(default_factory=dict)

    def configure(self, settings: Json) -> None:
        for name, value in settings.items():
            self.settings[f"index.{name.removeprefix('index.')}"] = str(value).lower()
        self.settings = {name: value for name, value in self.settings.items() if value != "none"}

    def shards(self) -> int:
        return int(self.settings["index.number_of_shards"])


class Cluster(Service):
    def __init__(self) -> None:
        super().__init__()
        self.indices: dict[str, Index] = {}
        self.points: dict[str, tuple[int, Documents]] = {}
        self.shared: dict[str, Json] = {kind: {} for kind in SHARED}

    def is_authorized(self, request: Request) -> bool:
        return request.headers.get("Authorization") == "ApiKey a2V5" or super().is_authorized(request)

    def resolve(self, pattern: str) -> dict[str, Index]:
        found = {}
        for part in pattern.split(","):
            visible = {
                name: it
                for name, it in self.indices.items()
                if "*" not in part or it.settings.get("index.hidden") != "true"
            }
            matching = {name: it for name, it in visible.items() if any(fnmatch(n, part) for n in [name, *it.aliases])}
            if not matching and "*" not in part:
                raise failure(404, "index_not_found_exception", f"no such index [{part}]")
            found.update(matching)
        return found

    def one(self, name: str) -> Index:
        return next(iter(self.resolve(name).values()))

    def create(self, name: str, body: Json) -> None:
        if name in self.indices or any(name in it.aliases for it in self.indices.values()):
            raise failure(400, "resource_already_exists_exception", f"index [{name}] already exists")
        if "index.uuid" in body.get("settings", {}):
            raise failure(400, "illegal_argument_exception", "unknown setting [index.uuid]")
        self.indices[name] = Index(body.get("mappings", {}), {}, body.get("aliases", {}))
        self.indices[name].configure({"number_of_shards": 1, "uuid": name, **body.get("settings", {})})

    def update_aliases(self, actions: list[Json]) -> None:
        for verb, given in (item for action in actions for item in action.items()):
            index, alias = given.pop("index"), given.pop("alias", "")
            if verb == "add":
                self.indices[index].aliases[alias] = given
            elif verb == "remove":
                del self.indices[index].aliases[alias]
            else:
                del self.indices[index]

    def bulk(self, name: str, body: bytes) -> Json:
        if self.options.get("bulks_left") is not None and not self.take("bulks_left"):
            raise failure(500, "exception", "the node is shutting down")
        index, lines, items = self.one(name), map(json.loads, body.splitlines()), []
        for verb, address in (item for line in lines for item in line.items()):
            hit = {"_id": address["_id"], "_source": None if verb == "delete" else next(lines)}
            hit |= {"_routing": address["routing"]} if "routing" in address else {}
            key = (zlib.crc32(hit.get("_routing", hit["_id"]).encode()) % index.shards(), hit["_id"])
            result: Json = {"_id": hit["_id"], "status": 200}
            if self.take("rejected_items"):
                result |= {"status": 429, "error": {"type": "es_rejected_execution_exception", "reason": "queue full"}}
            elif verb == "create" and key in index.written:
                result |= {"status": 409, "error": {"type": "version_conflict_engine_exception", "reason": "exists"}}
            elif verb == "delete":
                index.written.pop(key, None)
            else:
                index.written[key] = hit
                self.counters["indexed"] += 1
            items.append({verb: result})
        return {"errors": any("error" in result for item in items for result in item.values()), "items": items}

    def search(self, shards: int, documents: Documents, body: Json) -> Json:
        query, size, part = body.get("query", {}), body.get("size", 10), body.get("slice", {"id": 0, "max": 1})
        if size > RESULT_WINDOW or ("slice" in body and part["max"] < 2):
            raise failure(400, "illegal_argument_exception", "the result window is too large, or max is less than 2")
        if body.get("sort", []) not in ([], [{"_shard_doc": "asc"}]):
            raise failure(400, "illegal_argument_exception", "this stand-in sorts only by _shard_doc")
        hits = [
            {**hit, "sort": [at]}
            for at, (key, hit) in enumerate(documents.items())
            if key[0] % part["max"] == part["id"]
        ]
        hits = [hit for hit in hits if "ids" not in query or hit["_id"] in query["ids"]["values"]]
        hits = [hit for hit in hits if "exists" not in query or "_routing" in hit]
        page = [hit for hit in hits if hit["sort"] > body.get("search_after", [-1])][:size]
        status: Json = {"total": shards, "successful": shards, "skipped": 0, "failed": 0}
        if page and self.take("failed_shards"):
            page, status = (
                [],
                {**status, "successful": shards - 1, "failed": 1, "failures": [{"reason": {"reason": "node left"}}]},
            )
        elif page and self.take("lossy_pages"):
            page = page[1:]
        return {
            "timed_out": False,
            "_shards": status,
            "hits": {"total": {"value": len(hits), "relation": "eq"}, "hits": page},
        }

    def search_point(self, body: Json) -> Json:
        """Each search gives the point in time a new id."""
        name = body["pit"]["id"].split(".")[0]
        if name not in self.points:
            raise failure(404, "search_context_missing_exception", "No search context found")
        return {**self.search(*self.points[name], body), "pit_id": f"{name}.{self.counters['requests']}"}

    def handle(self, request: Request) -> Response:
        body = (
            self.cluster_api(request)
            if not request.path or request.path[0].startswith("_")
            else self.index_api(request)
        )
        self.counters["open_points"] = len(self.points)
        return Response(body, headers={"X-Elastic-Product": "Elasticsearch"})

    def cluster_api(self, request: Request) -> Json:
        match request.method, request.path:
            case _, []:
                return {"cluster_name": "standin", "version": {"number": "8.17.0"}, "tagline": "You Know, for Search"}
            case "POST", ["_search"]:
                return self.search_point(request.json())
            case "DELETE", ["_pit"]:
                return {
                    "succeeded": True,
                    "num_freed": int(bool(self.points.pop(request.json()["id"].split(".")[0], None))),
                }
            case "GET", ["_alias", pattern]:
                aliases = {
                    name: {a: d for a, d in it.aliases.items() if fnmatch(a, pattern)}
                    for name, it in self.indices.items()
                }
                return {name: {"aliases": found} for name, found in aliases.items() if found}
            case "GET", ["_cluster", "health", _]:
                return {"status": "green", "timed_out": False}
            case "GET", [kind, *_] if item := SHARED.get(kind):
                return {f"{item}s": [{"name": name, item: it} for name, it in self.shared[kind].items()]}
            case "GET", [kind, *_] if kind in SHARED:
                return self.shared[kind]
            case "PUT", [kind, *_, name] if kind in SHARED:
                self.shared[kind][name] = request.json()
            case "POST", ["_aliases"]:
                self.update_aliases(request.json()["actions"])
            case _:
                raise failure(400, "illegal_argument_exception", f"no handler found for {request.path}")
        return {"acknowledged": True}

    def index_api(self, request: Request) -> Json:
        name = request.path[0]
        match request.method, request.path[1:]:
            case "GET" | "HEAD", []:
                found = self.resolve(name).items()
                return {n: {"aliases": it.aliases, "mappings": it.mappings, "settings": it.settings} for n, it in found}
            case "POST" | "PUT", ["_bulk"]:
                return self.bulk(name, request.body)
            case "POST", ["_pit"]:
                point = str(self.counters["requests"])
                self.points[point] = (self.one(name).shards(), self.one(name).visible)
                return {"id": point}
            case _, ["_search" | "_count" as kind]:
                result = self.search(self.one(name).shards(), self.one(name).visible, {"size": 0, **request.json()})
                return result if kind == "_search" else {"count": result["hits"]["total"]["value"]}
            case "PUT", []:
                self.create(name, request.json())
            case "DELETE", []:
                self.one(name)
                del self.indices[name]
            case "POST", ["_refresh"]:
                self.one(name).visible = dict(self.one(name).written)
            case "PUT", ["_settings"]:
                self.one(name).configure(request.json())
            case "POST", ["_clone", target] if self.one(name).settings.get("index.blocks.write") == "true":
                self.indices[target] = deepcopy(self.one(name))
                self.indices[target].aliases = request.json().get("aliases", {})
                self.indices[target].configure(request.json()["settings"])
            case _:
                raise failure(400, "illegal_argument_exception", f"no handler found for {request.path}")
        return {"acknowledged": True}


if __name__ == "__main__":
    serve(Cluster())
