//! The URL of an instance, and queries through its Table and Aggregate APIs.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_api::document::{Document, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_api::{HttpClient, HttpEndpoint, Json, OAuthClient, Parameters, Request, Side};
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::SourceError;
use strongroom_core::time::WallTime;

pub(crate) const FORM: &str = "servicenow://USER@INSTANCE";

pub(crate) const SYS_ID: &str = "sys_id";
pub(crate) const CLASS_NAME: &str = "sys_class_name";
pub(crate) const UPDATED: &str = "sys_updated_on";

/// The most rows that the Table API returns by default.
const PAGE_MAX: usize = 10_000;

/// Values in one `IN` condition.
const VALUES_AT_ONCE: usize = 100;

/// An instance, and what to capture of it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    /// Tables besides the CMDB's.
    pub(crate) tables: Vec<String>,
    pub(crate) exclude: Vec<String>,
    /// The interval between full scans; zero for no increments.
    pub(crate) full_scan: Duration,
    page_size: usize,
}

impl Endpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(url, FORM)?;
        let mut http = HttpEndpoint::parse(&mut parameters)?;
        if let Some(name) = parameters
            .url
            .host_str()
            .filter(|host| parameters.url.scheme() == "servicenow" && !host.contains(['.', ':']))
        {
            http.base
                .set_host(Some(&format!("{name}.service-now.com")))
                .map_err(|error| parameters.error(error.to_string()))?;
        }
        if !["", "/"].contains(&parameters.url.path()) {
            return Err(parameters
                .error("the URL has a path")
                .advise("Select tables with ?tables=A,B or ?exclude=A,B."));
        }
        match (parameters.text("client_id"), parameters.path("client_secret_file")) {
            (Some(id), Some(secret_file)) => http.use_oauth(OAuthClient { path: "oauth_token.do", id, secret_file }),
            (None, None) => {}
            _ => {
                return Err(parameters
                    .error("OAuth is only partly configured")
                    .advise("Give both client_id and client_secret_file."));
            }
        }
        let names = |text: &str| text.split(',').map(str::trim).map(|it| is_name(it).then(|| it.to_owned())).collect();
        let mut list = |name| {
            Ok::<_, SourceError>(parameters.value(name, "table names, separated by commas", names)?.unwrap_or_default())
        };
        let (tables, exclude) = (list("tables")?, list("exclude")?);
        let full_scan = parameters.duration("full_scan")?.unwrap_or(Duration::from_hours(7 * 24));
        let size = |text: &str| text.parse().ok().filter(|size| (1..=PAGE_MAX).contains(size));
        let page_size = parameters.value("page_size", "a number from 1 to 10000", size)?.unwrap_or(500);
        parameters.finish()?;
        Ok(Self { http, tables, exclude, full_scan, page_size })
    }

    pub(crate) fn with(self, options: &ConnectOptions) -> Self {
        Self { http: self.http.with(options), ..self }
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// A time as fields and queries spell it.
pub(crate) fn timestamp(time: WallTime) -> String {
    time.to_rfc3339().replace('T', " ").chars().take(19).collect()
}

/// The conjunction of two encoded queries. `^OR` binds more tightly than `^`.
pub(crate) fn and(one: &str, other: &str) -> String {
    if one.is_empty() { other.to_owned() } else { format!("{one}^{other}") }
}

/// Conditions that together select the rows with one of some values in a field.
pub(crate) fn among<S: AsRef<str>>(name: &str, values: &[S]) -> Vec<String> {
    let condition = |values: &[S]| values.iter().map(|value| escaped(value.as_ref())).collect::<Vec<_>>().join(",");
    values.chunks(VALUES_AT_ONCE).map(|values| format!("{name}IN{}", condition(values))).collect()
}

fn escaped(value: &str) -> String {
    value.replace('^', "^^")
}

/// Rows of a table.
#[derive(Clone, Copy)]
pub(crate) struct Query<'a> {
    pub(crate) table: &'a str,
    /// An encoded query.
    pub(crate) filter: &'a str,
    /// The fields besides `sys_id`; all if there are none.
    pub(crate) fields: &'a [&'a str],
}

/// A connection.
pub(crate) struct Instance {
    pub(crate) http: HttpClient,
    page_size: usize,
}

