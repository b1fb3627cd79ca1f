//! Requests and responses, as the pages see them.

use std::net::IpAddr;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use strongroom_operations::govern::access::pending::JobForm;
use url::form_urlencoded;

/// Only the console's own script runs, nothing is loaded from elsewhere, and no other site can frame a page.
const POLICY: &str = "default-src 'none'; script-src 'self'; connect-src 'self'; style-src 'self'; img-src 'self'; frame-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'";
/// For a self-contained document with a style sheet of its own.
const DOCUMENT_POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'self'; base-uri 'none'; sandbox";

/// A request.
pub(crate) struct Request {
    pub(crate) is_post: bool,
    pub(crate) path: String,
    pub(crate) peer: IpAddr,
    /// The id of the waiting job whose form it repeats.
    pub(crate) continues: Option<String>,
    /// The fields of its form, or else of its query.
    fields: Vec<(String, String)>,
    headers: HeaderMap,
}

impl Request {
    pub(crate) fn new(parts: Parts, body: &[u8], peer: IpAddr) -> Self {
        let is_post = parts.method == Method::POST;
        let encoded = if is_post { body } else { parts.uri.query().unwrap_or_default().as_bytes() };
        let fields = form_urlencoded::parse(encoded).into_owned().collect();
        Self { is_post, path: parts.uri.path().to_owned(), peer, continues: None, fields, headers: parts.headers }
    }

    /// The request that has started a job, as if it were sent again in place of this one.
    pub(crate) fn repeating(&self, form: &JobForm) -> Self {
        let JobForm { id, path, fields, .. } = form.clone();
        Self { is_post: true, path, peer: self.peer, continues: Some(id), fields, headers: self.headers.clone() }
    }

    /// All values of a field that are not empty.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.fields.iter().filter(move |(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    pub(crate) fn field<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).next()
    }

    /// The path and query of a page, to which a form can return.
    pub(crate) fn address(&self) -> String {
        link(&self.path, self.fields())
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The same page with another value of one field.
    pub(crate) fn address_with(&self, name: &str, value: &str) -> String {
        link(&self.path, self.fields().filter(|(own, _)| *own != name).chain([(name, value)]))
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        let cookies = self.headers.get_all(header::COOKIE).into_iter().filter_map(|value| value.to_str().ok());
        cookies.flat_map(|line| line.split(';')).find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether a browser says that one of the console's own pages has sent it.
    pub(crate) fn is_same_origin(&self, own: &str) -> bool {
        let text = |name| self.headers.get(name).and_then(|value| value.to_str().ok());
        let (origin, scheme) = (text(header::ORIGIN), own.split("://").next().unwrap_or_default());
        // A tunnel gives the console another address than its own.
        origin == Some(own) || text(header::HOST).is_some_and(|host| origin == Some(&format!("{scheme}://{host}")))
    }
}

/// A path with a query.
pub(crate) fn link<'a>(path: &str, fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

/// A response.
pub(crate) struct Response {
    status: StatusCode,
    headers: Vec<(HeaderName, String)>,
    body: Body,
}

impl Response {
    pub(crate) fn new(content_type: &str, body: impl Into<String>) -> Self {
        let headers = vec![(header::CONTENT_TYPE, format!("{content_type}; charset=utf-8"))];
        Self { status: StatusCode::OK, headers, body: Body::from(body.into()) }
    }

    pub(crate) fn html(page: maud::Markup) -> Self {
        Self::new("text/html", page)
    }

    /// A complete page that was not made for the console, such as a simulation's result.
    pub(crate) fn document(page: String) -> Self {
        Self::new("text/html", page).with(header::CONTENT_SECURITY_POLICY, DOCUMENT_POLICY)
    }

    /// A file to save. Its name must be the console's own text.
    pub(crate) fn download(content_type: &str, name: &str, body: String) -> Self {
        Self::new(content_type, body).with(header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\""))
    }

    pub(crate) fn redirect(address: &str) -> Self {
        Self::new("text/plain", "").status(StatusCode::SEE_OTHER).with(header::LOCATION, address)
    }

    pub(crate) fn streaming(self, body: Body) -> Self {
        Self { body, ..self }
    }

    pub(crate) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(crate) fn with(mut self, name: HeaderName, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(crate) fn finish(self) -> axum::response::Response {
        let mut response = axum::response::Response::new(self.body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in self.headers {
            if let Ok(value) = HeaderValue::try_from(value) {
                headers.append(name, value);
            }
        }
        let defaults = [
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::REFERRER_POLICY, "same-origin"),
            (header::CACHE_CONTROL, "no-store"),
        ];
        for (name, value) in defaults {
            headers.entry(name).or_insert(HeaderValue::from_static(value));
        }
        response
    }
}
