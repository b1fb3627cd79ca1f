//! The connector for `atlas+https://` URLs and `atlas:FILE.zip`.

use std::path::{Path, PathBuf};

use strongroom_api::{InPlace, resolve_files};
use strongroom_connector::checks::Checks;
use strongroom_connector::export::SqlWriter;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::paths::{absolute_url, file_name, missing_file};
use strongroom_connector::redact::redact_url;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::error::Code;

use crate::endpoint::{Endpoint, FORM, with_standby_parameter};
use crate::source::AtlasSource;
use crate::{ENGINE, checks, export};

/// Apache Atlas.
#[derive(Clone, Copy, Debug)]
pub struct AtlasConnector;

/// The path in the URL of an archive; `None` for the URL of a server.
fn archive_path(url: &str) -> Option<&Path> {
    let rest = url.strip_prefix("atlas:")?;
    rest.strip_prefix("//").map_or(Some(rest), |path| path.starts_with('/').then_some(path)).map(Path::new)
}

fn scratch_dir(options: &ConnectOptions) -> PathBuf {
    options.scratch_dir.clone().unwrap_or_else(std::env::temp_dir)
}

fn endpoint(url: &str, options: &ConnectOptions) -> Result<Endpoint, SourceError> {
    if archive_path(url).is_some() {
        let error = SourceError::engine(Code::Usage, url, "an archive can't be restored into");
        return Err(error.advise("Write a new one: strongroom export SNAPSHOT --format atlas --output FILE.zip"));
    }
    let endpoint = Endpoint::parse(url)?;
    Ok(Endpoint { http: endpoint.http.with(options), scratch_dir: scratch_dir(options), ..endpoint })
}

impl Connector for AtlasConnector {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn url_form(&self) -> &'static str {
        FORM
    }

    fn accepts(&self, url: &str) -> bool {
        ["atlas:", "atlas+http:", "atlas+https:"].iter().any(|scheme| url.starts_with(scheme))
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(match archive_path(url) {
            Some(path) => AtlasSource::Archive { path: path.to_owned(), scratch_dir: scratch_dir(options) },
            None => AtlasSource::Server(Box::new(endpoint(url, options)?)),
        }))
    }

    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(InPlace(endpoint(url, options)?)))
    }

    fn live_target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Ok(Box::new(InPlace(endpoint(url, options)?)))
    }

    fn redact(&self, url: &str) -> String {
        if archive_path(url).is_some() { url.to_owned() } else { redact_url(&with_standby_parameter(url)) }
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        match archive_path(url) {
            Some(path) => absolute_url(ENGINE, path),
            None => Endpoint::parse(url).map(|_| resolve_files(&with_standby_parameter(url))),
        }
    }

    fn default_name<'u>(&self, url: &'u str) -> &'u str {
        if archive_path(url).is_some() { file_name(url) } else { ENGINE }
    }

    fn warnings(&self, url: &str) -> Vec<String> {
        match archive_path(url) {
            Some(path) => Vec::from_iter((!path.exists()).then(|| missing_file(path))),
            None => Endpoint::parse(url).map_or_default(|endpoint| endpoint.http.warnings()),
        }
    }

    fn server(&self, url: &str) -> Result<Option<String>, SourceError> {
        archive_path(url).is_none().then(|| Ok(Endpoint::parse(url)?.servers())).transpose()
    }

    fn check_reads(&self, url: &str, options: &ConnectOptions, checks: &mut Checks) -> Result<(), SourceError> {
        if archive_path(url).is_some() { Ok(()) } else { checks::reads(&endpoint(url, options)?, checks) }
    }

    fn check_writes(
        &self,
        url: &str,
        options: &ConnectOptions,
        marker: &str,
        checks: &mut Checks,
    ) -> Result<(), SourceError> {
        checks::writes(&endpoint(url, options)?, marker, checks)
    }

    fn write_check_plan(&self) -> Option<&'static str> {
        Some("Creates, changes, deletes and purges three entities of the type DataSet and one of the type Process.")
    }

    fn archive_writer(&self) -> Option<SqlWriter> {
        Some(export::write)
    }
}