impl Instance {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        Ok(Self { http: HttpClient::new(&endpoint.http, side)?, page_size: endpoint.page_size })
    }

    /// The instance's time.
    pub(crate) fn now(&self) -> Result<WallTime, SourceError> {
        let request =
            request("GET", &["table", "sys_db_object"]).query("sysparm_limit", "1").query("sysparm_fields", SYS_ID);
        let response = self.http.send(&request.query("sysparm_no_count", "true"))?;
        let date = response.date;
        response.json()?;
        date.ok_or_else(|| self.http.error("its response has no Date header"))
    }

    fn result(&self, request: &Request) -> Result<Json, SourceError> {
        let mut body = self.http.json(request)?;
        // A transaction that is cancelled midway still has the status 200.
        match (body.take("result"), body.get("error")) {
            (result @ (Json::Array(_) | Json::Object(_)), Json::Null) => Ok(result),
            (_, error) => {
                let failed = self.http.error(format!("a query failed: {}", error.get("message").text()));
                Err(failed.advise("Lower page_size in the URL, then try again."))
            }
        }
    }

    fn stats(table: &str, filter: &str) -> Request {
        request("GET", &["stats", table]).query("sysparm_query", filter).query("sysparm_count", "true")
    }

    /// The rows that match, including those that ACLs hide.
    pub(crate) fn count(&self, table: &str, filter: &str) -> Result<u64, SourceError> {
        let count = self.result(&Self::stats(table, filter))?.get("stats").get("count").count();
        count.ok_or_else(|| self.http.error(format!("it returned no count for {table}")))
    }

    /// The rows of a table and its descendants, by the value of `sys_class_name`.
    pub(crate) fn count_by_class(&self, table: &str) -> Result<BTreeMap<String, u64>, SourceError> {
        let groups = self.result(&Self::stats(table, "").query("sysparm_group_by", CLASS_NAME))?;
        let group = |group: &Json| {
            let class = group.get("groupby_fields").items().first()?.get("value").text();
            Some((class.to_owned(), group.get("stats").get("count").count()?))
        };
        Ok(groups.items().iter().filter_map(group).collect())
    }

    /// Visits rows in the order of `sys_id`. Each page starts after the last row of the previous one, so concurrent
    /// inserts and deletes shift nothing. Empty fields are present, with an empty text.
    pub(crate) fn scan(&self, query: Query<'_>, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let (mut filter, mut limit) = (query.filter.to_owned(), self.page_size);
        loop {
            let page = self.page(Query { filter: &filter, ..query }, limit)?;
            let (is_short, last) = (page.len() < limit, page.last().map(|row| escaped(field(row, SYS_ID))));
            let next = last.map(|last| and(query.filter, &format!("{SYS_ID}>{last}")));
            if next.as_ref() == Some(&filter) {
                return Err(self.http.error(format!("it returned the same page of {} again", query.table)));
            }
            page.into_iter().try_for_each(&mut *visit)?;
            // ACLs apply after the limit, so a short page is not the end, and an empty one needs a wider window.
            let widened = (next.is_none() && limit < PAGE_MAX).then(|| PAGE_MAX.min(limit * 10));
            if next.is_none() && widened.is_none() {
                return Ok(());
            }
            filter = next.unwrap_or(filter);
            let remaining = if is_short { self.count(query.table, &filter)? } else { u64::MAX };
            if remaining == 0 || (widened.is_some() && remaining <= limit as u64) {
                return Ok(());
            }
            limit = widened.unwrap_or(self.page_size);
        }
    }

    /// Visits the rows that match a query and have one of some values in a field.
    pub(crate) fn scan_among<S: AsRef<str>>(
        &self,
        query: Query<'_>,
        name: &str,
        values: &[S],
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        among(name, values)
            .iter()
            .try_for_each(|it| self.scan(Query { filter: &and(query.filter, it), ..query }, visit))
    }

    /// The first rows that match.
    pub(crate) fn page(&self, query: Query<'_>, limit: usize) -> Result<Vec<Document>, SourceError> {
        let mut request = request("GET", &["table", query.table])
            .query("sysparm_query", and(query.filter, "ORDERBYsys_id"))
            .query("sysparm_limit", limit.to_string())
            .query("sysparm_display_value", "false")
            .query("sysparm_exclude_reference_link", "true")
            .query("sysparm_suppress_pagination_header", "true")
            .query("sysparm_no_count", "true");
        if !query.fields.is_empty() {
            request = request.query("sysparm_fields", format!("{SYS_ID},{}", query.fields.join(",")));
        }
        let text = |value: Json| if let Json::String(text) = value { text } else { value.text().to_owned() };
        let row = |row: Json| row.into_members().into_iter().map(|(name, value)| (name, text(value))).collect();
        let rows = self.result(&request)?.into_items().into_iter().map(row);
        Ok(rows.filter(|row: &Document| !field(row, SYS_ID).is_empty()).collect())
    }
}

/// A request for a path below `/api/now`, across all domains.
pub(crate) fn request(method: &'static str, path: &[&str]) -> Request {
    Request::new(method, &[&["api", "now"], path].concat()).query("sysparm_query_no_domain", "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_without_a_dot_is_an_instance_of_the_vendor() {
        let place = |url| Endpoint::parse(url).unwrap().http.place();
        assert_eq!(place("servicenow://backup@acme"), "https://acme.service-now.com");
        assert_eq!(place("servicenow://itsm.example.com:8443"), "https://itsm.example.com:8443");
    }
}
