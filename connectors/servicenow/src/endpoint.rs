//! The URL of an instance.

use std::time::Duration;

use strongroom_api::{HttpEndpoint, OAuthClient, Parameters};
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::SourceError;
use strongroom_core::input::parse_bytes;

pub(crate) const FORM: &str = "servicenow://USER@INSTANCE";

/// The most rows that the Table API returns by default.
const PAGE_MAX: usize = 10_000;

const BASIC_LOGIN_ADVICE: &str = "Check the user in the URL and the password in --password-file. An instance that \
    restricts basic authentication also refuses a correct password: give the user the role snc_basic_auth_api_access, \
    or use OAuth with client_id and client_secret_file in the URL.";

/// Which files are downloaded. A file is held in memory several times.
#[derive(Clone, Copy)]
pub(crate) struct FileLimit {
    pub(crate) bytes: u64,
    /// Whether the user has accepted that larger ones are left out.
    pub(crate) skips_larger: bool,
}

impl FileLimit {
    const DEFAULT_BYTES: u64 = 64 << 20;

    /// The largest upload that an instance accepts by default.
    pub(crate) const MAX: Self = Self { bytes: 1 << 30, skips_larger: false };
}

/// An instance, and what to capture of it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) http: HttpEndpoint,
    /// Tables besides the CMDB's.
    pub(crate) tables: Vec<String>,
    pub(crate) exclude: Vec<String>,
    /// Each with its table.
    pub(crate) excluded_fields: Vec<(String, String)>,
    pub(crate) file_limit: FileLimit,
    /// The interval between full scans; zero for no increments.
    pub(crate) full_scan: Duration,
    pub(crate) page_size: usize,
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
            (None, None) if http.user().is_some() => http.advise_on_login(BASIC_LOGIN_ADVICE),
            (None, None) => {}
            _ => {
                return Err(parameters
                    .error("OAuth is only partly configured")
                    .advise("Give both client_id and client_secret_file."));
            }
        }
        let tables = parameters.value("tables", "table names, separated by commas", |text| names(text, 1))?;
        let exclude =
            parameters.value("exclude", "TABLE or TABLE.FIELD, separated by commas", |text| names(text, 2))?;
        let (tables, mut exclude) = (tables.unwrap_or_default(), exclude.unwrap_or_default());
        let fields = exclude.iter().filter_map(|name| name.split_once('.'));
        let excluded_fields = fields.map(|(table, field)| (table.to_owned(), field.to_owned())).collect();
        exclude.retain(|name| is_name(name));
        let bytes = |text: &str| parse_bytes(text).ok().filter(|bytes| *bytes <= FileLimit::MAX.bytes);
        let bytes =
            parameters.value("max_file_size", "a size of up to 1GiB", bytes)?.unwrap_or(FileLimit::DEFAULT_BYTES);
        let file_limit = FileLimit { bytes, skips_larger: parameters.switch("skip_large_files")? };
        let full_scan = parameters.duration("full_scan")?.unwrap_or(Duration::from_hours(7 * 24));
        let size = |text: &str| text.parse().ok().filter(|size| (1..=PAGE_MAX).contains(size));
        let page_size = parameters.value("page_size", "a number from 1 to 10000", size)?.unwrap_or(500);
        parameters.finish()?;
        Ok(Self { http, tables, exclude, excluded_fields, file_limit, full_scan, page_size })
    }

    pub(crate) fn with(self, options: &ConnectOptions) -> Self {
        Self { http: self.http.with(options), ..self }
    }
}

/// A list of names, each of up to so many parts with dots between them.
fn names(text: &str, parts: usize) -> Option<Vec<String>> {
    text.split(',').map(str::trim).map(|it| it.splitn(parts, '.').all(is_name).then(|| it.to_owned())).collect()
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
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
