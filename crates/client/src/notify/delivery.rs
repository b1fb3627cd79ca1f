//! The HTTP requests to a webhook and a heartbeat URL.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{RequestBuilder, StatusCode, Url};
use serde_json::{Value, json};
use strongroom_core::error::Code;
use strongroom_host::chain_of;
use tokio::runtime::Runtime;

use super::alerts::Event;
use super::settings::Target;
use crate::failure::{Attempt as _, Failure};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The domains of Microsoft Teams webhooks. Teams workflows show only adaptive cards.
const TEAMS_DOMAINS: [&str; 4] =
    [".webhook.office.com", ".logic.azure.com", ".logic.azure.us", ".api.powerplatform.com"];

/// A request that failed. The message never contains the URL's path.
#[derive(Debug, thiserror::Error)]
#[error("{server}: {why}")]
pub(super) struct Undelivered {
    server: String,
    why: String,
    /// The server refused this body, so sending it again is pointless.
    pub(super) is_final: bool,
}

/// Sends requests, one at a time.
pub(super) struct Sender {
    http: reqwest::Client,
    runtime: Runtime,
}

impl Sender {
    pub(super) fn new() -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        // A redirect would turn a POST into a GET, whose success means nothing.
        let http = reqwest::Client::builder().timeout(REQUEST_TIMEOUT).redirect(reqwest::redirect::Policy::none());
        let http = http.user_agent(concat!("strongroom/", env!("CARGO_PKG_VERSION"))).build().map_err(|error| {
            Failure::because(Code::NotificationFailed, "can't set up the HTTP client", error)
                .advise("Install the system's CA certificates (the package ca-certificates).")
        })?;
        Ok(Self { http, runtime: runtime.attempt(|| "failed to start the async runtime")? })
    }

    /// Posts an event.
    pub(super) fn post(&self, target: &Target, event: &Event) -> Result<(), Undelivered> {
        let request = self.http.post(&target.url).header(CONTENT_TYPE, "application/json");
        self.send(target, request.body(body(&target.url, event).to_string()))
    }

    /// Pings a heartbeat URL.
    pub(super) fn ping(&self, target: &Target) -> Result<(), Undelivered> {
        self.send(target, self.http.get(&target.url))
    }

    fn send(&self, target: &Target, request: RequestBuilder) -> Result<(), Undelivered> {
        let (why, is_final) = match self.runtime.block_on(async { request.send().await }).map(|it| it.status()) {
            Ok(status) if status.is_success() => return Ok(()),
            Ok(status) => {
                let refusals =
                    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];
                (format!("it answered {status}"), refusals.contains(&status))
            }
            Err(error) => (chain_of(&error.without_url()), false),
        };
        Err(Undelivered { server: target.shown(), why, is_final })
    }
}

/// The event's fields, with `text` for Slack and similar chats, and a card for Teams.
fn body(url: &str, event: &Event) -> Value {
    let text = event.text();
    let mut body = json!({
        "schema": "strongroom.notification",
        "schema_version": 1,
        // Slack reads these three characters as links and mentions.
        "text": text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
    });
    let mut extra = vec![serde_json::to_value(event).unwrap_or_default()];
    let is_teams = |url: Url| url.host_str().is_some_and(|host| TEAMS_DOMAINS.iter().any(|it| host.ends_with(it)));
    if Url::parse(url).is_ok_and(is_teams) {
        // Unlike a text block, a text run is not read as Markdown.
        let block = |line| json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": line }] });
        let card =
            json!({ "type": "AdaptiveCard", "version": "1.2", "body": text.lines().map(block).collect::<Vec<_>>() });
        let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
        extra.push(json!({ "type": "message", "attachments": [attachment] }));
    }
    if let Some(fields) = body.as_object_mut() {
        fields.extend(
            extra.iter().filter_map(Value::as_object).flatten().map(|(key, value)| (key.clone(), value.clone())),
        );
    }
    body
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;

    #[test]
    fn slack_gets_escaped_text_and_teams_a_card() {
        let event = Event { owner: Some("<!channel> & co".into()), ..Event::test(WallTime(0)) };
        let slack = body("https://hooks.slack.com/services/T/B/x", &event);
        assert!(slack["text"].as_str().unwrap().ends_with("Owner: &lt;!channel&gt; &amp; co"), "{slack}");
        assert_eq!((&slack["event"], slack.get("attachments")), (&json!("test"), None));
        let teams = body("https://prod-1.westeurope.logic.azure.com/workflows/x", &event);
        assert_eq!(teams["attachments"][0]["content"]["body"][1]["inlines"][0]["text"], "Owner: <!channel> & co");
    }
}
