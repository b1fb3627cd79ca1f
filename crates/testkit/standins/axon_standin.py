"""A stand-in for the login and the Unison search of Informatica Axon. It has no write API, because none is known.

Neither a server nor the vendor's API guide was available. Its sources are public client programs:

[1] consag/axon2relational, AxonCall.java: the login, the bearer header, and `fields` with a custom field in the
    response to a search that names none.
[2] A Python exporter (facetOptionsNoRel.py, facetOptionsWithRel.py, getFacetsNoRel.py, getFacetsWithRel.py): the
    request, `mainObject`, the names of facets and fields, the login's cookies, and the paging of related objects.

What they leave open is an option, so that tests can cover each possibility:

  unknown_fields   "reject" (400), "null" or "omit"
  lists_fields     whether responses have `fields`, and a search may leave them out
  all_links        whether an object lists all its relationships, or those to the page of related objects
  page_cap         the most items in a response; page_max rejects larger limits instead
  token_uses       the searches after which a token expires

Faults: `statuses` by facet, `hidden` ids by facet (counted, but not returned), and `churn` (glossary terms that are
deleted and inserted before each page of them). Actions: `seed`, `edit` and `remove`.
"""

import random
import time
from typing import Any

from standin import HttpError, Json, Request, Response, Service, serve

COMMON = "id name axonStatus createdDate lastUpdatedDate"
FIELDS = {
    "ATTRIBUTE": "id name definition refNumber dataSetId dataSetName createdDate lastUpdatedDate",
    "BUSINESS_AREA": "id name description parentId parentName axonStatus",
    "DATAQUALITY": "id name refNumber description axonStatus",
    "DATASET": f"{COMMON} definition refNumber systemId systemName",
    "FIELD": "id name objectId",
    "GLOSSARY": f"{COMMON} refNumber description parentId parentName lastUpdateUser ShortDescription",
    "PEOPLE": "id fullName email lanID axonStatus",
    "ROLE": "id roleId roleName peopleId",
    "SYSTEM": f"{COMMON} description",
    "SYSTEM_INTERFACE": f"{COMMON} refNumber sourceId targetId",
}


def failure(status: int, message: str) -> HttpError:
    return HttpError(status, {"code": status, "message": message})


