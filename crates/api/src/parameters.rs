//! Parses a source's URL and its query parameters. A parameter that nobody asks for is an error.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use strongroom_connector::redact::redact_url;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::input::seconds_or_duration;
use url::Url;

/// A URL, and the parameters that have not been taken yet.
pub struct Parameters {
    /// The whole URL.
    pub url: Url,
    values: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl Parameters {
    /// Parses a URL with a host. `form` is an example for error messages.
    pub fn parse(text: &str, form: &str) -> Result<Self, SourceError> {
        let invalid = |why: String| {
            SourceError::engine(Code::Usage, redact_url(text), format!("the URL is not valid: {why}"))
                .advise(format!("Write it as {form}, with special characters percent-encoded."))
        };
        let url = Url::parse(text).map_err(|error| invalid(error.to_string()))?;
        if url.host_str().is_none_or(str::is_empty) {
            return Err(invalid("it has no host".to_owned()));
        }
        if url.fragment().is_some() {
            return Err(invalid("it contains #".to_owned()));
        }
        Ok(Self { values: url.query_pairs().into_owned().collect(), url, known: Vec::new() })
    }

    /// A text.
    pub fn text(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        self.values.remove(name)
    }

    /// The path of a file.
    pub fn path(&mut self, name: &'static str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from)
    }

    /// A value that `parse` accepts; `expected` describes those.
    pub fn value<T>(
        &mut self,
        name: &'static str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, SourceError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let invalid = || self.error(format!("the value of {name} is not valid")).advise(format!("Give {expected}."));
        parse(text.trim()).map(Some).ok_or_else(invalid)
    }

    /// A duration.
    pub fn duration(&mut self, name: &'static str) -> Result<Option<Duration>, SourceError> {
        let parse = |text: &str| seconds_or_duration(text).ok().filter(|seconds| u32::try_from(*seconds).is_ok());
        Ok(self.value(name, "a duration such as 90s, 15m or 7d", parse)?.map(Duration::from_secs))
    }

    /// A switch that is off by default.
    pub fn switch(&mut self, name: &'static str) -> Result<bool, SourceError> {
        Ok(self.value(name, "true or false", |text| text.to_ascii_lowercase().parse().ok())?.unwrap_or(false))
    }

    /// Fails if a parameter was not taken.
    pub fn finish(self) -> Result<(), SourceError> {
        let Some(unknown) = self.values.keys().next() else { return Ok(()) };
        let error = self.error(format!("the URL has the unknown parameter {unknown}"));
        Err(error.advise(format!("Use only these: {}.", self.known.join(", "))))
    }

    /// A usage error about the URL.
    pub fn error(&self, message: impl Into<String>) -> SourceError {
        SourceError::engine(Code::Usage, redact_url(self.url.as_str()), message)
    }
}

/// A part of a URL without its percent-encoding.
pub fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Whether a URL names this machine.
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}

/// A URL whose `*_file` parameters are absolute paths.
pub fn resolve_files(text: &str) -> String {
    let is_relative = |name: &str, value: &str| name.ends_with("_file") && !value.starts_with('/');
    let Ok(mut url) = Url::parse(text) else { return text.to_owned() };
    let mut pairs: Vec<(String, String)> = url.query_pairs().into_owned().collect();
    if !pairs.iter().any(|(name, value)| is_relative(name, value)) {
        return text.to_owned();
    }
    for (name, value) in &mut pairs {
        if is_relative(name, value)
            && let Ok(path) = std::path::absolute(&value)
        {
            *value = path.display().to_string();
        }
    }
    url.query_pairs_mut().clear().extend_pairs(pairs);
    url.into()
}
