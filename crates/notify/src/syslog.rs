//! Forwards the audit log to a syslog server, as RFC 5424 messages whose text is JSON.
//!
//! The log itself is the queue: only a position is stored, so forwarding continues after an outage of any length.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strongroom_core::audit::{AuditEvent, Decision};
use strongroom_core::time::WallTime;
use strongroom_host::system;

use crate::address::{Address, Syntax};
use crate::alerts::Event;
use crate::queue::STANDBY_US;
use crate::settings::Target;
use crate::transport::{self, REFUSAL_TIMEOUT, Undelivered};

pub(super) const USAGE: &str =
    "Give tls://HOST:6514, tcp://HOST:514 or udp://HOST:514, optionally followed by ?facility=local0.";
const SYNTAX: Syntax = Syntax {
    schemes: &[("tls", Some(6514)), ("tcp", Some(514)), ("udp", Some(514))],
    options: &["facility"],
    has_user: false,
    has_path: false,
};
const FACILITIES: [(&str, u8); 13] = [
    ("audit", 13),
    ("auth", 4),
    ("authpriv", 10),
    ("daemon", 3),
    ("user", 1),
    ("local0", 16),
    ("local1", 17),
    ("local2", 18),
    ("local3", 19),
    ("local4", 20),
    ("local5", 21),
    ("local6", 22),
    ("local7", 23),
];
const SEVERITY_WARNING: u8 = 4;
const SEVERITY_NOTICE: u8 = 5;
const SEVERITY_INFO: u8 = 6;

/// How far the audit log has been forwarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The next event to send.
    pub(super) next: Option<u64>,
    /// An earlier time, and the size of the log then, while another host sends.
    mark: Option<(WallTime, u64)>,
}

impl Cursor {
    pub(super) const fn at(next: u64) -> Self {
        Self { next: Some(next), mark: None }
    }

    /// Follows the host that sends, far enough behind to take over without a gap.
    pub(super) fn stand_by(&mut self, size: u64, now: WallTime) {
        match self.mark {
            Some((marked, _)) if now.0.saturating_sub(marked.0) < STANDBY_US => {}
            mark => {
                self.next = self.next.max(mark.map(|(_, size)| size));
                self.mark = (self.next < Some(size)).then_some((now, size));
            }
        }
    }
}

/// A server, and the facility of the messages.
pub(super) struct Server {
    address: Address,
    facility: u8,
}

impl Server {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let address = SYNTAX.parse(&target.url)?;
        let name = address.options.get("facility").map_or("audit", String::as_str);
        let (_, facility) = FACILITIES.into_iter().find(|(it, _)| it.eq_ignore_ascii_case(name)).ok_or_else(|| {
            format!("the facility `{name}` is not one of {}", FACILITIES.map(|(name, _)| name).join(", "))
        })?;
        Ok(Self { address, facility })
    }

    /// JSON has no line breaks, so no text can start another message.
    fn line(&self, severity: u8, time: &str, id: &str, fields: &Value) -> String {
        let host = system::host_name().replace(|it: char| !it.is_ascii_graphic(), "_");
        let host = if host.is_empty() { "-" } else { &host };
        format!("<{}>1 {time} {host:.255} strongroom - {id:.32} - {fields}", self.facility * 8 + severity)
    }

    /// Sends audit events, each with its position in the log. The last one has the newest signed checkpoint too.
    pub(super) fn forward(
        &self,
        events: &[(u64, AuditEvent)],
        cluster: Option<&str>,
        checkpoint: Option<&str>,
    ) -> Result<(), Undelivered> {
        let line = |(leaf, event): &(u64, AuditEvent)| {
            let severity = match event.decision {
                Decision::Denied => SEVERITY_WARNING,
                _ if event.result.as_str().is_empty() => SEVERITY_INFO,
                _ => SEVERITY_NOTICE,
            };
            let mut fields = json!({
                "cluster": cluster,
                "leaf": leaf,
                "actor": event.actor.as_str(),
                "action": event.action.as_str(),
                "object": event.object.as_str(),
                "decision": event.decision,
                "result": event.result.as_str(),
            });
            let is_last = events.last().is_some_and(|(last, _)| last == leaf);
            if let Some((fields, checkpoint)) = fields.as_object_mut().zip(checkpoint.filter(|_| is_last)) {
                fields.insert("checkpoint".to_owned(), checkpoint.into());
            }
            self.line(severity, &event.wall.to_rfc3339(), event.action.as_str(), &fields)
        };
        self.send(&events.iter().map(line).collect::<Vec<_>>())
    }

    pub(super) fn test(&self, event: &Event) -> Result<(), Undelivered> {
        self.send(&[self.line(
            SEVERITY_INFO,
            &event.time,
            event.kind.as_deref().unwrap_or("test"),
            &json!({ "message": event.text() }),
        )])
    }

    fn send(&self, lines: &[String]) -> Result<(), Undelivered> {
        if self.address.url.scheme() == "udp" {
            return Ok(transport::send_udp(&self.address, lines)?);
        }
        let stream = transport::connect(&self.address)?;
        let socket = stream.try_clone()?;
        if self.address.url.scheme() == "tcp" {
            return write(&mut &stream, &socket, lines.iter().map(|line| format!("{line}\n")));
        }
        // RFC 5425 frames each message with its length.
        let mut stream = transport::encrypt(stream, &self.address)?;
        write(&mut stream, &socket, lines.iter().map(|line| format!("{} {line}", line.len())))?;
        stream.conn.send_close_notify();
        Ok(stream.flush()?)
    }
}

/// Writes frames, and notices a server that resets the connection, as one that requires a client certificate does.
fn write(
    stream: &mut (impl Read + Write),
    socket: &TcpStream,
    frames: impl Iterator<Item = String>,
) -> Result<(), Undelivered> {
    stream.write_all(frames.collect::<String>().as_bytes())?;
    stream.flush()?;
    socket.set_read_timeout(Some(REFUSAL_TIMEOUT))?;
    match stream.read(&mut [0]) {
        Ok(0) => Err("it closed the connection".to_owned().into()),
        read => Ok(transport::unless_refused(read)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_stands_by_skips_only_what_the_sender_has_had_time_for() {
        let mut cursor = Cursor::at(10);
        let mut next = |size, seconds: i64| {
            cursor.stand_by(size, WallTime(seconds * 1_000_000));
            cursor.next.unwrap()
        };
        assert_eq!([next(10, 0), next(20, 100), next(30, 140), next(40, 150), next(40, 200)], [10, 10, 10, 20, 40]);
    }
}
