//! Writes events as mails (RFC 5322), and checks the settings for sending them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_core::digest::Profile;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::time::WallTime;

use crate::address::{Address, Syntax};
use crate::alerts::Event;
use crate::settings::Target;
use crate::smtp::{self, Mail, Security};
use crate::transport::Undelivered;

pub(super) const USAGE: &str = "Give smtp://USER@HOST?from=ADDRESS&to=ADDRESS,ADDRESS in quotes, and the password \
                                with --email-password-file (email_password_file in a file for `apply`).";
const SYNTAX: Syntax = Syntax {
    schemes: &[("smtp", Some(587)), ("smtps", Some(465)), ("smtp+plain", Some(25))],
    options: &["from", "to"],
    has_user: true,
    has_path: false,
};
const SUBJECT_CHARS_MAX: usize = 200;
/// The bytes that fill a line of 76 characters in base64.
const LINE_BYTES: usize = 57;

/// A mail server, with the sender and the recipients.
pub(super) struct Mailer {
    address: Address,
    security: Security,
    login: Option<(String, String)>,
    from: String,
    to: Vec<String>,
}

/// Whether it is an address that needs no quotes, in a header or in a command.
fn is_plain_address(text: &str) -> bool {
    let is_made_of = |part: &str, signs: &str| {
        !part.is_empty() && part.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it))
    };
    text.split_once('@')
        .is_some_and(|(user, domain)| is_made_of(user, ".!#$%&'*+-/=?^_`{|}~") && is_made_of(domain, ".-"))
}

impl Mailer {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let address = SYNTAX.parse(&target.url)?;
        let (login, to) = (address.login(target)?, address.list("to"));
        let from = address.options.get("from").cloned().ok_or("its URL lacks the parameter `from`")?;
        if to.is_empty() {
            return Err("its URL lacks the parameter `to`".to_owned());
        }
        if let Some(bad) = to.iter().chain([&from]).find(|it| !is_plain_address(it)) {
            return Err(format!("`{bad}` is not a mail address such as ops@example.net"));
        }
        let security = match address.url.scheme() {
            "smtp" => Security::StartTls,
            "smtps" => Security::Tls,
            _ if login.is_some() => return Err("smtp+plain:// would send the password unencrypted".to_owned()),
            _ => Security::None,
        };
        Ok(Self { address, security, login, from, to })
    }

    pub(super) fn send(&self, event: &Event) -> Result<(), Undelivered> {
        let mail = Mail { from: &self.from, to: &self.to, content: &self.content(event) };
        smtp::send(&self.address, self.security, self.login.as_ref(), &mail)
    }

    /// The headers and the body. No line starts with a dot, and all is ASCII.
    fn content(&self, event: &Event) -> String {
        let cluster = event.cluster.as_ref().map(|id| format!("\nCluster: {id}")).unwrap_or_default();
        let body = format!("{}{cluster}\nTime: {}\n", event.text(), event.time).replace('\n', "\r\n");
        let subject = event.title().replace(|it| !matches!(it, ' '..='~'), "?").replace("=?", "= ?");
        let time = WallTime::parse(&event.time).and_then(|it| jiff::Timestamp::from_microsecond(it.0).ok());
        // A mail that is sent again has the same id.
        let id = hex::encode(labelled_hash(Profile::Fips, "mail", body.as_bytes()));
        let headers = [
            format!("From: Strongroom <{}>", self.from),
            format!("To: <{}>", self.to.join(">,\r\n <")),
            format!("Subject: {subject:.SUBJECT_CHARS_MAX$}"),
            format!("Date: {}", time.unwrap_or_default().strftime("%a, %d %b %Y %H:%M:%S +0000")),
            format!("Message-ID: <{id:.32}@{}>", self.from.rsplit('@').next().unwrap_or_default()),
        ];
        let fixed = [
            "Auto-Submitted: auto-generated",
            "MIME-Version: 1.0",
            "Content-Type: text/plain; charset=utf-8",
            "Content-Transfer-Encoding: base64",
            "",
        ];
        let lines = headers.into_iter().chain(fixed.map(str::to_owned));
        lines
            .chain(body.as_bytes().chunks(LINE_BYTES).map(|it| STANDARD.encode(it)))
            .map(|line| line + "\r\n")
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_starts_no_header_and_does_not_end_the_mail() {
        let mailer = Mailer::of(&Target::at("smtps://127.0.0.1:1?from=a@example.net&to=b+c@example.net")).unwrap();
        let (about, message) = ("host a\r\nBcc: d@example.net".into(), "\r\n.\r\nQUIT".into());
        let content = mailer.content(&Event { about, message, ..Event::test(WallTime(0)) });
        assert!(
            content.contains("\r\nTo: <b+c@example.net>\r\nSubject: Strongroom, test: host a??Bcc: d@"),
            "{content}"
        );
        assert!(content.lines().all(|line| !line.starts_with(['.', 'B', 'Q'])), "{content}");
    }
}
