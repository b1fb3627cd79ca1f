"""A stand-in for Elasticsearch 8, written from its API documentation: indices, aliases, bulk, and points in time.

It indexes nothing: the only queries are match_all, ids, terms on a top-level field or its multi-fields, and exists on
_routing. Writes are searchable after a refresh.

Options: failed_shards and lossy_pages (searches that get that fault), rejected_items, bulks_left, version, forbidden
(patterns of path segments), unsearchable (documents that only the statistics count), busy (other clients search), and
created_before_clone (an index that another client creates just before a clone gets its name).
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

    def resolve(self, pattern: str, with_hidden: bool = False) -> dict[str, Index]:
        found = {}
        for part in pattern.split(","):
            visible = {
                name: it
                for name, it in self.indices.items()
                if with_hidden or "*" not in part or it.settings.get("index.hidden") != "true"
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
        for path, values in query.get("terms", {}).items():
            hits = [hit for hit in hits if hit["_source"].get(path.partition(".")[0]) in values]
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

    def without_vectors(self, request: Request, response: Json) -> Json:
        """elastic/elasticsearch #128735 adds exclude_vectors to 8.19 and 9.1; #131907 makes it the default in 9.2."""
        series, wanted = tuple(map(int, self.options["version"].split(".")[:2])), request.json().get("_source", {})
        if "exclude_vectors" in wanted and (series < (8, 19) or series == (9, 0)):
            raise failure(400, "parsing_exception", "unknown key [exclude_vectors]")
        if wanted.get("exclude_vectors", series >= (9, 2)):
            fields = (item for it in self.indices.values() for item in it.mappings.get("properties", {}).items())
            vectors = {name for name, it in fields if it.get("type") == "dense_vector"}
            for hit in response["hits"]["hits"]:
                hit["_source"] = {name: it for name, it in hit["_source"].items() if name not in vectors}
        return response

    def statistics(self, index: Index) -> Json:
        counters = {
            "docs": {"count": len(index.visible) + self.options.get("unsearchable", 0)},
            "search": {"query_total": self.counters["requests"] if self.options.get("busy") else 0},
        }
        return {"_all": {"primaries": counters, "total": counters}}

    def clone(self, name: str, target: str, body: Json) -> None:
        if self.options.get("created_before_clone") == target:
            self.create(target, {})
        self.create(target, {})
        self.indices[target] = deepcopy(self.one(name))
        self.indices[target].aliases = body.get("aliases", {})
        self.indices[target].configure(body["settings"])

    def handle(self, request: Request) -> Response:
        if any(fnmatch(part, pattern) for part in request.path for pattern in self.options.get("forbidden", [])):
            raise failure(403, "security_exception", "the action is unauthorized for user [backup]")
        body = (
            self.cluster_api(request)
            if not request.path or request.path[0].startswith("_")
            else self.index_api(request)
        )
        if "version" in self.options and request.path[-1:] == ["_search"]:
            body = self.without_vectors(request, body)
        self.counters["open_points"] = len(self.points)
        return Response(body, headers={"X-Elastic-Product": "Elasticsearch"})

    def cluster_api(self, request: Request) -> Json:
        match request.method, request.path:
            case _, []:
                version = {"number": self.options.get("version", "8.17.0")}
                return {"cluster_name": "standin", "version": version, "tagline": "You Know, for Search"}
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
            case "GET", ["_cluster", "state", "metadata", *_]:
                return {}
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
                found = self.resolve(name, request.get("expand_wildcards") == "all").items()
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
            case "GET", ["_stats", _]:
                return self.statistics(self.one(name))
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
                self.clone(name, target, request.json())
            case _:
                raise failure(400, "illegal_argument_exception", f"no handler found for {request.path}")
        return {"acknowledged": True}


if __name__ == "__main__":
    serve(Cluster())
