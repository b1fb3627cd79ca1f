//! Downloads a provider's metadata.

use std::path::PathBuf;
use std::time::Duration;

use strongroom_api::connection::{ConnectionSettings, root_cause};
use url::Url;

/// Large enough for the metadata of a whole federation.
const BYTES_MAX: usize = 256 << 20;

/// The document at a URL, or why there is none.
pub(super) fn get(url: &Url, ca_file: Option<PathBuf>, timeout: Duration) -> Result<Vec<u8>, String> {
    let client = ConnectionSettings::new(ca_file, None).client(url).map_err(|error| error.to_string())?;
    let request = async {
        let mut response = client.get(url.clone()).timeout(timeout).send().await.map_err(|it| root_cause(&it))?;
        if !response.status().is_success() {
            let location = response.headers().get("location").and_then(|it| it.to_str().ok());
            let redirect = location.map_or_default(|to| format!(", a redirect to {to}"));
            return Err(format!("the server returned HTTP {}{redirect}", response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|it| root_cause(&it))? {
            body.extend_from_slice(&chunk);
            if body.len() > BYTES_MAX {
                return Err("it is larger than 256 MiB".to_owned());
            }
        }
        Ok(body)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("failed to start the async runtime: {error}"))?;
    let body = runtime.block_on(request);
    // A name lookup that hangs must not outlast the timeout.
    runtime.shutdown_background();
    body
}
