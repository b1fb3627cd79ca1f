//! The HTTP requests to a webhook and a heartbeat URL.

use reqwest::Url;
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};

use crate::grouping::Notification;
use crate::http_server::HttpServer;
use crate::settings::Target;
use crate::transport::{Http, Undelivered};

pub(super) const USAGE: &str = "Give a URL that starts with https:// or http://.";
/// The domains of Microsoft Teams webhooks. Teams workflows show only adaptive cards.
const TEAMS_DOMAINS: [&str; 4] =
    [".webhook.office.com", ".logic.azure.com", ".logic.azure.us", ".api.powerplatform.com"];

pub(super) fn validate(target: &Target) -> Result<(), String> {
    HttpServer::of_webhook(&target.url).map(drop)
}

/// Whether it gets one request for each group. A program may look for one kind or source, so it gets every event.
pub(super) fn takes_groups(target: &Target) -> bool {
    let is_chat = |host: &str| {
        host == "hooks.slack.com" || host.ends_with(".webhook.office.com") || host.ends_with(".api.powerplatform.com")
    };
    Url::parse(&target.url).is_ok_and(|url| {
        url.fragment().unwrap_or_default().split('&').any(|it| it == "grouped") || url.host_str().is_some_and(is_chat)
    })
}

/// Posts an event.
pub(super) fn post(
    http: &Http,
    target: &Target,
    event: &Notification,
    checkpoint: Option<&str>,
) -> Result<(), Undelivered> {
    let mut body = body(&target.url, event);
    if let Some((fields, checkpoint)) = body.as_object_mut().zip(checkpoint) {
        fields.insert("checkpoint".to_owned(), checkpoint.into());
    }
    let body = body.to_string();
    http.send(&HttpServer::of_webhook(&target.url)?, |client| {
        client.post(&target.url).header(CONTENT_TYPE, "application/json").body(body)
    })
}

/// Pings a heartbeat URL.
pub(super) fn ping(http: &Http, target: &Target) -> Result<(), Undelivered> {
    http.send(&HttpServer::of_webhook(&target.url)?, |client| client.get(&target.url))
}

/// The event's fields, with `text` for Slack and similar chats, and a card for Teams.
fn body(url: &str, event: &Notification) -> Value {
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
    use crate::alerts::Event;

    #[test]
    fn slack_gets_escaped_text_and_teams_a_card() {
        let event = Event { owner: Some("<!channel> & co".into()), ..Event::test(WallTime(0)) }.into();
        let slack = body("https://hooks.slack.com/services/T/B/x", &event);
        assert!(slack["text"].as_str().unwrap().ends_with("Owner: &lt;!channel&gt; &amp; co"), "{slack}");
        assert_eq!((&slack["event"], slack.get("attachments")), (&json!("test"), None));
        let teams = body("https://prod-1.westeurope.logic.azure.com/workflows/x", &event);
        assert_eq!(teams["attachments"][0]["content"]["body"][1]["inlines"][0]["text"], "Owner: <!channel> & co");
    }
}
