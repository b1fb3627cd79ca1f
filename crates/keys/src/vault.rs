//! HashiCorp Vault: keys of the transit engine, and passwords in the KV store.
//!
//! `vault://HOST[:PORT]/MOUNT/KEY` names a key, and `vault://HOST[:PORT]/MOUNT/PATH` a secret. Without a host, `VAULT_ADDR`
//! applies.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use strongroom_api::Parameters;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use zeroize::Zeroizing;

use crate::http::{Endpoint, Reply};
use crate::provider::{Fault, Key, Provider, credential, variable};

const FORM: &str = "vault://HOST:8200/MOUNT/NAME";
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
const CERTIFICATE_ADVICE: &str =
    "Use vault:// with cert_file=FILE&key_file=FILE, or with VAULT_CLIENT_CERT and VAULT_CLIENT_KEY.";
const TEMPORARY_REDIRECT: u16 = 307;
/// How long the revocation of a token may delay the end of a command.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(3);

enum Login {
    /// The token in a file; without one, that of the `vault` command.
    Token(Option<PathBuf>),
    /// A role and the file of its proof, which are sent under these names to an auth method's mount.
    Method { mount: String, role: (&'static str, String), proof: (&'static str, PathBuf) },
    /// The client certificate. Without a role, Vault chooses one that trusts it.
    Certificate { mount: String, role: Option<String> },
}

struct Vault {
    endpoint: Endpoint,
    namespace: Option<String>,
    login: Login,
    token: Mutex<Option<Zeroizing<String>>>,
    /// The URL's path, without its leading slash.
    path: String,
}

/// Whether a text is a URL of Vault.
pub fn is_vault_url(text: &str) -> bool {
    text.starts_with("vault://") || text.starts_with("vault+http://")
}

fn parameters(url: &str) -> Result<Parameters, SourceError> {
    let Some(rest) = url.strip_prefix("vault:///") else { return Parameters::parse(url, FORM) };
    let address = variable("VAULT_ADDR").ok_or_else(|| {
        SourceError::engine(Code::Usage, "vault:///", "the URL has no host, and VAULT_ADDR is not set")
            .advise(format!("Write it as {FORM}."))
    })?;
    let address =
        address.trim_end_matches('/').replacen("https://", "vault://", 1).replacen("http://", "vault+http://", 1);
    Parameters::parse(&format!("{address}/{rest}"), FORM)
}

/// The files of the client certificate and its key.
fn client_certificate(parameters: &mut Parameters) -> Result<Option<(PathBuf, PathBuf)>, SourceError> {
    let has_tls = parameters.url.scheme() == "vault";
    let mut file =
        |name, default| parameters.path(name).or_else(|| variable(default).filter(|_| has_tls).map(PathBuf::from));
    match (file("cert_file", "VAULT_CLIENT_CERT"), file("key_file", "VAULT_CLIENT_KEY")) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) if has_tls => Ok(Some((certificate, key))),
        _ => Err(parameters.error("a client certificate needs TLS, and both of its files").advise(CERTIFICATE_ADVICE)),
    }
}

fn login(parameters: &mut Parameters, has_certificate: bool) -> Result<Login, SourceError> {
    let known = |text: &str| ["token", "approle", "kubernetes", "cert"].into_iter().find(|method| *method == text);
    let method = parameters.value("auth", "token, approle, kubernetes or cert", known)?.unwrap_or("token");
    let (role, proof) = match method {
        "approle" => (("role_id", parameters.text("role_id")), ("secret_id", parameters.path("secret_id_file"))),
        "kubernetes" => (
            ("role", parameters.text("role")),
            ("jwt", parameters.path("jwt_file").or(Some(SERVICE_ACCOUNT_TOKEN.into()))),
        ),
        "cert" if has_certificate => {
            let mount = parameters.text("auth_mount").unwrap_or_else(|| method.to_owned());
            return Ok(Login::Certificate { mount, role: parameters.text("role") });
        }
        "cert" => return Err(parameters.error("auth=cert needs a client certificate").advise(CERTIFICATE_ADVICE)),
        _ => return Ok(Login::Token(parameters.path("token_file"))),
    };
    let mount = parameters.text("auth_mount").unwrap_or_else(|| method.to_owned());
    let missing = |name: &str| {
        parameters
            .error(format!("auth={method} needs the parameter {name}"))
            .advise("Add it to the URL; see docs/guides/keys.md.")
    };
    let role = (role.0, role.1.ok_or_else(|| missing(role.0))?);
    Ok(Login::Method { mount, role, proof: (proof.0, proof.1.ok_or_else(|| missing("secret_id_file"))?) })
}

