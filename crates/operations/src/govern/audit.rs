//! Verifies an audit export or proof offline, against keys that the caller trusts, never those that the document names.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use serde::Serialize;
use strongroom_core::audit::export::{ExportProveError, ExportVerifier, Report, VerifyError};
use strongroom_core::audit::{
    Checkpoint, EventProof, ExportLines, LeafIndex, PROOF_BYTES_MAX, SignedCheckpoint, TrustedKeys, VerifierKey,
    prove_from_export,
};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_residency::history::PlacementAt;

use crate::govern::residency::evidence;

/// How the only line of a proof begins; the first line of an export begins otherwise.
const PROOF_START: &[u8] = b"{\"schema\":\"strongroom.audit-proof\"";
/// The maximum size of a checkpoint's signed note.
const CHECKPOINT_BYTES_MAX: u64 = strongroom_core::audit::NOTE_BYTES_MAX as u64;

/// An export or a proof that was verified.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct VerifiedDocument {
    pub ok: bool,
    /// `export`, `proof` or `placement`.
    #[schemars(extend("enum" = ["export", "proof", "placement"]))]
    pub document: &'static str,
    pub origin: String,
    /// The number of events that the checkpoint covers.
    pub events: u64,
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub root: String,
    pub checkpoints: u64,
    /// The log position of the proven event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaf: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<serde_json::Value>,
    /// The placement that follows from the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<PlacementAt>,
    /// With a placement: the time of the log's last event. The evidence says nothing about later changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_until: Option<String>,
}

/// Checks a document.
pub fn verify(path: &Path, keys: &[String], checkpoint: Option<&Path>) -> Result<VerifiedDocument, Failure> {
    let trusted = trusted(keys)?;
    let earlier = checkpoint.map(|path| earlier(path, &trusted)).transpose()?.unwrap_or_default();
    let what = || format!("{} can't be read", path.display());
    let mut file = BufReader::new(File::open(path).attempt(what)?);
    if file.fill_buf().attempt(what)?.starts_with(evidence::START) {
        let (report, placement) = evidence::verify(file, &trusted, &earlier)?;
        let log_until = report.last.map(strongroom_core::time::WallTime::to_rfc3339);
        return Ok(VerifiedDocument {
            document: "placement",
            placement: Some(placement),
            log_until,
            ..verified(&report)
        });
    }
    let is_proof = file.fill_buf().attempt(what)?.starts_with(PROOF_START);
    if is_proof { proof(file, &trusted) } else { export(file, &trusted, &earlier) }
}

fn trusted(keys: &[String]) -> Result<TrustedKeys, Failure> {
    let key = |text: &String| {
        text.parse::<VerifierKey>().map_err(|error| Failure::because(Code::Usage, format!("not a key: {text}"), error))
    };
    let keys = keys.iter().map(key).collect::<Result<Vec<_>, _>>()?;
    TrustedKeys::new(keys).map_err(|error| Failure::because(Code::Usage, "the keys can't be used together", error))
}

/// The checkpoints in a file, by ascending size. It is one signed note, or any text with the JSON of notifications or syslog
/// messages.
fn earlier(path: &Path, trusted: &TrustedKeys) -> Result<Vec<Checkpoint>, Failure> {
    let what = || format!("the earlier checkpoint {} can't be read", path.display());
    let mut notes = BTreeSet::new();
    for line in BufReader::new(File::open(path).attempt(what)?).split(b'\n') {
        let line = line.attempt(what)?;
        for rest in String::from_utf8_lossy(&line).split("\"checkpoint\":").skip(1) {
            notes.extend(serde_json::Deserializer::from_str(rest).into_iter::<String>().next().and_then(Result::ok));
        }
    }
    if notes.is_empty() {
        let mut text = String::new();
        File::open(path).attempt(what)?.take(CHECKPOINT_BYTES_MAX + 1).read_to_string(&mut text).attempt(what)?;
        notes.insert(text);
    }
    let refuted =
        |error| Failure::because(Code::AuditRefuted, "the earlier checkpoint does not belong to this log", error);
    let verified = |note: &String| SignedCheckpoint::parse(note)?.verify(trusted).map(|it| it.checkpoint().clone());
    let mut checkpoints = notes.iter().map(verified).collect::<Result<Vec<_>, _>>().map_err(refuted)?;
    checkpoints.sort_by_key(|it| it.head().size);
    Ok(checkpoints)
}

fn export(file: BufReader<File>, trusted: &TrustedKeys, earlier: &[Checkpoint]) -> Result<VerifiedDocument, Failure> {
    let verify = || {
        let mut verifier = ExportVerifier::extending(trusted, earlier);
        for (line, text) in (1..).zip(ExportLines::new(file)) {
            verifier.push(&text.map_err(|source| VerifyError::Unreadable { line, source })?)?;
        }
        Ok(verifier.finish()?)
    };
    let report = verify().map_err(|error: VerifyError<std::io::Error>| {
        let code =
            if matches!(error, VerifyError::Unreadable { .. }) { Code::VolumeFailed } else { Code::AuditRefuted };
        Failure::because(code, "the audit log does not match its signed checkpoints", error)
    })?;
    Ok(verified(&report))
}

fn verified(report: &Report) -> VerifiedDocument {
    VerifiedDocument {
        ok: true,
        placement: None,
        log_until: None,
        document: "export",
        origin: report.origin.to_string(),
        events: report.head.size.0,
        root: report.head.root.to_string(),
        checkpoints: report.checkpoints,
        leaf: None,
        event: None,
    }
}

/// The inclusion proof of an event, from a valid export.
pub fn prove_from(export: &Path, leaf: LeafIndex, keys: &[String]) -> Result<String, Failure> {
    let trusted = trusted(keys)?;
    let file = File::open(export).attempt(|| format!("{} can't be read", export.display()))?;
    let proof = prove_from_export(ExportLines::new(BufReader::new(file)), &trusted, leaf);
    let proof = proof.map_err(|error| {
        let code = match &error {
            ExportProveError::Export(VerifyError::Unreadable { .. }) => Code::VolumeFailed,
            ExportProveError::NoEvent { .. } => Code::NotFound,
            ExportProveError::Export(_) | ExportProveError::Full(_) => Code::AuditRefuted,
        };
        Failure::because(code, format!("can't verify the inclusion of event {leaf}"), error)
    })?;
    proof.to_text().map_err(|error| Failure::because(Code::Internal, "the proof can't be written", error))
}

fn proof(file: BufReader<File>, trusted: &TrustedKeys) -> Result<VerifiedDocument, Failure> {
    let mut text = String::new();
    let bound = u64::try_from(PROOF_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(1);
    file.take(bound).read_to_string(&mut text).attempt(|| "the proof can't be read")?;
    let proven = EventProof::parse(&text).and_then(|proof| proof.verify(trusted));
    let proven = proven
        .map_err(|error| Failure::because(Code::AuditRefuted, "can't verify the inclusion of the event", error))?;
    let head = proven.checkpoint.checkpoint().head();
    Ok(VerifiedDocument {
        ok: true,
        placement: None,
        log_until: None,
        document: "proof",
        origin: proven.checkpoint.checkpoint().origin().to_string(),
        events: head.size.0,
        root: head.root.to_string(),
        checkpoints: 1,
        leaf: Some(proven.leaf.0),
        event: Some(serde_json::to_value(&proven.event).attempt(|| "the event can't be shown")?),
    })
}
