//! Queries through the Table and Aggregate APIs. An instance cancels a request after 60 seconds, and ignores a condition
//! that the login may not use. Both are handled here.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Mutex, PoisonError};

use strongroom_api::document::{Document, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_api::{HttpClient, Json, Request, Side, pause, retry};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;

use crate::endpoint::{Endpoint, FileLimit};

pub(crate) const SYS_ID: &str = "sys_id";
pub(crate) const CLASS_NAME: &str = "sys_class_name";
pub(crate) const CREATED: &str = "sys_created_on";
pub(crate) const UPDATED: &str = "sys_updated_on";

/// Values in one `IN` condition.
pub(crate) const VALUES_AT_ONCE: usize = 100;

/// Attempts at a page of one row.
const SMALLEST_PAGE_ATTEMPTS: u32 = 3;

/// A page that was shrunk doubles after so many successful requests.
const GROWTH_INTERVAL: u32 = 20;

/// A slow count is split by the first two hexadecimal digits of `sys_id`.
const ID_PREFIXES: u32 = 0x100;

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

/// The answer to a query.
struct Answer {
    result: Json,
    /// The header `X-Total-Count`.
    total: Option<u64>,
}

/// The size of a scan's pages.
struct PageSize {
    rows: usize,
    successes: u32,
}

/// A connection.
pub(crate) struct Instance {
    pub(crate) http: HttpClient,
    pub(crate) file_limit: FileLimit,
    page_size: usize,
    /// The tables that were paged by offset, because the login lacks `query_range` on their `sys_id`.
    paged_by_offset: Mutex<BTreeSet<String>>,
}

impl Instance {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        let http = HttpClient::new(&endpoint.http, side)?;
        Ok(Self {
            http,
            file_limit: endpoint.file_limit,
            page_size: endpoint.page_size,
            paged_by_offset: Mutex::default(),
        })
    }

    /// The instance's time.
    pub(crate) fn now(&self) -> Result<WallTime, SourceError> {
        self.page(Query::ids("sys_db_object", ""), 1)?;
        self.http.server_time().ok_or_else(|| self.http.error("its response has no Date header"))
    }

    pub(crate) fn paged_by_offset(&self) -> BTreeSet<String> {
        self.paged_by_offset.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sends a query. The inner error says that it took too long. A failure that concerns only the table is marked as
    /// [`SourceError::class_only`].
    fn query(&self, request: &Request) -> Result<Result<Answer, SourceError>, SourceError> {
        let response = match self.http.send(request) {
            Err(error) if error.code() == Code::SourceLost => return Ok(Err(error)),
            response => response?,
        };
        let (status, total) = (response.status, response.header("x-total-count").and_then(|it| it.parse().ok()));
        // A transaction that is cancelled midway still has the status 200, and its JSON may be cut off.
        let is_json = response.is_success() && response.body.starts_with(b"{");
        match response.json() {
            Ok(mut body) => Ok(match (body.take("result"), body.get("error")) {
                (result @ (Json::Array(_) | Json::Object(_)), Json::Null) => Ok(Answer { result, total }),
                (_, error) => {
                    Err(self.http.error(format!("a query failed: {}", error.get("message").text())).class_only())
                }
            }),
            Err(error) if is_json || matches!(status, 408 | 500) => Ok(Err(error.class_only())),
            Err(error) if matches!(status, 502 | 504) => Ok(Err(error)),
            Err(error) if matches!(status, 400 | 403 | 404) => Err(error.class_only()),
            Err(error) => Err(error),
        }
    }

    /// Whether the instance applies `<` and `>` to `sys_id` or `sys_updated_on`, which needs the ACL `query_range`.
    pub(crate) fn applies_ranges(&self, table: &str, name: &str) -> Result<bool, SourceError> {
        let value = if name == SYS_ID { "8" } else { "2000-01-01 00:00:00" };
        match self.page(Query::ids(table, &format!("{name}<{value}^{name}>{value}")), self.page_size) {
            Err(error) if error.code() == Code::SourcePrivilege => Ok(false),
            rows => Ok(rows?.is_empty()),
        }
    }

    /// The rows that match in all domains, including those that ACLs hide. `None` if the instance can't count them in
    /// time, not even in parts.
    pub(crate) fn count(&self, table: &str, filter: &str) -> Result<Option<u64>, SourceError> {
        match self.count_at_once(table, filter)? {
            None if self.applies_ranges(table, SYS_ID)? => self.count_halves(table, filter, 0, ID_PREFIXES),
            None => self.count_at_once(table, filter),
            count => Ok(count),
        }
    }

    /// The same for the rows that have one of some values in a field.
    pub(crate) fn count_among<S: AsRef<str>>(
        &self,
        table: &str,
        name: &str,
        values: &[S],
    ) -> Result<Option<u64>, SourceError> {
        among(name, values).iter().map(|condition| self.count(table, condition)).sum()
    }

    fn count_halves(&self, table: &str, filter: &str, from: u32, to: u32) -> Result<Option<u64>, SourceError> {
        let (middle, mut sum) = (from.midpoint(to), 0);
        for (from, to) in [(from, middle), (middle, to)] {
            let lower = (from > 0).then(|| format!("{SYS_ID}>={from:02x}"));
            let upper = (to < ID_PREFIXES).then(|| format!("{SYS_ID}<{to:02x}"));
            let part = lower.iter().chain(&upper).fold(filter.to_owned(), |all, bound| and(&all, bound));
            let count = match self.count_at_once(table, &part)? {
                None if to - from > 1 => self.count_halves(table, filter, from, to)?,
                count => count,
            };
            let Some(count) = count else { return Ok(None) };
            sum += count;
        }
        Ok(Some(sum))
    }

    /// Only the Table API is documented to count across domains.
    fn count_at_once(&self, table: &str, filter: &str) -> Result<Option<u64>, SourceError> {
        let request = Query::ids(table, filter).request(1).no_retry_when_slow();
        let Ok(Answer { result, total }) = self.query(&request)? else { return Ok(None) };
        let total = match total {
            None => self.query(&stats(table, filter))?.ok().and_then(|it| it.result.get("stats").get("count").count()),
            total => total,
        };
        Ok(total.map(|total| total.max(result.items().len() as u64)))
    }

    /// The classes of a family that have rows, each with an estimate of their number. The Aggregate API is fast, but may
    /// see only the login's domain, so the Table API is asked for the rows of any other class.
    pub(crate) fn count_by_class(&self, table: &str) -> Result<BTreeMap<String, u64>, SourceError> {
        let groups = tolerate(self.query(&stats(table, "").query("sysparm_group_by", CLASS_NAME)))?;
        let groups = groups.ok().and_then(Result::ok).map_or_default(|answer| answer.result);
        let group = |group: &Json| {
            let class = group.get("groupby_fields").items().first()?.get("value").text();
            Some((class.to_owned(), group.get("stats").get("count").count()?))
        };
        let mut counts: BTreeMap<String, u64> = groups.items().iter().filter_map(group).collect();
        let mut largest: Vec<&String> = counts.keys().filter(|class| !class.is_empty()).collect();
        largest.sort_by_key(|class| std::cmp::Reverse(counts.get(*class)));
        let filter = among(&format!("{CLASS_NAME}NOT "), &largest).into_iter().next().unwrap_or_default();
        let mut others = BTreeMap::<String, u64>::new();
        self.scan(Query { table, filter: &filter, fields: &[CLASS_NAME] }, &mut |row| {
            *others.entry(field(&row, CLASS_NAME).to_owned()).or_default() += 1;
            Ok(())
        })?;
        counts.append(&mut others);
        Ok(counts)
    }

    /// Visits rows in the order of `sys_id`. Each page starts after the last row of the previous one, so concurrent
    /// inserts and deletes shift nothing. Empty fields are present, with an empty text.
    pub(crate) fn scan(&self, query: Query<'_>, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        let mut size = PageSize { rows: self.page_size, successes: 0 };
        let (mut filter, mut offset, mut pages) = (query.filter.to_owned(), 0, 0_u64);
        let mut first_page = HashSet::new();
        loop {
            let page = match self.shrinking_page(Query { filter: &filter, ..query }, offset, &mut size) {
                Err(error) if pages == 1 && error.code() == Code::SourcePrivilege => break,
                page => page?,
            };
            if pages == 0 {
                first_page = page.iter().map(|row| field(row, SYS_ID).to_owned()).collect();
            } else if page.iter().any(|row| first_page.contains(field(row, SYS_ID))) {
                if pages == 1 {
                    break;
                }
                return Err(self.http.error(format!("it returned rows of {} twice", query.table)).class_only());
            }
            // ACLs apply after the limit, so neither a short page nor an empty one need be the end.
            let is_short = page.len() < size.rows;
            if let Some(last) = page.last() {
                filter = and(query.filter, &format!("{SYS_ID}>{}", escaped(field(last, SYS_ID))));
                (offset, pages) = (0, pages + 1);
            } else {
                offset += size.rows;
            }
            page.into_iter().try_for_each(&mut *visit)?;
            if is_short && self.ends_before(query.table, &filter, offset)? {
                return Ok(());
            }
        }
        self.scan_by_offset(query, first_page, visit)
    }

    /// Whether at most `offset` rows match. Without a count, an empty page is the end.
    fn ends_before(&self, table: &str, filter: &str, offset: usize) -> Result<bool, SourceError> {
        let count = tolerate(self.count(table, filter))?.ok().flatten();
        Ok(count.map_or(offset > 0, |count| count <= offset as u64))
    }

    /// Visits the rows that are not in `seen`, without a range condition. A concurrent deletion can hide a row.
    fn scan_by_offset(
        &self,
        query: Query<'_>,
        mut seen: HashSet<String>,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        self.paged_by_offset.lock().unwrap_or_else(PoisonError::into_inner).insert(query.table.to_owned());
        let (mut size, mut offset) = (PageSize { rows: self.page_size, successes: 0 }, seen.len());
        loop {
            let mut page = self.shrinking_page(query, offset, &mut size)?;
            offset += if page.is_empty() { size.rows } else { page.len() };
            page.retain(|row| seen.insert(field(row, SYS_ID).to_owned()));
            if page.is_empty() && self.ends_before(query.table, query.filter, offset)? {
                return Ok(());
            }
            page.into_iter().try_for_each(&mut *visit)?;
        }
    }

    /// Visits the rows that match a query and have one of some values in a field, even if that condition is ignored.
    pub(crate) fn scan_among<S: AsRef<str>>(
        &self,
        query: Query<'_>,
        name: &str,
        values: &[S],
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let mut fields = query.fields.to_vec();
        if !fields.is_empty() && !fields.contains(&name) {
            fields.push(name);
        }
        for (condition, values) in among(name, values).iter().zip(values.chunks(VALUES_AT_ONCE)) {
            self.scan(Query { filter: &and(query.filter, condition), fields: &fields, ..query }, &mut |row| {
                let value = row.get(name).ok_or_else(|| self.hidden_field(query.table, name))?;
                if values.iter().any(|it| it.as_ref() == value) { visit(row) } else { Ok(()) }
            })?;
        }
        Ok(())
    }

    /// The error for a field without which a table can't be used.
    pub(crate) fn hidden_field(&self, table: &str, name: &str) -> SourceError {
        let message = format!("ACLs hide the field {table}.{name}");
        SourceError::engine(Code::SourcePrivilege, self.http.place(), message)
            .advise("Let the login read it.")
            .class_only()
    }

    /// The rows of [`Self::scan_among`].
    pub(crate) fn rows_among<S: AsRef<str>>(
        &self,
        query: Query<'_>,
        name: &str,
        values: &[S],
    ) -> Result<Vec<Document>, SourceError> {
        let mut rows = Vec::new();
        self.scan_among(query, name, values, &mut |row| {
            rows.push(row);
            Ok(())
        })?;
        Ok(rows)
    }

    /// The first rows that match.
    pub(crate) fn page(&self, query: Query<'_>, limit: usize) -> Result<Vec<Document>, SourceError> {
        self.shrinking_page(query, 0, &mut PageSize { rows: limit, successes: 0 })
    }

    /// Reads a page, and asks for a quarter of the rows whenever that takes too long.
    fn shrinking_page(
        &self,
        query: Query<'_>,
        offset: usize,
        size: &mut PageSize,
    ) -> Result<Vec<Document>, SourceError> {
        if size.successes == GROWTH_INTERVAL {
            *size = PageSize { rows: self.page_size.min(size.rows * 2), successes: 0 };
        }
        let (ordered, mut attempts) = (and(query.filter, "ORDERBYsys_id"), 0);
        loop {
            let request = Query { filter: &ordered, ..query }.request(size.rows);
            let request = request.query("sysparm_offset", offset.to_string()).query("sysparm_no_count", "true");
            match self.query(&if size.rows > 1 { request.no_retry_when_slow() } else { request })? {
                Ok(answer) => {
                    size.successes += 1;
                    let rows = answer.result.into_items().into_iter().map(row_of);
                    return Ok(rows.filter(|row| !field(row, SYS_ID).is_empty()).collect());
                }
                Err(_) if size.rows > 1 => *size = PageSize { rows: size.rows.div_ceil(4), successes: 0 },
                Err(error) if error.class_failure().is_none() => return Err(error),
                Err(error) if attempts + 1 == SMALLEST_PAGE_ATTEMPTS => {
                    return Err(error.about(query.table).advise(
                        "Even a request for one row failed. Look for the cause in the instance's transaction log, or \
                         raise its quota rule for the REST Table API.",
                    ));
                }
                Err(_) => {
                    pause(retry::delay(attempts, None));
                    attempts += 1;
                }
            }
        }
    }

    /// Sends a write. Returns the written row's fields that the request asks for, or why the instance refused it.
    pub(crate) fn write(&self, request: &Request) -> Result<Result<Document, String>, SourceError> {
        let response = self.http.send(request)?;
        if matches!(response.status, 400 | 403 | 404 | 409 | 413 | 415) {
            return Ok(Err(response.reason()));
        }
        Ok(Ok(row_of(Json::parse(&response.success()?.body).unwrap_or_default().take("result"))))
    }
}

impl<'a> Query<'a> {
    /// Asks for all fields of all rows.
    pub(crate) const fn all(table: &'a str) -> Self {
        Self { table, filter: "", fields: &[] }
    }

    /// Asks for the ids of rows.
    pub(crate) const fn ids(table: &'a str, filter: &'a str) -> Self {
        Self { table, filter, fields: &[SYS_ID] }
    }

    fn request(self, limit: usize) -> Request {
        let request = request("GET", &["table", self.table])
            .query("sysparm_query", self.filter)
            .query("sysparm_limit", limit.to_string())
            .query("sysparm_display_value", "false")
            .query("sysparm_exclude_reference_link", "true")
            .query("sysparm_suppress_pagination_header", "true");
        if self.fields.is_empty() {
            return request;
        }
        let fields: BTreeSet<&str> = self.fields.iter().copied().chain([SYS_ID]).collect();
        request.query("sysparm_fields", Vec::from_iter(fields).join(","))
    }
}

/// Moves a failure that concerns only one table into the inner result, as its message.
pub(crate) fn tolerate<T>(result: Result<T, SourceError>) -> Result<Result<T, String>, SourceError> {
    result.map(Ok).or_else(|error| error.class_failure().map(Err).ok_or(error))
}

/// The class of a row that was read from `table`.
pub(crate) fn class_of<'a>(row: &'a Document, table: &'a str) -> &'a str {
    Some(field(row, CLASS_NAME)).filter(|class| !class.is_empty()).unwrap_or(table)
}

fn row_of(row: Json) -> Document {
    let text = |value: Json| if let Json::String(text) = value { text } else { value.text().to_owned() };
    row.into_members().into_iter().map(|(name, value)| (name, text(value))).collect()
}

fn stats(table: &str, filter: &str) -> Request {
    request("GET", &["stats", table]).query("sysparm_query", filter).query("sysparm_count", "true").no_retry_when_slow()
}

/// A request for a path below `/api/now`, across all domains.
pub(crate) fn request(method: &'static str, path: &[&str]) -> Request {
    Request::new(method, &[&["api", "now"], path].concat()).query("sysparm_query_no_domain", "true")
}

/// A request that sets one field of a row.
pub(crate) fn set_field(table: &str, id: &str, name: &str, value: &str) -> Request {
    request("PATCH", &["table", table, id]).query("sysparm_fields", SYS_ID).json(Json::object([(name, value.into())]))
}