impl Vault {
    fn new(mut parameters: Parameters) -> Result<Self, SourceError> {
        let mut endpoint = Endpoint::new(Endpoint::server_of(&parameters)?, &mut parameters, variable("VAULT_CACERT"))?;
        let namespace = parameters.text("namespace").or_else(|| variable("VAULT_NAMESPACE"));
        let certificate = client_certificate(&mut parameters)?;
        let login = login(&mut parameters, certificate.is_some())?;
        if let Some((certificate, key)) = certificate {
            endpoint.connection.set_client_certificate(certificate, key);
        }
        let path = parameters.url.path().trim_matches('/').to_owned();
        if !path.contains('/') {
            return Err(parameters.error("the URL needs a mount and a name").advise(format!("Write it as {FORM}.")));
        }
        parameters.finish()?;
        Ok(Self { endpoint, namespace, login, token: Mutex::default(), path })
    }

    /// Posts a body, or else reads the path.
    ///
    /// A standby that does not forward requests redirects them to the active node. Like Vault's own client, this follows
    /// one redirect, and never from HTTPS to HTTP.
    fn send(&self, path: &str, token: Option<&str>, body: Option<&Value>) -> Result<Reply, SourceError> {
        let target = |reply: &Reply| reply.location.clone().filter(|_| reply.status == TEMPORARY_REDIRECT);
        let unavailable = |message: String| {
            SourceError::engine(Code::KeyProviderUnavailable, self.endpoint.base.as_str(), message)
                .advise("Give the active node's address in the URL, or correct api_addr in Vault's configuration.")
        };
        let reply = self.send_to(&self.endpoint, &self.endpoint.url(&format!("v1/{path}")), token, body)?;
        let Some(url) = target(&reply) else { return Ok(reply) };
        if !["https", self.endpoint.base.scheme()].contains(&url.scheme()) {
            return Err(unavailable(format!("it redirects to {url}, which does not use TLS")));
        }
        let active = Endpoint { base: url, ..self.endpoint.clone() };
        let reply = self.send_to(&active, active.base.as_str(), token, body)?;
        match target(&reply) {
            Some(_) => Err(unavailable(format!("it redirects to {}, which is a standby too", active.base))),
            None => Ok(reply),
        }
    }

    fn send_to(
        &self,
        endpoint: &Endpoint,
        url: &str,
        token: Option<&str>,
        body: Option<&Value>,
    ) -> Result<Reply, SourceError> {
        endpoint.send(|client| {
            let request = body.map_or_else(|| client.get(url), |body| client.post(url).body(body.to_string()));
            let headers = [("X-Vault-Token", token), ("X-Vault-Namespace", self.namespace.as_deref())];
            headers
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .fold(request, |it, (name, value)| it.header(name, value))
        })
    }

    fn log_in(&self) -> Result<Zeroizing<String>, SourceError> {
        match &self.login {
            Login::Token(Some(file)) => credential(file),
            Login::Token(None) => {
                let of_helper = || credential(&Path::new(&variable("HOME")?).join(".vault-token")).ok();
                variable("VAULT_TOKEN").map(Zeroizing::new).or_else(of_helper).ok_or_else(|| {
                    SourceError::engine(Code::KeyProviderDenied, self.endpoint.base.as_str(), "no token was given")
                        .advise("Set VAULT_TOKEN, or add token_file=FILE or auth=approle|kubernetes|cert to the URL.")
                })
            }
            Login::Method { mount, role, proof } => {
                self.log_in_at(mount, &json!({ role.0: role.1, proof.0: *credential(&proof.1)? }))
            }
            Login::Certificate { mount, role } => {
                self.log_in_at(mount, &json!({ "name": role.as_deref().unwrap_or_default() }))
            }
        }
    }

    fn log_in_at(&self, mount: &str, body: &Value) -> Result<Zeroizing<String>, SourceError> {
        self.send(&format!("auth/{mount}/login"), None, Some(body))?.text("/auth/client_token")
    }

