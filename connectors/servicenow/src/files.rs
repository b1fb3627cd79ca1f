//! Downloads and uploads files through the Attachment API.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_api::Request;
use strongroom_api::document::{Document, field};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use crate::endpoint::FileLimit;
use crate::instance::{Instance, Query, SYS_ID};

pub(crate) const TABLE: &str = "sys_attachment";
pub(crate) const OWNER: &str = "table_sys_id";
pub(crate) const FILE_NAME: &str = "file_name";
pub(crate) const CONTENT_TYPE: &str = "content_type";

const DOWNLOAD_ATTEMPTS: usize = 2;

/// Downloads the content for a row of [`TABLE`]. If there is none, a finding says why, unless it was just deleted.
pub(crate) fn download(
    instance: &Instance,
    row: &Document,
    limit: FileLimit,
    findings: &mut Vec<Finding>,
) -> Result<Option<Vec<u8>>, SourceError> {
    let [id, name, owner, size] = [SYS_ID, FILE_NAME, OWNER, "size_bytes"].map(|it| field(row, it));
    let (file, size) = (format!("{name} of {owner}"), size.parse::<u64>().ok());
    if let Some(size) = size.filter(|size| *size > limit.bytes) {
        findings.push(too_large(&file, size, limit));
        return Ok(None);
    }
    let request = Request::new("GET", &["api", "now", "attachment", id, "file"]).header("Accept", "*/*");
    let (mut reason, mut content) = (String::new(), Vec::new());
    for _ in 0..DOWNLOAD_ATTEMPTS {
        let response = instance.http.download_to(&request, &mut content)?;
        if !response.is_success() {
            reason = response.reason();
        } else if let Some(size) = size.filter(|size| *size != content.len() as u64) {
            reason = format!("expected {size} bytes, received {}", content.len());
        } else {
            return Ok(Some(content));
        }
    }
    if !instance.rows_among(Query::ids(TABLE, ""), SYS_ID, &[id])?.is_empty() {
        findings.push(Finding::incomplete(TABLE, format!("{file} can't be downloaded: {reason}")));
    }
    Ok(None)
}

/// The URL parameter that admits a file of this size.
pub(crate) fn size_parameter(bytes: u64) -> String {
    format!("max_file_size={}MiB", bytes.div_ceil(1 << 20))
}

fn too_large(file: &str, size: u64, limit: FileLimit) -> Finding {
    let what = format!("{file} has {size} bytes, and the limit is {}", limit.bytes);
    if limit.skips_larger {
        return Caveat::NotCaptured.note(TABLE, format!("{what}. The URL sets skip_large_files"));
    }
    let capture = if size > FileLimit::MAX.bytes {
        String::new()
    } else {
        format!("{} to capture it, or ", size_parameter(size))
    };
    Finding::incomplete(
        TABLE,
        format!("{what}. In the URL, set {capture}skip_large_files=true to leave such files out"),
    )
}

/// A file as a record holds it.
#[derive(Clone, Copy)]
pub(crate) struct File<'a> {
    pub(crate) name: &'a str,
    pub(crate) media_type: &'a str,
    pub(crate) base64: &'a str,
}

impl File<'_> {
    pub(crate) fn size(self) -> u64 {
        self.base64.trim_end_matches('=').len() as u64 * 3 / 4
    }

    /// The request that attaches it to a row.
    pub(crate) fn upload(self, table: &str, id: &str) -> Result<Request, String> {
        let content = STANDARD.decode(self.base64).map_err(|error| format!("its content is not Base64: {error}"))?;
        let request = Request::new("POST", &["api", "now", "attachment", "file"])
            .query("table_name", table)
            .query(OWNER, id)
            .query(FILE_NAME, self.name)
            .body("application/octet-stream", content)
            .not_idempotent()
            .long_running();
        let is_valid = !self.media_type.is_empty() && self.media_type.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        Ok(if is_valid { request.header("Content-Type", self.media_type) } else { request })
    }
}
