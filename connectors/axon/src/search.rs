//! One request of Unison search, and its response.

use serde_json::json;
use strongroom_api::document::Document;
use strongroom_api::{HttpClient, Json, Request};
use strongroom_connector::source::SourceError;

use crate::facets::{DIRECTION, ID, LINK_TYPE};

/// A page of one facet.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) facet: &'a str,
    /// The fields besides the id.
    pub(crate) fields: &'a [String],
    pub(crate) offset: u64,
    pub(crate) limit: u64,
}

impl<'a> Scope<'a> {
    /// The id of a facet's first object.
    pub(crate) const fn first(facet: &'a str) -> Self {
        Self { facet, fields: &[], offset: 0, limit: 1 }
    }

    fn requested(self) -> Vec<&'a str> {
        std::iter::once(ID).chain(self.fields.iter().map(String::as_str)).collect()
    }

    fn to_json(self) -> Json {
        let properties = json!({ "offset": self.offset.to_string(), "limit": self.limit.to_string() });
        json!({ "facetId": self.facet, "fields": self.requested(), "properties": properties }).into()
    }
}

/// An object.
#[derive(Clone, Default)]
pub(crate) struct Item {
    pub(crate) id: String,
    /// The fields that are not empty.
    pub(crate) values: Document,
    pub(crate) links: Vec<Link>,
}

/// A relationship, as the object at one end lists it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    pub(crate) related: String,
    pub(crate) kind: String,
    pub(crate) direction: String,
}

/// Consecutive objects.
#[derive(Clone, Default)]
pub(crate) struct Page {
    /// The number of objects on all pages.
    pub(crate) total: u64,
    pub(crate) items: Vec<Item>,
}

impl Page {
    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        self.items.iter().map(|item| item.id.as_str())
    }
}

/// A page of the main facet, and a page of the objects that are related to it.
pub(crate) struct Hits {
    pub(crate) main: Page,
    pub(crate) related: Page,
}

/// A search that the server answered without a usable result.
pub(crate) struct Rejection {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The server does not accept a name or a limit in the request.
    Unsupported,
    /// The response lacks these fields.
    Omitted(Vec<String>),
    Forbidden,
    /// The server is still overloaded after the client's retries.
    Unavailable,
    Failed,
}

impl Rejection {
    fn malformed(reason: &str) -> Self {
        Self { cause: Cause::Failed, reason: format!("the response {reason}") }
    }
}

/// The outer error is one of the connection or the login, which concerns every class.
pub(crate) type Answer<T> = Result<Result<T, Rejection>, SourceError>;

fn request(facet: &str, mut main: Json, related: Option<Json>) -> Request {
    main.set("orderList", json!([{ "field": ID, "type": "ASC" }]).into());
    let everything = json!([{ "operator": "START", "facetId": facet, "filterGroups": [] }]);
    let groups = json!([{ "operator": "START", "active": true, "searches": everything }]);
    let related = related.map(|scope| ("relationships", std::iter::once(scope).collect()));
    let scopes = Json::object(std::iter::once(("mainFacet", main)).chain(related));
    let body = [("mainFacet", facet.into()), ("searchGroups", groups.into()), ("searchScopes", scopes)];
    Request::path("POST", "unison/v1/facet/_search").json(Json::object(body))
}

/// The fields that the server returns if none are named, which can include custom ones; `None` if it lists none.
pub(crate) fn default_fields(http: &HttpClient, facet: &str) -> Option<Vec<String>> {
    let mut members = Scope::first(facet).to_json().into_members();
    members.remove("fields");
    // Not every version may support this request, so a failure is not worth the usual retries.
    let body = http.json(&request(facet, Json::Object(members), None).not_idempotent()).ok()?;
    let names = listed_fields(body.get("mainObject"))?;
    Some(names.into_iter().map(str::to_owned).collect())
}

fn listed_fields(object: &Json) -> Option<Vec<&str>> {
    let names: Vec<&str> = object.get("fields").items().iter().map(Json::text).collect();
    (!names.is_empty() && !names.contains(&"")).then_some(names)
}

