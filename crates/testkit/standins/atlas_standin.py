"""A stand-in for Apache Atlas, written from the source of release 2.5: types, entities, export and import.

As in Atlas, an import handles one entity at a time and drops references to entities that do not exist yet. Both ends
of a relationship show it. Deleting marks an entity and its parts. A type without entities fails its export.

Options: busy (requests that meet another export), omit (GUIDs that exports lose), failing_type, stale_index.
"""

import email.parser
import io
import json
import uuid
import zipfile
from collections import Counter
from collections.abc import Iterator
from typing import Any

from standin import HttpError, Json, Request, Response, Service, serve

LISTS = ["enumDefs", "structDefs", "classificationDefs", "entityDefs", "relationshipDefs", "businessMetadataDefs"]


def failure(status: int, code: str, message: str) -> HttpError:
    return HttpError(status, {"errorCode": f"ATLAS-{code}", "errorMessage": message})


def references(value: Any) -> list[Json]:
    return [it for it in (value if isinstance(value, list) else [value]) if isinstance(it, dict) and "guid" in it]


class Atlas(Service):
    def __init__(self) -> None:
        super().__init__()
        self.types: dict[str, tuple[str, Json]] = {}
        self.entities: dict[str, Json] = {}
        # By entity, attribute and other entity: the relationship, which both ends share.
        self.links: dict[str, dict[str, dict[str, Json]]] = {}

    def ancestry(self, name: str) -> list[str]:
        parents = self.types.get(name, ("", {}))[1].get("superTypes", [])
        return [name, *(it for parent in parents for it in self.ancestry(parent))]

    def ends(self, guid: str) -> Iterator[tuple[Json, Json, Json]]:
        """The relationship types of an entity, each with its own end and the other."""
        ancestry = self.ancestry(self.entities[guid]["typeName"])
        for kind, definition in self.types.values():
            for own, other in [("endDef1", "endDef2"), ("endDef2", "endDef1")] if kind == "relationshipDefs" else []:
                if definition[own]["type"] in ancestry:
                    yield definition, definition[own], definition[other]

    def parts(self, guid: str) -> dict[str, list[str]]:
        """What an entity is composed of, by attribute."""
        ends = (own for it, own, _ in self.ends(guid) if it["relationshipCategory"] == "COMPOSITION")
        return {own["name"]: list(self.links[guid].get(own["name"], [])) for own in ends if own.get("isContainer")}

    def define(self, lists: Json, replace: bool = False) -> None:
        for kind in LISTS:
            for definition in lists.get(kind) or []:
                if replace or definition["name"] not in self.types:
                    self.types[definition["name"]] = (kind, {**definition, "guid": str(uuid.uuid4())})

    def typedefs(self) -> Json:
        return {kind: [it for of, it in self.types.values() if of == kind] for kind in LISTS}

    def find(self, guid: str) -> Json:
        if guid not in self.entities:
            raise failure(404, "404-00-005", f"Given instance guid {guid} is invalid/not found")
        related: Json = {own["name"]: None if own["cardinality"] == "SINGLE" else [] for _, own, _ in self.ends(guid)}
        for name, links in self.links[guid].items():
            shown = [{**link, **self.header(other)} for other, link in links.items()]
            is_single = name in related and related[name] is None
            related[name] = min(shown, key=lambda it: it["relationshipStatus"], default=None) if is_single else shown
        return {**self.entities[guid], "relationshipAttributes": related}

    def header(self, guid: str) -> Json:
        entity = self.entities[guid]
        name = entity["attributes"].get("name")
        return {"guid": guid, "typeName": entity["typeName"], "entityStatus": entity["status"], "displayText": name}

    def named(self, type_name: str, name: str) -> str | None:
        active = (it for it in self.entities.values() if it["typeName"] == type_name and it["status"] == "ACTIVE")
        return next((it["guid"] for it in active if it["attributes"].get("qualifiedName") == name), None)

    def put(self, given: Json) -> None:
        """Stores an entity without its references."""
        for name in [given["typeName"], *(tag["typeName"] for tag in given.get("classifications") or [])]:
            if name not in self.types:
                raise failure(400, "400-00-014", f"Type {name} with name {name} does not exist")
        guid, attributes = given["guid"], given.get("attributes", {})
        plain = {name: value for name, value in attributes.items() if not references(value)}
        tags = [{**tag, "entityGuid": guid} for tag in given.get("classifications") or []]
        labels = self.entities.get(guid, given).get("labels", [])
        defaults = {"status": "ACTIVE", "version": 0, "updateTime": 1, "createTime": 1}
        self.entities[guid] = {**defaults, **given, "attributes": plain, "classifications": tags, "labels": labels}
        self.links.setdefault(guid, {})

    def link(self, given: Json) -> None:
        guid = given["guid"]
        legacy = {name: value for name, value in given.get("attributes", {}).items() if references(value)}
        for name, value in {**legacy, **given.get("relationshipAttributes", {})}.items():
            active = (it for it in references(value) if it.get("relationshipStatus") != "DELETED")
            wanted = {it["guid"]: it for it in active if self.entities.get(it["guid"], {}).get("status") == "ACTIVE"}
            own = self.links[guid].setdefault(name, {})
            for other in [other for other in own if other not in wanted]:
                own[other]["relationshipStatus"] = "DELETED"
                if other in self.parts(guid).get(name, []):
                    self.delete(other)
            for other, reference in wanted.items():
                link = own.setdefault(other, {"relationshipGuid": reference.get("relationshipGuid", str(uuid.uuid4()))})
                link["relationshipStatus"] = "ACTIVE"
                self.entities[other]["updateTime"] += 1
                for _, end, far in self.ends(guid):
                    if end["name"] == name and far["type"] in self.ancestry(self.entities[other]["typeName"]):
                        self.links[other].setdefault(far["name"], {})[guid] = link

    def delete(self, guid: str) -> None:
        self.entities[guid]["status"] = "DELETED"
        for part in (part for parts in self.parts(guid).values() for part in parts):
            if self.entities[part]["status"] == "ACTIVE":
                self.delete(part)
        for link in (link for links in self.links[guid].values() for link in links.values()):
            link["relationshipStatus"] = "DELETED"

    def write(self, value: Json) -> None:
        entities = [value["entity"], *(value.get("referredEntities") or {}).values()]
        for entity in entities:
            self.put(entity)
        for entity in entities:
            self.link(entity)
            if entity.get("status") == "DELETED":
                self.delete(entity["guid"])

    def run_import(self, request: Request) -> Response:
        head = f"Content-Type: {request.headers['Content-Type']}\r\n\r\n".encode()
        message = email.parser.BytesParser().parsebytes(head + request.body)
        parts = {part.get_param("name", header="content-disposition"): part for part in message.walk()}
        content = parts["data"].get_payload(decode=True)
        assert isinstance(content, bytes)
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            order = json.loads(archive.read("atlas-export-order.json"))
            assert "request" in json.loads(archive.read("atlas-export-info.json"))
            self.define(json.loads(archive.read("atlas-typesdef.json")) if order else {})
            for guid in order:
                self.write(json.loads(archive.read(f"{guid}.json")))
                self.counters["imported"] += 1
        return Response({"operationStatus": "SUCCESS", "processedEntities": order})

    def run_export(self, request: Json) -> Response:
        content, order, statuses = io.BytesIO(), [], set()
        seen = set(self.options.get("omit", []))
        with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
            for name in (item["typeName"] for item in request["itemsToExport"]):
                queue = [guid for guid, it in self.entities.items() if it["typeName"] == name]
                statuses.add("SUCCESS" if queue and name != self.options.get("failing_type") else "FAIL")
                while queue:
                    if (guid := queue.pop()) in seen:
                        continue
                    parts = [
                        it
                        for parts in self.parts(guid).values()
                        for it in parts
                        if it not in self.options.get("omit", [])
                    ]
                    value = {"entity": self.find(guid), "referredEntities": {it: self.find(it) for it in parts}}
                    archive.writestr(f"{guid}.json", json.dumps(value))
                    order.append(guid)
                    seen.update([guid, *parts])
                    queue += [other for it in [guid, *parts] for links in self.links[it].values() for other in links]
            status = statuses.pop() if len(statuses) == 1 else "PARTIAL_SUCCESS"
            archive.writestr("atlas-export-order.json", json.dumps(order))
            archive.writestr("atlas-typesdef.json", json.dumps(self.typedefs()))
            archive.writestr("atlas-export-info.json", json.dumps({"request": request, "operationStatus": status}))
        # Atlas sends this encoding although the body is not compressed with gzip.
        return Response(content.getvalue(), headers={"Content-Type": "application/zip", "Content-Encoding": "gzip"})

    def metrics(self) -> Json:
        indexed = [] if self.options.get("stale_index") else self.entities.values()
        counts = {
            state: Counter(it["typeName"] for it in indexed if it["status"] == state) for state in ("ACTIVE", "DELETED")
        }
        return {"data": {"entity": {"entityActive": counts["ACTIVE"], "entityDeleted": counts["DELETED"]}}}

    def handle(self, request: Request) -> Response:
        match request.method, request.path[2:] if request.path[:2] == ["api", "atlas"] else []:
            case "GET", ["admin", "version"]:
                return Response({"Name": "apache-atlas", "Version": "2.5.0"})
            case "GET", ["admin", "metrics"]:
                return Response(self.metrics())
            case "POST", ["admin", "export" | "import"] if self.take("busy"):
                raise failure(409, "500-00-006", "Another import or export is in progress. Please try again")
            case "POST", ["admin", "export"]:
                return self.run_export(request.json())
            case "POST", ["admin", "import"]:
                return self.run_import(request)
            case "PUT", ["admin", "purge"]:
                for guid in (it for it in request.json() if self.entities[it]["status"] == "DELETED"):
                    del self.entities[guid], self.links[guid]
                    for links in (links for all_links in self.links.values() for links in all_links.values()):
                        links.pop(guid, None)
                return Response({})
            case "GET", ["v2", "types", "typedefs"]:
                return Response(self.typedefs())
            case "POST" | "PUT", ["v2", "types", "typedefs"]:
                self.define(request.json(), replace=request.method == "PUT")
                return Response(request.json())
            case "DELETE", ["v2", "types", "typedef", "name", name]:
                del self.types[name]
                return Response(b"", 204)
            case method, ["v2", "entity", *path]:
                return self.entity_api(request, method, path)
        return Response(b"<html>Not Found</html>", 404, {"Content-Type": "text/html"})

    def entity_api(self, request: Request, method: str, path: list[str]) -> Response:
        match method, path:
            case "POST", []:
                self.write(request.json())
                return Response({"mutatedEntities": {"UPDATE": [self.header(request.json()["entity"]["guid"])]}})
            case "GET", ["bulk"]:
                return Response({"entities": [self.find(guid) for guid in request.query["guid"]]})
            case "GET", ["guid", guid]:
                return Response({"entity": self.find(guid), "referredEntities": {}})
            case "GET", ["uniqueAttribute", "type", name] if found := self.named(
                name, request.get("attr:qualifiedName")
            ):
                return Response({"entity": self.find(found), "referredEntities": {}})
            case "DELETE", ["guid", guid]:
                self.delete(self.find(guid)["guid"])
                return Response({"mutatedEntities": {"DELETE": [self.header(guid)]}})
            case "POST", ["guid", guid, "labels"]:
                self.entities[guid]["labels"] = request.json()
                return Response(b"", 204)
        raise failure(404, "404-00-009", "Instance with these unique attributes does not exist")


if __name__ == "__main__":
    serve(Atlas())
