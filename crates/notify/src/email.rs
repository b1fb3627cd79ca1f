//! Writes events as mails (RFC 5322), and checks the settings for sending them.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use lettre::message::header::{ContentTransferEncoding, ContentType, HeaderName, HeaderValue};
use lettre::message::{Mailbox, Message};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::time::WallTime;

use crate::address::Syntax;
use crate::destination::is_mail_address;
use crate::grouping::Notification;
use crate::oauth::MailClient;
use crate::settings::Target;
use crate::smtp::{Relay, Security, Submissions};
use crate::transport::Undelivered;

pub(super) const USAGE: &str = "Give smtp://USER@HOST?from=ADDRESS&to=ADDRESS,ADDRESS in quotes, and the password \
                                with --email-password-file (email_password_file in a file for `apply`). For OAuth, add \
                                &client_id=ID&token_url=URL, and give the client secret in that file.";
const SYNTAX: Syntax = Syntax {
    schemes: &[("smtp", Some(587)), ("smtps", Some(465)), ("smtp+plain", Some(25))],
    options: &["from", "to", "client_id", "token_url", "scope"],
    has_user: true,
    has_path: false,
};
const SUBJECT_CHARS_MAX: usize = 200;

/// A mail that some of its recipients still have to get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct QueuedMail {
    #[serde(flatten)]
    notification: Notification,
    /// The recipients that the server has accepted, or refused permanently.
    #[serde(default)]
    finished: Vec<String>,
    /// Recipients in addition to the configured ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) copy_to: BTreeSet<String>,
}

impl From<Notification> for QueuedMail {
    fn from(notification: Notification) -> Self {
        Self { notification, finished: Vec::new(), copy_to: BTreeSet::new() }
    }
}

impl QueuedMail {
    pub(super) const fn is_partly_sent(&self) -> bool {
        !self.finished.is_empty()
    }
}

/// A mail server, with the sender and the recipients.
pub(super) struct Mailer {
    relay: Relay,
    from: lettre::Address,
    to: Vec<lettre::Address>,
}

fn parse_address(text: &str) -> Result<lettre::Address, String> {
    let address = text.parse().ok().filter(|_| is_mail_address(text));
    address.ok_or_else(|| format!("`{text}` is not a mail address such as ops@example.net"))
}

/// The same server for those of a list of addresses that it does not send to already, if there are any.
pub(super) fn readdress(server: &Target, list: &str) -> Option<Target> {
    let mut address = SYNTAX.parse(&server.url).ok()?;
    let known = address.list("to");
    let others: Vec<&str> = list.split(',').filter(|it| !known.iter().any(|known| known == it)).collect();
    address.options.insert("to".to_owned(), others.join(","));
    let options =
        address.options.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    address.url.set_query(Some(&options.collect::<Vec<_>>().join("&")));
    (!others.is_empty()).then(|| Target { url: address.url.to_string(), ..server.clone() })
}

