//! Verifies an export of the audit log in one pass.
//!
//! The verifier reads the header line, then the events and checkpoints in file order, then the end line. It stops at
//! the first error, so nothing is known about later lines.
//!
//! Memory use does not grow with the export. The verifier keeps only the right edge of the Merkle tree (its frontier),
//! the last checkpoint and the current line.

use aws_lc_rs::digest;
use serde::Serialize;

use super::fault::{Fault, Finding, VerifyError};
use super::line::{End, EventLine, Header, Line};
use super::writer::finished;
use crate::audit::checkpoint::{Checkpoint, CheckpointError, SignedCheckpoint, VerifiedCheckpoint};
use crate::audit::event::AuditEvent;
use crate::audit::keys::{KeyName, TrustedKeys};
use crate::audit::merkle::{Frontier, LeafIndex, TreeHead, TreeSize, leaf_hash};
use crate::time::WallTime;

/// The result of a successful verification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The name of the audit log.
    pub origin: KeyName,
    /// The number of events and their root.
    #[serde(flatten)]
    pub head: TreeHead,
    /// The number of verified checkpoints.
    pub checkpoints: u64,
    /// The names of the trusted keys that signed the last checkpoint, apart from the log's own key.
    pub cosigners: Vec<KeyName>,
    /// If the caller supplied an earlier checkpoint, the number of events that it covers. The export extends that
    /// checkpoint.
    pub extends: Option<TreeSize>,
    /// Wall clock of the first event.
    #[serde(serialize_with = "rfc3339")]
    pub first: Option<WallTime>,
    /// Wall clock of the last event.
    #[serde(serialize_with = "rfc3339")]
    pub last: Option<WallTime>,
}

#[expect(clippy::ref_option, reason = "the signature that serde asks for")]
fn rfc3339<S: serde::Serializer>(time: &Option<WallTime>, serializer: S) -> Result<S::Ok, S::Error> {
    time.map(WallTime::to_rfc3339).serialize(serializer)
}

/// Verifies a whole export. `earlier` is a verified checkpoint of the log that was obtained separately.
///
/// Lines must include their line feeds, as [`super::ExportLines`] returns them.
pub fn verify_export<E: std::error::Error + 'static>(
    lines: impl IntoIterator<Item = Result<String, E>>,
    trusted: &TrustedKeys,
    earlier: Option<&Checkpoint>,
) -> Result<Report, VerifyError<E>> {
    let mut verifier = ExportVerifier::new(trusted, earlier);
    for (line, text) in (1..).zip(lines) {
        let text = text.map_err(|source| VerifyError::Unreadable { line, source })?;
        verifier.push(&text)?;
    }
    Ok(verifier.finish()?)
}

/// Verifies an export line by line.
pub struct ExportVerifier<'a> {
    trusted: &'a TrustedKeys,
    earlier: Option<&'a Checkpoint>,
    /// Further earlier checkpoints, by ascending size.
    others: &'a [Checkpoint],
    lines: u64,
    origin: Option<KeyName>,
    frontier: Frontier,
    checkpoints: u64,
    signed: Option<VerifiedCheckpoint>,
    sum: digest::Context,
    first: Option<WallTime>,
    last: Option<WallTime>,
    is_ended: bool,
    is_refused: bool,
}

impl<'a> ExportVerifier<'a> {
    /// Starts a verification with the reader's trusted keys and an optional, already verified, earlier checkpoint.
    pub fn new(trusted: &'a TrustedKeys, earlier: Option<&'a Checkpoint>) -> Self {
        Self {
            trusted,
            earlier,
            others: &[],
            lines: 0,
            origin: None,
            frontier: Frontier::new(),
            checkpoints: 0,
            signed: None,
            sum: digest::Context::new(&digest::SHA256),
            first: None,
            last: None,
            is_ended: false,
            is_refused: false,
        }
    }

    /// Verifies the next line, including its line feed. Once a line has failed, all further calls fail, including
    /// `finish`.
    pub fn push(&mut self, text: &str) -> Result<(), Finding> {
        self.read(text).map(drop)
    }

    /// Like [`Self::push`], and returns the line's event if it has one. The event is trustworthy only once
    /// [`Self::finish`] has succeeded.
    pub fn push_event(&mut self, text: &str) -> Result<Option<(LeafIndex, AuditEvent)>, Finding> {
        Ok(if let Line::Event(line) = self.read(text)? { line.event.map(|event| (line.leaf, event)) } else { None })
    }

    /// Verifies the next line and returns it in parsed form.
    pub(super) fn read(&mut self, text: &str) -> Result<Line, Finding> {
        self.lines += 1;
        let taken = if self.is_refused { Err(Fault::OutOfPlace) } else { self.take(text) };
        self.is_refused = taken.is_err();
        taken.map_err(|fault| Finding { line: self.lines, fault })
    }