    /// Revokes a token that a login created. If that fails, as it does for a batch token, the token expires with its TTL.
    fn log_out(&self, token: Option<Zeroizing<String>>) {
        if let Some(token) = token.filter(|_| !matches!(self.login, Login::Token(_))) {
            drop(self.send("auth/token/revoke-self", Some(&token), Some(&json!({}))));
        }
    }

    /// Sends a request with a token. One that is refused after it has worked may have expired, and is renewed once.
    fn request(&self, path: &str, body: Option<&Value>) -> Result<Reply, SourceError> {
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        let reply = token.as_ref().map(|token| self.send(path, Some(token), body)).transpose()?;
        if let Some(reply) = reply.filter(|reply| reply.status != 403) {
            return Ok(reply);
        }
        self.log_out(token.take());
        self.send(path, Some(token.insert(self.log_in()?)), body)
    }

    fn transit(&self, operation: &str, body: &Value) -> Result<Reply, SourceError> {
        let (mount, name) = self.path.rsplit_once('/').unwrap_or_default();
        self.request(&format!("{mount}/{operation}/{name}"), Some(body))
    }
}

impl Drop for Vault {
    fn drop(&mut self) {
        self.endpoint.timeout = self.endpoint.timeout.min(LOGOUT_TIMEOUT);
        let token = self.token.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        self.log_out(token);
    }
}

impl Provider for Vault {
    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, Fault> {
        // Encrypting would create a key whose name is mistyped, if the token may. Decrypting only reports it.
        let probe = self.transit("decrypt", &json!({ "ciphertext": "vault:v1:" }))?;
        if probe.reason().contains("not found") {
            probe.text("").map_err(|error| {
                error.advise("Check the mount and the key's name, or create the key in Vault first.")
            })?;
        }
        let body = json!({ "plaintext": STANDARD.encode(secret), "associated_data": STANDARD.encode(context) });
        Ok(self.transit("encrypt", &body)?.text("/data/ciphertext")?.as_bytes().to_vec())
    }

    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, Fault> {
        let body =
            json!({ "ciphertext": String::from_utf8_lossy(wrapped), "associated_data": STANDARD.encode(context) });
        let reply = self.transit("decrypt", &body)?;
        if reply.status == 400
            && ["authentication failed", "invalid ciphertext"].iter().any(|it| reply.reason().contains(it))
        {
            return Err(Fault::Mismatch);
        }
        Ok(reply.bytes("/data/plaintext", &STANDARD)?)
    }
}

pub(crate) fn transit_key(url: &str) -> Result<Key, SourceError> {
    let parameters = parameters(url)?;
    let server = parameters.url[url::Position::BeforeHost..url::Position::AfterPort].to_owned();
    let vault = Vault::new(parameters)?;
    let namespace = vault.namespace.as_ref().map_or_default(|it| format!("{}/", it.trim_matches('/')));
    Ok(Key { kind: "vault", id: format!("vault://{server}/{namespace}{}", vault.path), provider: Box::new(vault) })
}

/// Reads one field of a secret in a KV store of either version. The parameter `field` names it; the default is `password`.
pub fn read_secret(url: &str) -> Result<Zeroizing<String>, SourceError> {
    let mut parameters = parameters(url)?;
    let field = parameters.text("field").unwrap_or_else(|| "password".to_owned());
    let vault = Vault::new(parameters)?;
    let mounts = vault.request(&format!("sys/internal/ui/mounts/{}", vault.path), None)?;
    let mount = mounts.text("/data/path")?;
    let is_versioned = mounts.text("/data/options/version").is_ok_and(|version| *version == "2");
    let (path, pointer) = match vault.path.strip_prefix(mount.as_str()).filter(|_| is_versioned) {
        Some(name) => (format!("{}data/{name}", *mount), format!("/data/data/{field}")),
        None => (vault.path.clone(), format!("/data/{field}")),
    };
    let next = "Check the secret's path, its field (field=NAME in the URL), and that the login may read it.";
    vault.request(&path, None)?.text(&pointer).map_err(|error| error.advise(next))
}

/// A source's current password: the one in Vault if its `origin` is a URL, and otherwise the stored one.
pub fn password(
    origin: Option<&str>,
    stored: Option<&Zeroizing<String>>,
) -> Result<Option<Zeroizing<String>>, SourceError> {
    origin.filter(|origin| is_vault_url(origin)).map_or_else(|| Ok(stored.cloned()), |url| read_secret(url).map(Some))
}