impl Mailer {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let address = SYNTAX.parse(&target.url)?;
        let oauth = MailClient::of(&address)?;
        let (login, to) = (address.login(target)?, address.list("to"));
        let from = address.options.get("from").cloned().ok_or("its URL lacks the parameter `from`")?;
        if to.is_empty() {
            return Err("its URL lacks the parameter `to`".to_owned());
        }
        let to = to.iter().map(|it| parse_address(it)).collect::<Result<_, _>>()?;
        let from = parse_address(&from)?;
        let security = match address.url.scheme() {
            "smtp" => Security::StartTls,
            "smtps" => Security::Tls,
            _ if login.is_some() => return Err("smtp+plain:// would send the password unencrypted".to_owned()),
            _ => Security::None,
        };
        Ok(Self { relay: Relay { address, security, login, oauth }, from, to })
    }

    /// Sends a mail to the recipients that lack it. Returns the reason if the server deferred some of them.
    pub(super) fn send(
        mut self,
        mail: &mut QueuedMail,
        submissions: &Submissions,
        checkpoint: Option<&str>,
    ) -> Result<Option<Undelivered>, Undelivered> {
        for address in mail.copy_to.iter().filter_map(|it| parse_address(it).ok()) {
            if !self.to.contains(&address) {
                self.to.push(address);
            }
        }
        let (id, content) = self.content(&mail.notification, checkpoint)?;
        let Self { relay, from, mut to } = self;
        to.retain(|it| !mail.finished.contains(&it.to_string()));
        let results = submissions.run(id, move || relay.submit(from, to, &content))?;
        let has_arrived = mail.is_partly_sent() || results.iter().any(|(_, result)| result.is_ok());
        let (mut deferral, mut refusal) = (None, None);
        for (recipient, result) in results {
            match result {
                // A server that refuses everybody may be misconfigured, so the mail is kept.
                Err(failure) if !has_arrived => return Err(failure.why.into()),
                Err(failure) if !failure.is_final => deferral = Some(failure),
                result => {
                    mail.finished.push(recipient);
                    refusal = result.err().or(refusal);
                }
            }
        }
        match (deferral, refusal) {
            (Some(deferral), Some(refusal)) => Ok(Some(format!("{}; {}", deferral.why, refusal.why).into())),
            (None, Some(refusal)) => Err(refusal),
            (deferral, None) => Ok(deferral),
        }
    }

    /// Sends a mail that is not retried.
    pub(super) fn send_once(self, notification: Notification) -> Result<(), Undelivered> {
        self.send(&mut notification.into(), &Submissions::default(), None)?.map_or(Ok(()), Err)
    }

    /// The mail's id, which stays the same when it is sent again, and its headers and body in ASCII.
    fn content(&self, notification: &Notification, checkpoint: Option<&str>) -> Result<(String, Vec<u8>), String> {
        let event = &notification.event;
        let cluster = event.cluster.as_ref().map_or_default(|id| format!("\nCluster: {id}"));
        let body = format!("{}{cluster}\nTime: {}\n", notification.text(), event.time);
        let subject = notification.title().replace(char::is_control, "?").replace("=?", "= ?");
        let time_us = WallTime::parse(&event.time).map_or(0, |it| it.0.unsigned_abs());
        let recipients: String = self.to.iter().map(ToString::to_string).collect();
        let id = hex::encode(labelled_hash(CipherSuite::Fips, "mail", (recipients + &body).as_bytes()));
        let checkpoint = checkpoint.map(|it| format!("Audit log: {}\n", serde_json::json!({ "checkpoint": it })));
        let body = body + &checkpoint.unwrap_or_default();
        let message = self
            .to
            .iter()
            .fold(Message::builder(), |message, to| message.to(Mailbox::new(None, to.clone())))
            .from(Mailbox::new(Some("Strongroom".to_owned()), self.from.clone()))
            .subject(format!("{subject:.SUBJECT_CHARS_MAX$}"))
            .date(UNIX_EPOCH + Duration::from_micros(time_us))
            .message_id(Some(format!("<{id:.32}@{}>", self.from.domain())))
            .raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned()))
            .header(lettre::message::header::MIME_VERSION_1_0)
            .header(ContentType::TEXT_PLAIN)
            .header(ContentTransferEncoding::Base64)
            .body(body);
        Ok((id, message.map_err(|error| format!("can't write the mail: {error}"))?.formatted()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;
    use crate::alerts::Event;
    use crate::queue::Queue;

    fn target(port: u16) -> Target {
        Target::at(&format!("smtp+plain://127.0.0.1:{port}?from=a@example.net&to=team@example.net,oncall@example.net"))
    }

    #[test]
    fn a_subject_is_encoded_and_starts_no_header() {
        let event = Event { about: "Köln a\r\nBcc: d@example.net".into(), ..Event::test(WallTime(0)) };
        let content =
            String::from_utf8(Mailer::of(&target(1)).unwrap().content(&event.into(), None).unwrap().1).unwrap();
        assert!(content.is_ascii() && content.contains("=?utf-8?b?S8O2") && !content.contains("\nBcc"), "{content}");
    }

    #[test]
    fn a_sources_mail_goes_only_to_its_additional_recipients() {
        let own = Mailer::of(&readdress(&target(1), "team@example.net,a+b&c@example.net").unwrap()).unwrap();
        assert_eq!(own.to, [parse_address("a+b&c@example.net").unwrap()]);
        assert!(readdress(&target(1), "team@example.net").is_none());
    }

    /// Serves one connection, and returns the recipients that it accepted.
    fn serve(listener: &TcpListener, defers: bool) -> String {
        let (stream, mut accepted) = (listener.accept().unwrap().0, String::new());
        let reply = |code: u16| (&stream).write_all(format!("{code} mock\r\n").as_bytes()).unwrap();
        let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
        reply(220);
        while let Some(line) = lines.next() {
            if line == "DATA" {
                reply(354);
                lines.find(|it| it == ".").unwrap();
            }
            let is_deferred = defers && line.contains("oncall");
            accepted.extend(line.strip_prefix("RCPT TO:").filter(|_| !is_deferred));
            reply(if is_deferred { 451 } else { 250 });
        }
        accepted.replace("@example.net", "")
    }

    #[test]
    fn a_deferred_recipient_gets_the_mail_later_and_holds_up_no_other() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (target, mut queue) = (target(listener.local_addr().unwrap().port()), Queue::<QueuedMail>::default());
        let server = std::thread::spawn(move || [true, false, false].map(|defers| serve(&listener, defers)));
        for time in [WallTime(0), WallTime(1_000_000)] {
            queue.push(time, Notification::from(Event::test(time)).into());
        }
        let mut deliver =
            || queue.deliver_partly(|| true, |it| Mailer::of(&target)?.send(it, &Submissions::default(), None));
        assert!(deliver().unwrap().unwrap_err().why.contains("oncall@example.net: 451"));
        assert!(deliver().unwrap().is_ok() && deliver().is_none());
        assert_eq!(server.join().unwrap(), ["<team>", "<team><oncall>", "<oncall>"]);
    }
}
