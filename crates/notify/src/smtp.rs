//! Submits one mail over SMTP (RFC 5321), with `STARTTLS` (RFC 3207) and a login (RFC 4954).
//!
//! A connection that should be encrypted never falls back to plain text.

use std::io::{BufRead as _, BufReader, Read, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_model::text;

use crate::address::Address;
use crate::transport::{self, Undelivered};

/// The most that is read of one reply.
const REPLY_BYTES_MAX: u64 = 16 << 10;
const SUCCESS: char = '2';
const CONTINUE: char = '3';

/// How the connection is encrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Security {
    StartTls,
    Tls,
    None,
}

/// A mail and its envelope.
pub(super) struct Mail<'a> {
    pub(super) from: &'a str,
    pub(super) to: &'a [String],
    /// Lines that end with CRLF and do not start with a dot.
    pub(super) content: &'a str,
}

pub(super) fn send(
    address: &Address,
    security: Security,
    login: Option<&(String, String)>,
    mail: &Mail<'_>,
) -> Result<(), Undelivered> {
    let stream = transport::connect(address)?;
    let own = stream.local_addr()?.ip();
    let hello = if own.is_ipv4() { format!("EHLO [{own}]") } else { format!("EHLO [IPv6:{own}]") };
    if security == Security::Tls {
        return Session::greeted(transport::encrypt(stream, address)?)?.submit(&hello, login, mail);
    }
    let mut session = Session::greeted(stream)?;
    if security == Security::None {
        return session.submit(&hello, None, mail);
    }
    if !session.command(&hello, "EHLO", SUCCESS)?.offers("STARTTLS") {
        return Err("it does not offer STARTTLS; use smtp+plain:// to send without encryption".to_owned().into());
    }
    session.command("STARTTLS", "STARTTLS", SUCCESS)?;
    // This discards what was buffered, which was not encrypted.
    Session(BufReader::new(transport::encrypt(session.0.into_inner(), address)?)).submit(&hello, login, mail)
}

/// The lines of a reply, each with its code.
struct Reply(Vec<String>);

impl Reply {
    fn code_starts_with(&self, digit: char) -> bool {
        self.0.last().is_some_and(|line| line.starts_with(digit))
    }

    /// Whether a reply to `EHLO` names an extension or a login mechanism.
    fn offers(&self, name: &str) -> bool {
        let mut words = self.0.iter().skip(1).filter_map(|line| line.get(4..)).flat_map(|line| line.split([' ', '=']));
        words.any(|word| word.eq_ignore_ascii_case(name))
    }

    fn require(self, class: char, what: &str) -> Result<Self, Undelivered> {
        if self.code_starts_with(class) {
            return Ok(self);
        }
        Err(format!("it refused {what}: {:.300}", text::shown(&self.0.join(" "))).into())
    }
}

struct Session<S>(BufReader<S>);

impl<S: Read + Write> Session<S> {
    fn greeted(stream: S) -> Result<Self, Undelivered> {
        let mut session = Self(BufReader::new(stream));
        session.reply()?.require(SUCCESS, "the connection")?;
        Ok(session)
    }

    fn reply(&mut self) -> Result<Reply, Undelivered> {
        let mut lines = Vec::new();
        for line in (&mut self.0).take(REPLY_BYTES_MAX).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).trim_end().to_owned();
            let is_last = line.get(3..4) != Some("-");
            lines.push(line);
            if is_last {
                return Ok(Reply(lines));
            }
        }
        Err("it closed the connection".to_owned().into())
    }

    fn exchange(&mut self, line: &str) -> Result<Reply, Undelivered> {
        self.0.get_mut().write_all(format!("{line}\r\n").as_bytes())?;
        self.0.get_mut().flush()?;
        self.reply()
    }

    /// An error names `what` and not the line, which may hold the password.
    fn command(&mut self, line: &str, what: &str, expected: char) -> Result<Reply, Undelivered> {
        self.exchange(line)?.require(expected, what)
    }

    fn log_in(&mut self, offered: &Reply, (user, password): &(String, String)) -> Result<Reply, Undelivered> {
        let what = "the login";
        if offered.offers("PLAIN") {
            let credentials = STANDARD.encode(format!("\0{user}\0{password}"));
            self.command(&format!("AUTH PLAIN {credentials}"), what, SUCCESS)
        } else if offered.offers("LOGIN") {
            self.command("AUTH LOGIN", what, CONTINUE)?;
            self.command(&STANDARD.encode(user), what, CONTINUE)?;
            self.command(&STANDARD.encode(password), what, SUCCESS)
        } else {
            Err("it offers neither AUTH PLAIN nor AUTH LOGIN".to_owned().into())
        }
    }

    fn submit(mut self, hello: &str, login: Option<&(String, String)>, mail: &Mail<'_>) -> Result<(), Undelivered> {
        let offered = self.command(hello, "EHLO", SUCCESS)?;
        login.map(|login| self.log_in(&offered, login)).transpose()?;
        self.command(&format!("MAIL FROM:<{}>", mail.from), "the sender", SUCCESS)?;
        let mut refusals = Vec::new();
        for to in mail.to {
            let reply = self.exchange(&format!("RCPT TO:<{to}>"))?;
            refusals.extend(reply.require(SUCCESS, &format!("the recipient {to}")).err());
        }
        if refusals.len() == mail.to.len() {
            return refusals.pop().map_or(Ok(()), Err);
        }
        self.command("DATA", "the mail", CONTINUE)?;
        let reply = self.exchange(&format!("{}.", mail.content))?;
        let is_final = reply.code_starts_with('5');
        reply.require(SUCCESS, "the mail").map_err(|failure| Undelivered { is_final, ..failure })?;
        // The server has taken the mail, whatever it answers now.
        drop(self.exchange("QUIT"));
        // The other recipients have it, so it is not sent again.
        refusals.pop().map_or(Ok(()), |failure| Err(Undelivered { is_final: true, ..failure }))
    }
}
