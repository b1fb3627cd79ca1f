"""The graph of the stand-in for Apache Atlas. Each behaviour names its origin in Atlas's tag release-2.5.0.

It starts without types and is more lenient than Atlas: it accepts any GUID, and keeps attributes that no type defines.
"""

import uuid
from collections.abc import Iterator
from typing import Any

from standin import HttpError, Json

LISTS = ["enumDefs", "structDefs", "classificationDefs", "entityDefs", "relationshipDefs", "businessMetadataDefs"]


def failure(status: int, code: str, message: str) -> HttpError:
    return HttpError(status, {"errorCode": f"ATLAS-{code}", "errorMessage": message})


def references(value: Any) -> list[Json]:
    return [it for it in (value if isinstance(value, list) else [value]) if isinstance(it, dict) and "guid" in it]


def is_active(edge: Json) -> bool:
    return bool(edge["relationshipStatus"] == "ACTIVE")


def generations(edge: Json) -> list[Json]:
    """An edge, after the earlier ones between the same entities."""
    return [*edge.get("earlier", []), edge]


class Graph:
    def __init__(self) -> None:
        super().__init__()
        self.types: dict[str, tuple[str, Json]] = {}
        self.entities: dict[str, Json] = {}
        # By entity, attribute and other entity: the newest edge, which both ends share.
        self.links: dict[str, dict[str, dict[str, Json]]] = {}
        # The vertex of each classification, by entity and name.
        self.tag_ids: dict[tuple[str, str], str] = {}
        self.is_importing = False
        self.deletes_processes = True
        self.deleted_now: list[str] = []

    def define(self, lists: Json, replace: bool = False) -> None:
        for kind in LISTS:
            for definition in lists.get(kind) or []:
                if replace or definition["name"] not in self.types:
                    self.types[definition["name"]] = (kind, {**definition, "guid": str(uuid.uuid4())})

    def definition(self, name: str) -> Json:
        return self.types.get(name, ("", {}))[1]

    def ancestry(self, name: str) -> list[str]:
        return [name, *(it for parent in self.definition(name).get("superTypes", []) for it in self.ancestry(parent))]

    def attribute_defs(self, type_name: str) -> dict[str, Json]:
        definitions = map(self.definition, self.ancestry(type_name))
        return {it["name"]: it for definition in definitions for it in definition.get("attributeDefs") or []}

    def type_ends(self, type_name: str) -> Iterator[tuple[Json, Json, Json]]:
        """The relationship types of an entity type, each with its own end and the other."""
        ancestry = self.ancestry(type_name)
        for kind, definition in self.types.values():
            for own, other in [("endDef1", "endDef2"), ("endDef2", "endDef1")] if kind == "relationshipDefs" else []:
                if definition[own]["type"] in ancestry:
                    yield definition, definition[own], definition[other]

    def ends(self, guid: str) -> Iterator[tuple[Json, Json, Json]]:
        return self.type_ends(self.entities[guid]["typeName"])

    def edges(self, guid: str, name: str) -> list[tuple[str, Json]]:
        """GraphHelper.getCollectionElementsUsingRelationship: deleted edges are included."""
        return [(other, it) for other, edge in self.links[guid].get(name, {}).items() for it in generations(edge)]

    def parts(self, guid: str) -> dict[str, list[str]]:
        """What an entity is or was composed of, by attribute."""
        ends = (own for it, own, _ in self.ends(guid) if it["relationshipCategory"] == "COMPOSITION")
        return {own["name"]: list(self.links[guid].get(own["name"], [])) for own in ends if own.get("isContainer")}

    def entity(self, guid: str) -> Json:
        if guid not in self.entities:
            raise failure(404, "404-00-005", f"Given instance guid {guid} is invalid/not found")
        return self.entities[guid]

    def find(self, guid: str) -> Json:
        """EntityGraphRetriever.mapVertexToRelatedObjectId: deleted relationships are listed, propagation is not."""
        entity = self.entity(guid)
        single = {own["name"]: own["cardinality"] == "SINGLE" for _, own, _ in self.ends(guid)}
        attributes, defined = dict(entity["attributes"]), self.attribute_defs(entity["typeName"])
        related: Json = {}
        for name in dict.fromkeys([*single, *self.links[guid]]):
            shown = [self.related(other, edge) for other, edge in self.edges(guid, name)]
            related[name] = max(shown, key=is_active, default=None) if single.get(name) else shown
            if name in defined:
                ids = [{"guid": it["guid"], "typeName": it["typeName"]} for it in shown if is_active(it)]
                attributes[name] = ids if defined[name]["typeName"].startswith("array") else next(iter(ids), None)
        propagated = [it for it in self.propagating(guid, set()) if it["entityGuid"] != guid]
        tags = [*entity["classifications"], *propagated]
        return {**entity, "attributes": attributes, "relationshipAttributes": related, "classifications": tags}

    def related(self, other: str, edge: Json) -> Json:
        struct = {"typeName": edge.get("relationshipType")}
        if edge.get("attributes"):
            struct["attributes"] = edge["attributes"]
        members = {name: value for name, value in edge.items() if name.startswith("relationship")}
        return {"relationshipAttributes": struct, **members, **self.header(other)}

    def header(self, guid: str) -> Json:
        entity = self.entities[guid]
        name = entity["attributes"].get("name")
        return {"guid": guid, "typeName": entity["typeName"], "entityStatus": entity["status"], "displayText": name}

    def tag_id(self, tag: Json) -> str | None:
        return self.tag_ids.get((tag["entityGuid"], tag["typeName"]))

    def propagating(self, guid: str, seen: set[str]) -> list[Json]:
        """The classifications that start at an entity or reach it."""
        if guid in seen or not self.tag_ids:
            return []
        seen.add(guid)
        tags = [it for it in self.entities[guid]["classifications"] if it.get("propagate")]
        for other, edge in (it for name in self.links[guid] for it in self.edges(guid, name)):
            if is_active(edge) and other in self.upstream(edge):
                tags += [it for it in self.propagating(other, seen) if self.tag_id(it) not in edge.get("blocked", [])]
        return tags

    @staticmethod
    def upstream(edge: Json) -> list[str]:
        ends: list[str] = edge.get("ends", [])
        return {"ONE_TO_TWO": ends[:1], "TWO_TO_ONE": ends[1:], "BOTH": ends}.get(edge.get("propagateTags", ""), [])

    def classify(self, guid: str, tags: list[Json]) -> None:
        """EntityGraphMapper.addClassifications: a new vertex, which in an import does not propagate by default."""
        for tag in tags:
            defaults = {"propagate": not self.is_importing, "removePropagationsOnEntityDelete": False}
            self.entities[guid]["classifications"].append(dict(sorted({**defaults, **tag, "entityGuid": guid}.items())))
            self.tag_ids[guid, tag["typeName"]] = str(uuid.uuid4())

    def validate(self, given: Json) -> None:
        """AtlasEntityType.validateRelationshipAttributes: a part names its container, also in an update."""
        for name in [given["typeName"], *(tag["typeName"] for tag in given.get("classifications") or [])]:
            if name not in self.types:
                raise failure(400, "400-00-014", f"Type {name} with name {name} does not exist")
        if not self.is_importing and given["guid"] not in self.entities:
            return  # Tests may create a part before its container.
        defined = self.attribute_defs(given["typeName"])
        for definition, own, _ in self.type_ends(given["typeName"]):
            is_part = definition["relationshipCategory"] == "COMPOSITION" and not own.get("isContainer")
            is_optional = defined.get(own["name"], {}).get("isOptional", not is_part)
            values = [(given.get(member) or {}).get(own["name"]) for member in ("attributes", "relationshipAttributes")]
            if not is_optional and values == [None, None]:
                raise failure(404, "404-00-007", f"{own['name']}: mandatory attribute value missing")

    def put(self, given: Json) -> None:
        """Stores an entity without its references.

        EntityGraphMapper.mapAttributesAndClassifications: an update keeps absent attributes and custom attributes. Only
        an import replaces classifications and business attributes, and sets labels (updateSystemAttributes).
        """
        self.validate(given)
        guid = given["guid"]
        if self.is_importing and given.get("status") != "DELETED":
            self.take_over_namesake(given)
        is_full = self.is_importing or guid not in self.entities
        defaults = {"status": "ACTIVE", "version": 0, "updateTime": 1, "createTime": 1, "labels": [], "attributes": {}}
        entity = self.entities.setdefault(guid, {**defaults, "typeName": given["typeName"]})
        self.links.setdefault(guid, {})
        ends = {own["name"] for _, own, _ in self.ends(guid)}
        attributes = (given.get("attributes") or {}).items()
        entity["attributes"] |= {name: it for name, it in attributes if name not in ends and not references(it)}
        members = set(given) - {"attributes", "relationshipAttributes", "status"} if is_full else {"customAttributes"}
        if is_full:
            entity.pop("businessAttributes", None)
        entity.update({name: given[name] for name in members if given.get(name) is not None})
        if is_full:
            entity["classifications"] = []
            self.classify(guid, given.get("classifications") or [])
        if entity["status"] == "DELETED" and given.get("status", "ACTIVE") == "ACTIVE":
            self.revive(given)

    def named(self, type_name: str, name: str) -> str | None:
        active = (it for it in self.entities.values() if it["typeName"] == type_name and it["status"] == "ACTIVE")
        return next((it["guid"] for it in active if it["attributes"].get("qualifiedName") == name), None)

    def take_over_namesake(self, given: Json) -> None:
        """RegularImport.updateVertexGuid: the entity that has the unique name gets the imported GUID."""
        if not self.attribute_defs(given["typeName"]).get("qualifiedName", {}).get("isUnique"):
            return
        new, old = given["guid"], self.named(given["typeName"], given.get("attributes", {}).get("qualifiedName", ""))
        if old is None or old == new:
            return
        assert new not in self.entities, "Atlas would now have two entities with one GUID"
        self.entities[new], self.links[new] = self.entities.pop(old), self.links.pop(old)
        for edges in (edges for by_name in self.links.values() for edges in by_name.values() if old in edges):
            edges[new] = edges.pop(old)
            for edge in generations(edges[new]):
                edge["ends"] = [new if end == old else end for end in edge.get("ends", [])]

    def revive(self, given: Json) -> None:
        """EntityGraphMapper.importActivateEntity: every edge to an entity that is listed anywhere becomes active."""
        guid = given["guid"]
        self.entities[guid]["status"] = "ACTIVE"
        values = (given.get("relationshipAttributes") or {}).values()
        listed = {it["guid"] for value in values for it in references(value)}
        for other, edge in (it for name in self.links[guid] for it in self.edges(guid, name)):
            if other in listed:
                edge["relationshipStatus"] = "ACTIVE"

    def link(self, given: Json) -> None:
        """EntityGraphMapper.mapArrayValue and updateRelationship: references are paired with edges by position.

        An edge with the same other end stays as it is, even a deleted one. No status of a reference is read, and one to
        an entity that does not exist is dropped (mapObjectIdValueUsingRelationship).
        """
        guid = given["guid"]
        single = {own["name"]: own["cardinality"] == "SINGLE" for _, own, _ in self.ends(guid)}
        # AtlasEntityStoreV2.compactAttributes
        values = dict(given.get("relationshipAttributes") or {})
        for name, value in (given.get("attributes") or {}).items():
            if values.get(name) is None and (references(value) or (value == [] and name in self.links[guid])):
                values[name] = value
        for name, value in values.items():
            current, used = self.edges(guid, name), set()
            if single.get(name):
                current = sorted(current, key=lambda it: not is_active(it[1]))[:1]
            for at, reference in enumerate(references(value)):
                if at < len(current) and current[at][0] == reference["guid"]:
                    used.add(id(current[at][1]))
                elif reference["guid"] in self.entities:
                    edge = self.active_edge(guid, name, reference["guid"]) or self.add_edge(guid, name, reference)
                    if at >= len(current):
                        edge["relationshipGuid"] = reference.get("relationshipGuid", edge["relationshipGuid"])
                    used.add(id(edge))
            # DeleteHandlerV1.deleteEdgeReference: an owned entity goes with its edge.
            for other, edge in (it for it in current if id(it[1]) not in used):
                edge["relationshipStatus"] = "DELETED"
                if other in self.parts(guid).get(name, []):
                    self.delete(other)

    def active_edge(self, guid: str, name: str, other: str) -> Json | None:
        newest = self.links[guid].get(name, {}).get(other)
        return next(filter(is_active, generations(newest)), None) if newest else None

    def add_edge(self, guid: str, name: str, reference: Json) -> Json:
        """AtlasRelationshipStoreV2.createRelationship: the propagation is the type's, and no cardinality is checked."""
        other, struct = reference["guid"], reference.get("relationshipAttributes") or {}
        own = self.links[guid].setdefault(name, {})
        edge: Json = {"relationshipGuid": str(uuid.uuid4()), "relationshipStatus": "ACTIVE"}
        edge |= {
            "attributes": struct.get("attributes") or {},
            "earlier": generations(own[other]) if other in own else [],
        }
        own[other] = edge
        self.entities[other]["updateTime"] += 1
        ancestry = self.ancestry(self.entities[other]["typeName"])
        fitting = [it for it in self.ends(guid) if it[1]["name"] == name and it[2]["type"] in ancestry]
        if fitting:
            named = reference.get("relationshipType", struct.get("typeName"))
            definition, end, far = min(fitting, key=lambda it: it[0]["name"] != named)
            edge["ends"] = [guid, other] if end is definition["endDef1"] else [other, guid]
            edge |= {"relationshipType": definition["name"], "propagateTags": definition.get("propagateTags", "NONE")}
            self.links[other].setdefault(far["name"], {})[guid] = edge
        return edge

    def write(self, value: Json) -> None:
        entities = [value["entity"], *(value.get("referredEntities") or {}).values()]
        for entity in entities:
            self.put(entity)
        for entity in entities:
            self.link(entity)
            if entity.get("status") == "DELETED":
                self.delete(entity["guid"])

    def delete(self, guid: str) -> None:
        """DeleteHandlerV1.addUpstreamProcessEntities: since 2.5, a process goes with its last active output."""
        if self.entities[guid]["status"] == "DELETED":
            return
        self.delete_with_parts(guid)
        parents = self.definition(self.entities[guid]["typeName"]).get("superTypes", [])
        if self.deletes_processes and "DataSet" in parents:
            for process in self.links[guid].get("outputFromProcesses", {}):
                if all(self.entities[it]["status"] == "DELETED" for it in self.links[process].get("outputs", {})):
                    self.delete_with_parts(process)

    def delete_with_parts(self, guid: str) -> None:
        """DeleteHandlerV1.deleteTypeVertex and deleteVertex: outgoing edges stay active unless they are attributes."""
        if self.entities[guid]["status"] == "DELETED":
            return
        self.entities[guid]["status"] = "DELETED"
        self.deleted_now.append(guid)
        for part in [other for name in self.parts(guid) for other, edge in self.edges(guid, name) if is_active(edge)]:
            self.delete_with_parts(part)
        defined = self.attribute_defs(self.entities[guid]["typeName"])
        for name in self.links[guid]:
            for other, edge in self.edges(guid, name):
                if name in defined or edge.get("ends") != [guid, other]:
                    edge["relationshipStatus"] = "DELETED"

    def purge(self, guid: str) -> None:
        """DeleteHandlerV1.getOwnedVertices: only deleted entities are purged, and their deleted parts with them."""
        if self.entities.get(guid, {}).get("status") != "DELETED":
            return
        parts = [part for parts in self.parts(guid).values() for part in parts]
        del self.entities[guid], self.links[guid]
        for links in (links for all_links in self.links.values() for links in all_links.values()):
            links.pop(guid, None)
        for part in parts:
            self.purge(part)

    def edge(self, relationship_guid: str) -> Json:
        newest = (edge for by_name in self.links.values() for edges in by_name.values() for edge in edges.values())
        for edge in (it for last in newest for it in generations(last)):
            if edge["relationshipGuid"] == relationship_guid:
                return edge
        raise failure(404, "404-00-00C", f"Given relationship guid {relationship_guid} is invalid/not found")

    def crossing(self, edge: Json) -> list[Json]:
        return [tag for end in self.upstream(edge) for tag in self.propagating(end, set())]

    def relationship(self, edge: Json) -> Json:
        """EntityGraphRetriever.readClassificationsFromEdge: a block names a vertex, and shows while that arrives."""
        tags, blocked = self.crossing(edge), edge.get("blocked", [])
        default = self.definition(edge.get("relationshipType", "")).get("propagateTags", "NONE")
        return {
            "guid": edge["relationshipGuid"],
            "typeName": edge.get("relationshipType"),
            "status": edge["relationshipStatus"],
            "attributes": edge.get("attributes", {}),
            "propagateTags": edge.get("propagateTags", default),
            "propagatedClassifications": [it for it in tags if self.tag_id(it) not in blocked],
            "blockedPropagatedClassifications": [it for it in tags if self.tag_id(it) in blocked],
            **{f"end{at}": self.header(guid) for at, guid in enumerate(edge.get("ends", []), 1)},
        }

    def create_relationship(self, given: Json) -> Json:
        name = self.types[given["typeName"]][1]["endDef1"]["name"]
        one, other = (self.entity(given[end]["guid"])["guid"] for end in ("end1", "end2"))
        if self.active_edge(one, name, other):
            raise failure(409, "409-00-004", f"relationship {given['typeName']} already exists")
        return self.relationship(self.add_edge(one, name, {"guid": other, "relationshipAttributes": given}))

    def update_relationship(self, given: Json) -> Json:
        """DeleteHandlerV1.updateTagPropagations: one update changes the direction or the blocks, never both."""
        edge, direction = self.edge(given["guid"]), given.get("propagateTags", "NONE")
        allowed = self.definition(given["typeName"]).get("propagateTags", "NONE")
        # AtlasRelationshipStoreV2.validateRelationship
        if direction not in {"NONE", allowed} and allowed != "BOTH":
            raise HttpError(400, {"errorMessage": f"{given['typeName']} does not permit {direction}"})
        if direction != self.relationship(edge)["propagateTags"]:
            edge["propagateTags"] = direction
        elif (blocked := given.get("blockedPropagatedClassifications")) is not None:
            edge["blocked"] = set(map(self.tag_id, blocked)) & set(map(self.tag_id, self.crossing(edge)))
        attributes = edge.get("attributes", {}) | (given.get("attributes") or {})
        edge["attributes"] = {name: value for name, value in attributes.items() if value is not None}
        return self.relationship(edge)
