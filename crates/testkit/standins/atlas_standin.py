"""A stand-in for the REST API of Apache Atlas, written from its tag release-2.5.0. atlas_graph.py holds the data.

An import handles one entity at a time (RegularImport). A type without entities fails its export (ExportService).

Options: busy (requests that meet another export), omit (GUIDs that exports lose), failing_type, stale_index,
cut_exports (exports whose connection is lost), crash_on (a GUID whose import fails without an error code), version,
active (the URL of the active server, which makes this one passive), passive_after (requests until that applies),
hide_relationships, kerberos (the accepted token). The action `entities` writes entities.
"""

import email.parser
import io
import json
import uuid
import zipfile
from collections import Counter

from atlas_graph import LISTS, Graph, failure, is_active, references
from standin import Json, Request, Response, Service, serve

__all__ = ["LISTS", "Atlas", "failure", "references"]

# AllExceptionMapper
UNEXPECTED = Response(b"There was an error processing your request.", 500, {"Content-Type": "text/plain"})
NO_CONTENT = Response(b"", 204)


class Atlas(Graph, Service):
    def __init__(self) -> None:
        super().__init__()
        self.sessions: set[str] = set()

    def act(self, actions: Json) -> None:
        self.is_importing = False
        self.deletes_processes = self.options.get("version", "2.5.0") >= "2.5"
        for entity in actions.get("entities", []):
            self.write({"entity": entity})

    def is_authorized(self, request: Request) -> bool:
        """AtlasSecurityConfig: the status needs no login, and each login opens a session."""
        if request.path[2:] == ["admin", "status"] or request.headers.get("Cookie") in self.sessions:
            return True
        if token := self.options.get("kerberos"):
            return request.headers.get("Authorization") == f"Negotiate {token}"
        return super().is_authorized(request)

    def respond(self, request: Request) -> Response | None:
        if request.path[2:] == ["admin", "export"] and self.take("cut_exports"):
            return None
        response = super().respond(request)
        if response and response.status == 401 and self.options.get("kerberos"):
            return Response(b"", 401, {"WWW-Authenticate": "Negotiate"})
        if response and request.headers.get("Authorization", "").startswith("Negotiate"):
            self.sessions.add(cookie := f"ATLASSESSIONID={uuid.uuid4()}")
            return Response(response.body, response.status, {"Set-Cookie": f"{cookie}; Path=/; HttpOnly"})
        return response

    def typedefs(self) -> Json:
        return {kind: [it for of, it in self.types.values() if of == kind] for kind in LISTS}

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
                if guid == self.options.get("crash_on"):
                    return UNEXPECTED
                self.write(json.loads(archive.read(f"{guid}.json")))
                self.counters["imported"] += 1
        return Response({"operationStatus": "SUCCESS", "processedEntities": order})

    def run_export(self, request: Json) -> Response:
        self.counters["exports"] += 1
        # AdminResource.export
        self.counters["locking_exports"] += not {"skipLineage", "replicatedTo"} & set(request.get("options", {}))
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
        self.is_importing, self.deleted_now = request.path[2:] == ["admin", "import"], []
        is_passive = self.options.get("active") and not self.take("passive_after")
        match request.method, request.path[2:] if request.path[:2] == ["api", "atlas"] else []:
            case "GET", ["admin", "version"]:
                return Response({"Name": "apache-atlas", "Version": self.options.get("version", "2.5.0")})
            case "GET", ["admin", "status"]:
                return Response({"Status": "PASSIVE" if is_passive else "ACTIVE"})
            case method, _ if is_passive:
                # ActiveServerFilter.handleRedirect
                location = "/".join([self.options["active"], *request.path])
                return Response(b"", 302 if method == "GET" else 307, {"Location": location})
            case "GET", ["admin", "metrics"]:
                return Response(self.metrics())
            case "POST", ["admin", "export" | "import"] if self.take("busy"):
                # AdminResource.importData: since 2.2 it releases a lock that it did not get, which throws.
                if self.is_importing and self.options.get("version", "2.5.0") >= "2.2":
                    return UNEXPECTED
                raise failure(409, "500-00-006", "Another import or export is in progress. Please try again")
            case "POST", ["admin", "export"]:
                return self.run_export(request.json())
            case "POST", ["admin", "import"]:
                return self.run_import(request)
            case "PUT", ["admin", "purge"]:
                for guid in request.json():
                    self.purge(guid)
                return Response({})
            case "GET", ["v2", "types", "typedefs"]:
                return Response(self.typedefs())
            case "POST" | "PUT", ["v2", "types", "typedefs"]:
                self.define(request.json(), replace=request.method == "PUT")
                return Response(request.json())
            case "DELETE", ["v2", "types", "typedef", "name", name]:
                del self.types[name]
                return NO_CONTENT
            case method, ["v2", "relationship", *path] if not self.options.get("hide_relationships"):
                return self.relationship_api(request, method, path)
            case method, ["v2", "entity", "guid", guid, *path] if path:
                return self.curate(request, method, self.entity(guid), path)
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
                return Response({"mutatedEntities": {"DELETE": [self.header(it) for it in self.deleted_now]}})
        raise failure(404, "404-00-009", "Instance with these unique attributes does not exist")

    def curate(self, request: Request, method: str, entity: Json, path: list[str]) -> Response:
        """EntityREST: labels, business metadata and classifications."""
        match method, path:
            case "POST", ["labels"]:
                entity["labels"] = request.json()
            case "POST", ["businessmetadata"] if request.json():
                kept = {} if request.get("isOverwrite") == "true" else entity.get("businessAttributes", {})
                entity["businessAttributes"] = {name: it for name, it in (kept | request.json()).items() if it}
            case "POST", ["classifications"]:
                self.classify(entity["guid"], request.json())
            case "PUT", ["classifications"]:
                # EntityGraphMapper.updateClassifications: the vertex stays, and so do absent attributes.
                for given in request.json():
                    tag = next(it for it in entity["classifications"] if it["typeName"] == given["typeName"])
                    tag.update(given, attributes=tag.get("attributes", {}) | given.get("attributes", {}))
            case "DELETE", ["classification", name]:
                entity["classifications"] = [it for it in entity["classifications"] if it["typeName"] != name]
            case _:
                raise failure(400, "400-00-01A", "invalid parameters")
        return NO_CONTENT

    def relationship_api(self, request: Request, method: str, path: list[str]) -> Response:
        """RelationshipREST."""
        match method, path:
            case "POST", []:
                return Response(self.create_relationship(request.json()))
            case "PUT", []:
                return Response(self.update_relationship(request.json()))
            case "GET", ["guid", guid]:
                return Response({"relationship": self.relationship(self.edge(guid))})
            case "DELETE", ["guid", guid] if is_active(self.edge(guid)):
                self.edge(guid)["relationshipStatus"] = "DELETED"
                return NO_CONTENT
        raise failure(404, "404-00-00F", "the relationship is already deleted")


if __name__ == "__main__":
    serve(Atlas())
