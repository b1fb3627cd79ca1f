//! Obtains the access token for the header `Token`, from a refresh token, an OAuth client or a file.

use std::path::PathBuf;

use strongroom_api::{
    Authenticator, Credentials, HttpClient, HttpEndpoint, Json, OAuthClient, Parameters, Request, Response, read_secret,
};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;

const CHOICES: &str =
    "Add ?user_id=ID&refresh_token_file=FILE to the URL, or ?client_id=ID&client_secret_file=FILE for OAuth.";

pub(crate) enum Login {
    Refresh(RefreshToken),
    OAuth(OAuthClient),
    AccessToken(PathBuf),
}

pub(crate) struct RefreshToken {
    user_id: u64,
    /// Without a file, the password is the token.
    file: Option<PathBuf>,
}

impl Login {
    pub(crate) fn parse(parameters: &mut Parameters, http: &HttpEndpoint) -> Result<Option<Self>, SourceError> {
        let user = parameters.text("user_id").or_else(|| http.user().map(str::to_owned));
        let file = parameters.path("refresh_token_file");
        let client = (parameters.text("client_id"), parameters.path("client_secret_file"));
        Ok(match (user, file, client, http.token_file()) {
            (Some(user), file, (None, None), None) => {
                let user_id = user.parse().map_err(|_| {
                    let next = "Give the number at the end of the user's profile address, /user/ID/.";
                    parameters.error(format!("the user id {user} is not a number")).advise(next)
                })?;
                Some(Self::Refresh(RefreshToken { user_id, file }))
            }
            (None, None, (Some(id), Some(secret_file)), None) => {
                Some(Self::OAuth(OAuthClient { path: "oauth/v2/token", id, secret_file }))
            }
            (None, None, (None, None), Some(file)) => Some(Self::AccessToken(file.to_owned())),
            _ => None,
        })
    }

    pub(crate) fn missing(place: String) -> SourceError {
        SourceError::engine(Code::Usage, place, "the URL must give exactly one complete login").advise(CHOICES)
    }

    /// What to do when the login is refused or about to expire.
    pub(crate) fn renewal(&self, place: &str) -> String {
        match self {
            Self::Refresh(RefreshToken { user_id, file }) => {
                let file = file.as_ref().map_or("the password file".to_owned(), |file| file.display().to_string());
                format!("Create a refresh token for user {user_id} at {place}/account/auth, and write it to {file}.")
            }
            Self::OAuth(client) => format!("Check client_id and the secret in {}.", client.secret_file.display()),
            Self::AccessToken(file) => format!("Write a current access token to {}.", file.display()),
        }
    }

    /// When a person must have renewed the login.
    pub(crate) fn expiry(&self, client: &HttpClient) -> Result<Option<WallTime>, SourceError> {
        let Self::Refresh(token) = self else { return Ok(None) };
        Ok(WallTime::parse(self.exchange(token, client, "validateRefreshToken")?.get("token_expires_at").text()))
    }

    fn exchange(&self, token: &RefreshToken, client: &HttpClient, action: &str) -> Result<Json, SourceError> {
        let secret = match &token.file {
            Some(file) => Json::from(read_secret(file)?.as_str()),
            None => client.endpoint().password().ok_or_else(|| Self::missing(client.place()))?.into(),
        };
        let body = Json::object([("refresh_token", secret), ("user_id", Json::Raw(token.user_id.to_string()))]);
        let response = client.send_anonymous(&Request::new("POST", &["integration", "v1", action, ""]).json(body))?;
        // A refusal may have a successful HTTP status.
        let has_failed = Json::parse(&response.body).is_ok_and(|body| body.get("status").text() == "failed");
        if has_failed || matches!(response.status, 400 | 401 | 403) {
            return Err(client.login_refused(&response));
        }
        let answer = response.json()?;
        let status = answer.get("token_status").text().to_ascii_lowercase();
        if status.is_empty() || status == "active" {
            return Ok(answer);
        }
        let error = SourceError::engine(Code::SourceLogin, client.place(), format!("the refresh token is {status}"));
        Err(error.advise(self.renewal(&client.place())))
    }
}

impl Authenticator for Login {
    fn log_in(&self, client: &HttpClient) -> Result<Credentials, SourceError> {
        let header = |token: &str| Credentials::default().header("Token", token);
        Ok(match self {
            Self::Refresh(token) => {
                self.exchange(token, client, "validateRefreshToken")?;
                header(self.exchange(token, client, "createAPIAccessToken")?.get("api_access_token").text())
            }
            Self::OAuth(oauth) => header(&client.oauth_token(oauth)?),
            Self::AccessToken(file) => header(&read_secret(file)?),
        })
    }

    /// Alation answers 403 both without a valid token and without a permission.
    fn is_expired(&self, response: &Response) -> bool {
        let is_about_login = || {
            let reason = response.reason().to_lowercase();
            ["authentication", "expired", "invalid"].iter().any(|word| reason.contains(word))
        };
        response.status == 401 || (response.status == 403 && is_about_login())
    }

    fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::Refresh(token) => token.file.iter().cloned().collect(),
            Self::OAuth(client) => vec![client.secret_file.clone()],
            Self::AccessToken(_) => Vec::new(),
        }
    }
}
