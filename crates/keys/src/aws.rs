//! AWS KMS: `awskms:KEY`, where `KEY` is the id, the ARN or `alias/NAME` of a symmetric key.
//!
//! Credentials are found as for a depot in S3.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer};
use object_store::client::HttpRequestBody;
use serde_json::{Value, json};
use strongroom_api::Parameters;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use url::Url;
use zeroize::Zeroizing;

use crate::aws_settings;
use crate::http::{Endpoint, Reply};
use crate::provider::{Fault, Key, Provider, variable};

const FORM: &str = "awskms:alias/NAME?region=REGION";

struct Kms {
    endpoint: Endpoint,
    region: String,
    key: String,
}

pub(crate) fn key(url: &str) -> Result<Key, SourceError> {
    let rest = url.trim_start_matches("awskms:").trim_start_matches('/');
    let (key, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut parameters = Parameters::parse(&format!("awskms:///{key}?{query}").replacen("//", "//kms", 1), FORM)?;
    let of_arn = key.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(2)).map(str::to_owned);
    let region = of_arn
        .or(parameters.text("region"))
        .or_else(|| variable("AWS_REGION"))
        .or_else(|| variable("AWS_DEFAULT_REGION"));
    let is_valid = |region: &String| !key.is_empty() && region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let incomplete = || {
        parameters
            .error("the URL needs a key and a region")
            .advise(format!("Write it as {FORM}, or give the key's ARN."))
    };
    let region = region.filter(is_valid).ok_or_else(incomplete)?;
    let base = parameters
        .text("endpoint")
        .or_else(|| variable("AWS_ENDPOINT_URL_KMS"))
        .or_else(|| variable("AWS_ENDPOINT_URL"));
    let base = Url::parse(&base.unwrap_or_else(|| format!("https://kms.{region}.{}", domain_of(&region))))
        .ok()
        .filter(Url::has_host);
    let base = base.ok_or_else(|| parameters.error("the endpoint is not a URL").advise("Write it as https://HOST."))?;
    let endpoint = Endpoint::new(base, &mut parameters, variable("AWS_CA_BUNDLE"))?;
    parameters.finish()?;
    let id = if key.starts_with("arn:") { format!("awskms:{key}") } else { format!("awskms:{key}?region={region}") };
    Ok(Key { kind: "aws-kms", id, provider: Box::new(Kms { endpoint, region, key: key.to_owned() }) })
}

/// The domain of a region's partition.
fn domain_of(region: &str) -> &'static str {
    match region.split('-').next() {
        Some("eusc") => "amazonaws.eu",
        Some("cn") => "amazonaws.com.cn",
        _ => "amazonaws.com",
    }
}

impl Kms {
    /// Calls an operation under an encryption context that stands for `context`.
    fn call(&self, operation: &str, mut body: Value, context: &[u8]) -> Result<Reply, SourceError> {
        let denied = |error: &dyn std::fmt::Display| {
            SourceError::engine(
                Code::KeyProviderDenied,
                self.endpoint.base.as_str(),
                format!("can't sign the request: {error}"),
            )
            .advise(
                "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE to a profile with an access key, \
                 or run on a host with an IAM role.",
            )
        };
        let settings = aws_settings::merge(&aws_settings::variables(), Vec::new()).into_iter();
        let builder = settings.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value));
        // The S3 client is never used: it only finds the credentials.
        let finder =
            builder.with_bucket_name("unused").with_region(&self.region).build().map_err(|error| denied(&error))?;
        let credential = self.endpoint.run(finder.credentials().get_credential())?.map_err(|error| denied(&error))?;
        let context = json!({ "strongroom": STANDARD.encode(digest(&SHA256, context)) });
        if let Some(members) = body.as_object_mut() {
            members.insert("EncryptionContext".to_owned(), context);
        }
        let (url, body) = (self.endpoint.url(""), body.to_string());
        let request = http::Request::post(&url).header("content-type", "application/x-amz-json-1.1");
        let request = request.header("x-amz-target", format!("TrentService.{operation}"));
        let mut request = request.body(HttpRequestBody::from(body.clone())).map_err(|error| denied(&error))?;
        AwsAuthorizer::new(&credential, "kms", &self.region)
            .try_authorize(&mut request, None)
            .map_err(|error| denied(&error))?;
        self.endpoint.send(|client| client.post(&url).headers(request.headers().clone()).body(body.clone()))
    }

    fn decrypt(&self, body: Value, context: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        let reply = self.call("Decrypt", body, context)?;
        if ["InvalidCiphertextException", "IncorrectKeyException"].iter().any(|it| reply.reason().contains(it)) {
            return Err(Fault::Mismatch);
        }
        Ok(reply.bytes("/Plaintext", &STANDARD)?)
    }
}

impl Provider for Kms {
    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, Fault> {
        let body = json!({ "KeyId": self.key, "Plaintext": STANDARD.encode(secret) });
        Ok(self.call("Encrypt", body, context)?.bytes("/CiphertextBlob", &STANDARD)?.to_vec())
    }

    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        self.decrypt(json!({ "KeyId": self.key, "CiphertextBlob": STANDARD.encode(wrapped) }), context)
    }

    /// The ciphertext names the key that made it, and KMS uses that one if the request names none. The alias is tried
    /// first, because a policy may allow requests only through it.
    fn unwrap_named(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        match self.unwrap(context, wrapped) {
            Err(Fault::Failed(error)) if error.code() == Code::KeyProviderUnavailable => Err(error.into()),
            Err(_) if self.key.contains("alias/") => {
                self.decrypt(json!({ "CiphertextBlob": STANDARD.encode(wrapped) }), context)
            }
            unwrapped => unwrapped,
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_partition_has_its_own_domain() {
        let domains = ["eu-central-1", "eusc-de-east-1", "cn-north-1"].map(super::domain_of);
        assert_eq!(domains, ["amazonaws.com", "amazonaws.eu", "amazonaws.com.cn"]);
    }
}