    /// Ends the verification, and returns a report if the export was complete and valid.
    pub fn finish(self) -> Result<Report, Finding> {
        let found = |fault| Finding { line: self.lines + 1, fault };
        match (self.origin, self.signed, self.is_ended && !self.is_refused) {
            (Some(origin), Some(signed), true) => Ok(Report {
                origin,
                head: *signed.checkpoint().head(),
                checkpoints: self.checkpoints,
                cosigners: signed.cosigners().to_vec(),
                extends: self.earlier.map(|earlier| earlier.head().size),
                first: self.first,
                last: self.last,
            }),
            _ => Err(found(Fault::NoEnd)),
        }
    }

    fn take(&mut self, text: &str) -> Result<Line, Fault> {
        let line = Line::parse(text)?;
        if self.is_ended || self.origin.is_some() == matches!(line, Line::Header(_)) {
            return Err(Fault::OutOfPlace);
        }
        match &line {
            Line::Header(header) => self.header(header)?,
            Line::Event(line) => self.event(line)?,
            Line::Checkpoint(line) => self.checkpoint(&line.note)?,
            Line::End(end) => self.end(end)?,
        }
        // The hash in the end line covers only the lines before it.
        if !self.is_ended {
            self.sum.update(text.as_bytes());
        }
        Ok(line)
    }

    /// A verifier that requires the log to extend each of these checkpoints, which are sorted by size.
    #[doc(hidden)]
    pub fn extending(trusted: &'a TrustedKeys, earlier: &'a [Checkpoint]) -> Self {
        Self { others: earlier, ..Self::new(trusted, earlier.last()) }
    }

    fn header(&mut self, header: &Header) -> Result<(), Fault> {
        if let Some(earlier) = self.earlier.filter(|earlier| *earlier.origin() != header.origin) {
            let (expected, found) = (earlier.origin().clone(), header.origin.clone());
            return Err(Fault::AnotherLog { expected, found });
        }
        self.origin = Some(header.origin.clone());
        self.compare_with_earlier()
    }

    fn event(&mut self, line: &EventLine) -> Result<(), Fault> {
        let expected = LeafIndex(self.frontier.size().0);
        if line.leaf != expected {
            return Err(Fault::LeafOutOfPlace { expected, found: line.leaf });
        }
        self.frontier.append(leaf_hash(&line.bytes.0))?;
        let wall = line.event.as_ref().map(|AuditEvent { wall, .. }| *wall);
        self.first = self.first.or(wall);
        self.last = wall;
        self.compare_with_earlier()
    }

    /// If exactly as many events have been read as the caller's earlier checkpoint covers, checks that their root
    /// matches that checkpoint.
    fn compare_with_earlier(&self) -> Result<(), Fault> {
        let size = self.frontier.size();
        let others = self.others.iter().skip(self.others.partition_point(|it| it.head().size < size));
        let mut due =
            self.earlier.into_iter().chain(others.take_while(|it| it.head().size == size)).map(Checkpoint::head);
        if due.any(|head| head.size == size && head.root != self.frontier.root()) {
            return Err(Fault::EarlierDiffers { size });
        }
        Ok(())
    }

    fn checkpoint(&mut self, note: &SignedCheckpoint) -> Result<(), Fault> {
        let invalid = |source| Fault::Checkpoint { source };
        let verified = note.verify(self.trusted).map_err(invalid)?;
        let (claimed, head) = (verified.checkpoint(), self.frontier.head());
        let size = claimed.head().size;
        if let Some(expected) = self.origin.as_ref().filter(|origin| *origin != claimed.origin()) {
            let (expected, found) = (expected.clone(), claimed.origin().clone());
            return Err(invalid(CheckpointError::AnotherLog { expected, found }));
        }
        let before = self.signed.as_ref().map(|signed| signed.checkpoint().head());
        if before.is_some_and(|before| before.size == size && before.root != claimed.head().root) {
            return Err(Fault::Fork { size });
        }
        if size != head.size || before.is_some_and(|before| before.size == size) {
            return Err(Fault::CheckpointOutOfPlace { size, events: head.size });
        }
        if claimed.head().root != head.root {
            return Err(Fault::RootDiffers { from: LeafIndex(before.map_or(0, |before| before.size.0)), size });
        }
        self.checkpoints += 1;
        self.signed = Some(verified);
        Ok(())
    }

    fn end(&mut self, end: &End) -> Result<(), Fault> {
        let events = self.frontier.size();
        let signed = self.signed.as_ref().map(|signed| signed.checkpoint().head().size);
        if signed != Some(events) {
            return Err(Fault::Unsigned { events });
        }
        if let Some(earlier) = self.earlier.filter(|earlier| earlier.head().size > events) {
            return Err(Fault::BelowEarlier { size: earlier.head().size, events });
        }
        let found = End { events: events.0, checkpoints: self.checkpoints, sha256: finished(self.sum.clone()) };
        if *end != found {
            return Err(Fault::SumDiffers);
        }
        self.is_ended = true;
        Ok(())
    }
}
