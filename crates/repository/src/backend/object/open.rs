//! Clients for the services, from a URL and credentials.
//!
//! Credentials come from the environment or the machine's own identity, as the service's other tools take them, or
//! from a file that the URL names, of lines `NAME=VALUE` with the names of the environment. None is ever logged.

use std::sync::Arc;

use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use strongroom_keys::aws_settings;
use strongroom_platform::clock::Clock;
use strongroom_platform::text_file;

use super::error::StoreError;
use super::location::{ObjectLocation, Service};
use super::lock_headers::LockConnector;
use super::rest::{Api, RestClient};
use super::s3::{Connector, S3Bucket, Signer};
use super::transport::Transport;

/// The default region.
const REGION: &str = "us-east-1";

/// A client.
pub(super) struct Opened {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) s3: Option<Arc<S3Bucket>>,
    pub(super) rest: Option<Arc<RestClient>>,
}

/// Creates the client for a location.
pub(super) fn open(location: &ObjectLocation, clock: Arc<dyn Clock>) -> Result<Opened, StoreError> {
    let transport = Transport::new(location).map_err(settings)?;
    match location.service {
        Service::S3 => s3(location, transport, clock),
        Service::Google => google(location, transport, clock),
        Service::Azure => azure(location, transport, clock),
    }
}

fn s3(location: &ObjectLocation, transport: Transport, clock: Arc<dyn Clock>) -> Result<Opened, StoreError> {
    let mut builder = AmazonS3Builder::new();
    for (key, value) in aws_settings::merge(&aws_settings::variables(), credentials(location)?) {
        builder = builder.with_config(key, value);
    }
    if let Some(region) = &location.region {
        builder = builder.with_region(region);
    }
    if let Some(endpoint) = &location.endpoint {
        // `AWS_ENDPOINT_URL_S3` outranks the general setting.
        builder = builder.with_endpoint(endpoint).with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    let builder = builder
        .with_bucket_name(&location.bucket)
        .with_client_options(transport.options.clone())
        .with_retry(transport.retry.clone())
        // With a checksum, the store rejects a part that was corrupted in transit. Puts with a retention require one.
        .with_checksum_algorithm(Checksum::SHA256);
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| REGION.to_owned());
    let plain = builder.clone().build().map_err(settings)?;
    let signer = Arc::new(Signer::new(Arc::clone(plain.credentials()), region));
    let client = transport.client().map_err(settings)?;
    let connector = Connector::new(transport, Arc::clone(&signer), location.retention, Arc::clone(&clock));
    let store = builder.with_credentials(Arc::clone(plain.credentials())).with_http_connector(connector);
    let store = store.build().map_err(settings)?;
    let bucket = S3Bucket::new(location.bucket.clone(), plain, signer, client, clock);
    Ok(Opened { store: Arc::new(store), s3: Some(Arc::new(bucket)), rest: None })
}

fn google(location: &ObjectLocation, transport: Transport, clock: Arc<dyn Clock>) -> Result<Opened, StoreError> {
    let mut builder = GoogleCloudStorageBuilder::from_env();
    for (key, value) in credentials::<GoogleConfigKey>(location)? {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = &location.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    let builder = builder.with_bucket_name(&location.bucket).with_client_options(transport.options.clone());
    let endpoint = builder.get_config_value(&GoogleConfigKey::BaseUrl);
    let endpoint = endpoint.as_deref().unwrap_or("https://storage.googleapis.com").trim_end_matches('/');
    // Files are deleted one at a time, and not every endpoint accepts batch requests.
    let builder = builder.with_retry(transport.retry.clone()).with_disable_bulk_delete(true);
    let plain = builder.clone().build().map_err(settings)?;
    let rest = Arc::new(RestClient {
        api: Api::Google(Arc::clone(plain.credentials())),
        url: format!("{endpoint}/storage/v1/b/{}", location.bucket),
        http: transport.client().map_err(settings)?,
        clock,
    });
    let connector = LockConnector { transport, rest: Arc::clone(&rest), retention: location.retention };
    let store = builder.with_credentials(Arc::clone(plain.credentials())).with_http_connector(connector);
    Ok(Opened { store: Arc::new(store.build().map_err(settings)?), s3: None, rest: Some(rest) })
}

fn azure(location: &ObjectLocation, transport: Transport, clock: Arc<dyn Clock>) -> Result<Opened, StoreError> {
    let mut builder = MicrosoftAzureBuilder::from_env();
    for (key, value) in credentials::<AzureConfigKey>(location)? {
        builder = builder.with_config(key, value);
    }
    if let Some(account) = &location.account {
        builder = builder.with_account(account);
    }
    if let Some(endpoint) = &location.endpoint {
        builder = builder.with_endpoint(endpoint.clone());
    }
    let builder = builder.with_container_name(&location.bucket).with_client_options(transport.options.clone());
    let account = builder.get_config_value(&AzureConfigKey::AccountName).unwrap_or_default();
    let endpoint = builder.get_config_value(&AzureConfigKey::Endpoint);
    let endpoint = endpoint.unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
    let builder = builder.with_retry(transport.retry.clone());
    let plain = builder.clone().build().map_err(settings)?;
    let rest = Arc::new(RestClient {
        api: Api::Azure { account, credentials: Arc::clone(plain.credentials()) },
        url: format!("{}/{}", endpoint.trim_end_matches('/'), location.bucket),
        http: transport.client().map_err(settings)?,
        clock,
    });
    let connector = LockConnector { transport, rest: Arc::clone(&rest), retention: location.retention };
    let store = builder.with_credentials(Arc::clone(plain.credentials())).with_http_connector(connector);
    Ok(Opened { store: Arc::new(store.build().map_err(settings)?), s3: None, rest: Some(rest) })
}

fn settings(source: object_store::Error) -> StoreError {
    StoreError::Settings { source: Box::new(source) }
}

/// The settings in the file of credentials, if the URL names one.
fn credentials<K: std::str::FromStr>(location: &ObjectLocation) -> Result<Vec<(K, String)>, StoreError> {
    let Some(file) = &location.credentials_file else { return Ok(Vec::new()) };
    let path = file.display().to_string();
    let text = text_file::read(file, text_file::SETTINGS_BYTES_MAX)
        .map_err(|source| StoreError::CredentialsFile { path: path.clone(), source })?;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty() && !line.starts_with('#'));
    lines
        .map(|(number, line)| {
            let unknown = || StoreError::CredentialsLine { path: path.clone(), line: number };
            let (name, value) = line.split_once('=').ok_or_else(unknown)?;
            let key = name.trim().to_ascii_lowercase().parse().map_err(|_| unknown())?;
            Ok((key, value.trim().to_owned()))
        })
        .collect()
}