/// Searches a facet, with at most one related facet: a relationship is not known to name the facet of its other end.
pub(crate) fn search(http: &HttpClient, main: Scope<'_>, related: Option<Scope<'_>>) -> Answer<Hits> {
    let response = http.send(&request(main.facet, main.to_json(), related.map(Scope::to_json)))?;
    let cause = match response.status {
        200..=299 => {
            let body = Json::parse(&response.body).map_err(|_| Rejection::malformed("is not valid JSON"));
            return Ok(body.and_then(|body| hits(&body, main, related)));
        }
        400 | 404 | 413 | 422 => Cause::Unsupported,
        403 => Cause::Forbidden,
        429 | 502 | 503 => Cause::Unavailable,
        _ => Cause::Failed,
    };
    Ok(Err(Rejection { cause, reason: response.reason() }))
}

fn hits(body: &Json, main: Scope<'_>, related: Option<Scope<'_>>) -> Result<Hits, Rejection> {
    let main = page(body.get("mainObject"), main, related.map(|scope| scope.facet))?;
    let object = related.and_then(|scope| of_facet(body.get("relatedObjects"), scope.facet).next());
    let related = match object.zip(related) {
        Some((object, scope)) => page(object, scope, None)?,
        None if main.items.iter().all(|item| item.links.is_empty()) => Page::default(),
        None => return Err(Rejection::malformed("has relationships, but no total for them")),
    };
    Ok(Hits { main, related })
}

/// The members of a list that name no other facet.
fn of_facet<'a>(list: &'a Json, facet: &'a str) -> impl Iterator<Item = &'a Json> {
    let is_wanted = move |id: &Json| id.is_null() || id.text().eq_ignore_ascii_case(facet);
    list.items().iter().filter(move |it| is_wanted(it.get("facetId")))
}

fn page(object: &Json, scope: Scope<'_>, related: Option<&str>) -> Result<Page, Rejection> {
    let total = object.get("totalHits").count().ok_or_else(|| Rejection::malformed("has no totalHits"))?;
    let names = listed_fields(object).unwrap_or_else(|| scope.requested());
    let omitted: Vec<String> = scope.fields.iter().filter(|it| !names.contains(&it.as_str())).cloned().collect();
    if !omitted.is_empty() {
        let reason = format!("the response lacks the fields {}", omitted.join(", "));
        return Err(Rejection { cause: Cause::Omitted(omitted), reason });
    }
    let items = object.get("items").items().iter().map(|it| item(it, &names, related));
    Ok(Page { total, items: items.collect::<Result<_, _>>()? })
}

fn item(object: &Json, names: &[&str], related: Option<&str>) -> Result<Item, Rejection> {
    let values = object.get("values").items();
    if values.len() != names.len() && names.len() > 1 {
        return Err(Rejection::malformed(&format!("has {} values for {} fields", values.len(), names.len())));
    }
    let values = names.iter().zip(values).map(|(name, value)| ((*name).to_owned(), text(value)));
    let mut values: Document = values.filter(|(_, text)| !text.is_empty()).collect();
    let listed_id = values.remove(ID);
    let id = Some(text(object.get(ID))).filter(|id| !id.is_empty()).or(listed_id);
    let groups = related.into_iter().flat_map(|facet| of_facet(object.get("relationships"), facet));
    let links = groups.flat_map(|group| group.get("relationships").items()).map(|link| Link {
        related: text(link.get(ID)),
        kind: text(link.get(LINK_TYPE)),
        direction: text(link.get(DIRECTION)),
    });
    Ok(Item {
        id: id.ok_or_else(|| Rejection::malformed("has an object without an id"))?,
        values,
        links: links.collect(),
    })
}

fn text(value: &Json) -> String {
    match value {
        Json::Array(_) | Json::Object(_) => value.to_string(),
        _ => value.text().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_never_assigned_to_the_wrong_field() {
        let fields = ["name".to_owned(), "type".to_owned()];
        let name = |object: serde_json::Value| {
            let page = page(&object.into(), Scope { fields: &fields, ..Scope::first("SYSTEM") }, None);
            page.ok().map(|page| page.items[0].values["name"].clone())
        };
        let items = json!([{ "values": [7, "a", "b"] }]);
        assert_eq!(name(json!({ "totalHits": "1", "items": items })).unwrap(), "a");
        assert_eq!(name(json!({ "totalHits": 1, "items": items, "fields": ["id", "type", "name"] })).unwrap(), "b");
        assert_eq!(name(json!({ "totalHits": 1, "items": [{ "values": [7, "b"] }] })), None);
        assert_eq!(name(json!({ "items": items })), None);
    }
}