class Axon(Service):
    def __init__(self) -> None:
        super().__init__()
        self.objects: dict[str, dict[int, Json]] = {facet: {} for facet in FIELDS}
        # By facet, id and related facet.
        self.links: dict[tuple[str, int, str], list[Json]] = {}
        self.last_ids = dict.fromkeys(FIELDS, 0)
        self.searches_left = 0
        self.random = random.Random(1)

    def add(self, facet: str, **values: Any) -> int:
        number = self.last_ids[facet] = self.last_ids[facet] + 1
        dates = dict.fromkeys(["createdDate", "lastUpdatedDate"], "2024-01-15 12:00:00")
        self.objects[facet][number] = {"id": number, "axonStatus": "Active", **dates, **values}
        return number

    def link(self, facet: str, number: int, related: str, other: int) -> None:
        forward, back = {"id": str(other)}, {"id": str(number)}
        if facet == related:
            forward |= {"relTypeId": "3"}
            back |= {"relTypeId": "3", "relDirection": "INBOUND"}
        self.links.setdefault((facet, number, related), []).append(forward)
        self.links.setdefault((related, other, facet), []).append(back)

    def seed(self, terms: int) -> None:
        ann = self.add("PEOPLE", fullName="Ann Lee", email="ann@example.com", lanID="alee")
        system = self.add("SYSTEM", name="Billing", description="Issues invoices")
        data_set = self.add("DATASET", name="Invoices", refNumber="DS-1", systemId=system, systemName="Billing")
        self.link("SYSTEM", system, "DATASET", data_set)
        for n in range(1, terms + 1):
            texts = {"description": f"Meaning {n}", "ShortDescription": f"Short {n}"}
            parent = {"parentId": terms, "parentName": f"Term {terms}"} if n < terms else {}
            term = self.add("GLOSSARY", name=f"Term {n}", refNumber=f"GL-{n}", **texts, **parent)
            attribute = self.add("ATTRIBUTE", name=f"column_{n}", refNumber=f"AT-{n}", dataSetId=data_set)
            self.link("DATASET", data_set, "ATTRIBUTE", attribute)
            self.link("ATTRIBUTE", attribute, "GLOSSARY", term)
            self.link("GLOSSARY", term, "ROLE", self.add("ROLE", roleId=1, roleName="Steward", peopleId=ann))
        self.link("GLOSSARY", 1, "GLOSSARY", 2)

    def act(self, actions: Json) -> None:
        if "seed" in actions:
            self.seed(actions["seed"])
        for facet, first, last, values in actions.get("edit", []):
            now = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(self.clock()))
            for number in range(first, last + 1):
                self.objects[facet][number] |= {"lastUpdatedDate": now, **values}
        for facet, first, last in actions.get("remove", []):
            for number in range(first, last + 1):
                del self.objects[facet][number]

    def is_authorized(self, request: Request) -> bool:
        if request.path == ["api", "login_check"]:
            return bool(request.json() == {"username": "backup", "password": "secret"})
        login = self.counters["logins"]
        sent = (request.headers.get("Authorization"), request.headers.get("Cookie"))
        return self.searches_left > 0 and sent == (f"Bearer token-{login}", f"session={login}")

    def handle(self, request: Request) -> Response:
        if (request.method, request.path) == ("POST", ["api", "login_check"]):
            login = self.counters["logins"] = self.counters["logins"] + 1
            self.searches_left = self.options.get("token_uses", 10**9)
            return Response({"token": f"token-{login}"}, headers={"Set-Cookie": f"session={login}; path=/; httponly"})
        if (request.method, request.path) == ("POST", ["unison", "v1", "facet", "_search"]):
            self.searches_left -= 1
            return Response(self.search(request.json()))
        self.counters["unknown_requests"] += 1
        raise failure(404, "No such route")

    def search(self, body: Json) -> Json:
        facet, scopes = body["mainFacet"], body["searchScopes"]
        main = scopes["mainFacet"]
        if facet in ("FIELD", "ROLE") or main["facetId"] != facet:
            raise failure(400, f"{facet} is not a main facet")
        if facet == "GLOSSARY" and main["properties"]["offset"] != "0":
            for number in self.random.sample(sorted(self.objects[facet]), self.options.get("churn", 0)):
                del self.objects[facet][number]
                self.add(facet, name="New term")
        is_sorted = main.get("orderList") == [{"field": "id", "type": "ASC"}]
        page = self.page(main, sorted(self.objects.get(facet, {}), reverse=not is_sorted))
        related = [self.related(facet, page.get("items", []), scope) for scope in scopes.get("relationships", [])]
        return {"mainObject": page, "relatedObjects": related}

    def related(self, facet: str, items: list[Json], scope: Json) -> Json:
        """[2] pages the related objects anew for each page of the main facet, and joins them by id."""
        other = scope["facetId"]
        links = [self.links.get((facet, int(item["id"]), other), []) for item in items]
        ends = {int(link["id"]) for own in links for link in own} & self.objects.get(other, {}).keys()
        page = self.page(scope, sorted(ends))
        shown = ends if self.options.get("all_links") else {int(item["id"]) for item in page.get("items", [])}
        for item, own in zip(items, links, strict=True):
            if listed := [link for link in own if int(link["id"]) in shown]:
                item.setdefault("relationships", []).append({"relationships": listed})
        return page

    def page(self, scope: Json, ids: list[int]) -> Json:
        facet, offset, limit = scope["facetId"], int(scope["properties"]["offset"]), int(scope["properties"]["limit"])
        if status := self.options.get("statuses", {}).get(facet, 0 if facet in FIELDS else 400):
            raise failure(status, f"{facet} is not available")
        if limit > self.options.get("page_max", limit):
            raise failure(400, "The limit is too large")
        fields, hidden = self.fields(scope), self.options.get("hidden", {}).get(facet, [])
        page: Json = {"facetId": facet, "totalHits": len(ids)}
        if self.options.get("lists_fields", True):
            page["fields"] = fields
        # [2] expects that `items` can be absent.
        for number in ids[offset : offset + min(limit, self.options.get("page_cap", limit))]:
            if number not in hidden:
                values = [self.objects[facet][number].get(it) if it in FIELDS[facet].split() else None for it in fields]
                texts = [None if value is None else str(value) for value in values]
                page.setdefault("items", []).append({"id": str(number), "values": texts})
        return page

    def fields(self, scope: Json) -> list[str]:
        known, treatment = FIELDS[scope["facetId"]].split(), self.options.get("unknown_fields", "omit")
        if "fields" not in scope and not self.options.get("lists_fields", True):
            raise failure(400, "fields is required")
        fields: list[str] = scope.get("fields", known)
        if treatment == "reject" and set(fields) - set(known):
            raise failure(400, "Unknown field")
        return [name for name in fields if name in known or treatment == "null"]


if __name__ == "__main__":
    serve(Axon())
