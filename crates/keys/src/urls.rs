//! Selects and opens the provider that a URL names.

use std::sync::Arc;
use strongroom_api::decoded;
use strongroom_connector::source::SourceError;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::seal::KeyService;
use url::form_urlencoded::byte_serialize;

use crate::{aws, azure, pkcs11, vault};

const SCHEMES: [&str; 6] = ["vault", "vault+http", "awskms", "azurekv", "azurekv+http", "pkcs11"];

/// Whether a text is meant as a provider's URL, and not as the path of a key file.
pub fn is_provider_url(text: &str) -> bool {
    text.split_once(':')
        .is_some_and(|(scheme, rest)| SCHEMES.contains(&scheme) || (rest.starts_with("//") && !scheme.contains('/')))
}

/// The key that a URL names.
pub fn open(url: &str, entropy: Arc<dyn Entropy>) -> Result<Arc<dyn KeyService>, SourceError> {
    let key = match url.split([':', '+']).next().filter(|_| SCHEMES.iter().any(|it| url.starts_with(&format!("{it}:"))))
    {
        Some("vault") => vault::transit_key(url),
        Some("awskms") => aws::key(url),
        Some("azurekv") => azure::key(url),
        Some("pkcs11") => pkcs11::key(url, entropy),
        _ => Err(SourceError::engine(
            Code::Usage,
            url.split(':').next().unwrap_or_default(),
            "there is no such key provider",
        )
        .advise("Give the path of a key file, or a URL that starts with vault://, awskms:, azurekv:// or pkcs11:.")),
    };
    Ok(Arc::new(key?))
}

/// A URL with absolute paths in its parameters, so that it can be stored and used from another working directory.
pub fn with_absolute_paths(url: &str) -> String {
    let (Some((key, query)), Ok(directory)) = (url.split_once('?'), std::env::current_dir()) else {
        return url.to_owned();
    };
    let encoded: String = byte_serialize(directory.as_os_str().as_encoded_bytes()).collect();
    let directory = encoded.replace("%2F", "/").replace('+', "%20");
    let resolve = |parameter: &str| {
        let (name, value) = parameter.split_once('=')?;
        let value = if name == "pin-source" { value.trim_start_matches("file:") } else { value };
        // The dynamic loader searches for a module that is given by its name alone.
        let is_path = name.ends_with("_file") || name == "pin-source" || (name == "module-path" && value.contains('/'));
        (is_path && !decoded(value).starts_with('/')).then(|| format!("{name}={directory}/{value}"))
    };
    let parameters: Vec<_> = query.split('&').map(|it| resolve(it).unwrap_or_else(|| it.to_owned())).collect();
    format!("{key}?{}", parameters.join("&"))
}
