//! Lists, approves and rejects requests, and obtains the approval of a restore over a live system.
//!
//! The coordinator must not see a restore's target or records. They are encrypted to the source's keyring, and the approval
//! is bound to their salted digest.

use serde::Serialize;
use strongroom_access::approval::{Approval, Confidential, digest};
use strongroom_access::messages::Change;
use strongroom_core::error::Code;
use strongroom_core::seal::{Keyring, decrypt_message, encrypt_message};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::Client;
use crate::coordinator::Coordinator;
use crate::keys::domain::newest;
use crate::keys::open_keyring;
use crate::point::RecoveryPoint;
use crate::reader::SnapshotReader;

const CONTEXT: &[u8] = b"strongroom v1 request for a restore";

/// A request that waits for its approval or its use.
#[derive(Serialize, schemars::JsonSchema)]
pub struct RequestLine {
    /// Its id.
    pub request: String,
    /// The name of the operator who made it.
    pub requester: String,
    /// What it does.
    pub summary: String,
    /// For a restore that is shown alone: the target and what is restored.
    pub details: Vec<String>,
    /// The name of the operator who approved it; null if nobody has.
    pub approver: Option<String>,
    /// The time until it expires.
    pub expires_in_ms: u64,
    /// Whether this command approved or rejected it.
    pub done: bool,
    #[serde(skip)]
    id: u64,
}

/// Whether the caller made a request, possibly under their other name: `ann` and `web-ann` are one person.
fn is_own(coordinator: &mut Coordinator, request: &Approval) -> Result<bool, Failure> {
    let person = |name: &str| name.strip_prefix(super::people::PREFIX).unwrap_or(name).to_owned();
    let (own, known) = (coordinator.own().to_string(), crate::coordinator::operators::operators(coordinator)?);
    let is_same = known.iter().any(|it| it.identity == own && person(&it.name) == person(&request.requester.name));
    Ok(is_same || request.requester.identity == own)
}

impl RequestLine {
    fn new((id, approval, expires_in_ms): &(u64, Approval, u64)) -> Self {
        Self {
            request: format!("{id:016x}"),
            requester: approval.requester.name.clone(),
            summary: approval.description.summary.clone(),
            details: Vec::new(),
            approver: approval.approver.as_ref().map(|person| person.name.clone()),
            expires_in_ms: *expires_in_ms,
            done: false,
            id: *id,
        }
    }

    /// The request with an id or the beginning of one. `for_approval` decrypts its details, and refuses the caller's own.
    pub fn find(client: &Client, id: &str, for_approval: bool) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::open_in_person(client)?;
        let (mut found, sets) = (coordinator.access()?.approvals, coordinator.key_sets()?);
        found.retain(|(it, ..)| id.len() >= 4 && format!("{it:016x}").starts_with(&id.to_ascii_lowercase()));
        let [request] = &found[..] else {
            return Err(Failure::new(Code::NotFound, format!("there is no single open request {id}"))
                .advise("List the open requests with `strongroom approve`. One that has expired must be made again."));
        };
        if for_approval && is_own(&mut coordinator, &request.1)? {
            return Err(Failure::new(Code::GroupRefused, "a request can't be approved by its requester").advise(
                "Ask another operator or a security officer, who runs this command with their own --identity.",
            ));
        }
        drop(coordinator);
        let mut line = Self::new(request);
        if let Some(details) = request.1.description.confidential.as_ref().filter(|_| for_approval) {
            let keyring = Keyring::from_json(details.keyring.as_bytes()).attempt(|| "the request is not valid")?;
            line.details = decrypt(client, &newest(&sets, keyring), details)?;
        }
        Ok(line)
    }

    /// Approves it, or rejects it.
    pub fn decide(&mut self, client: &Client, approves: bool) -> Result<(), Failure> {
        let change = if approves { Change::Approve(self.id) } else { Change::Reject(self.id) };
        let mut coordinator = Coordinator::open_in_person(client)?;
        coordinator.change_access(&change, &format!("nothing was decided on request {}", self.request))?;
        if let Some(now) = coordinator.access()?.approvals.iter().find(|(id, ..)| *id == self.id).map(Self::new) {
            (self.approver, self.expires_in_ms) = (now.approver, now.expires_in_ms);
        }
        self.done = true;
        Ok(())
    }
}

/// The open requests.
pub fn list(client: &Client) -> Result<Vec<RequestLine>, Failure> {
    Ok(Coordinator::look(client)?.access()?.approvals.iter().map(RequestLine::new).collect())
}

fn decrypt(client: &Client, keyring: &Keyring, details: &Confidential) -> Result<Vec<String>, Failure> {
    let keys = match client.key_path() {
        Some(key) => open_keyring(client, &key, keyring)?,

        None => {
            return Err(Failure::new(Code::WrongKey, "the target and the records of a restore are encrypted")
                .advise("Give a key of the source with --key, so that you can see what you approve."));
        }
    };
    let text = keyring.first_epoch().and_then(|epoch| decrypt_message(epoch, &keys, CONTEXT, &details.ciphertext).ok());
    let text = text.filter(|text| digest(text) == details.digest).ok_or_else(|| {
        Failure::new(Code::Damaged, "the request's details are not those that it is bound to")
            .advise("Reject it with --reject.")
    })?;
    Ok(String::from_utf8_lossy(&text).lines().skip(1).map(str::to_owned).collect())
}

/// A restore over a live system.
pub(crate) struct LiveRestore<'a> {
    pub(crate) reader: &'a SnapshotReader,
    pub(crate) snapshot: &'a OpenSnapshot,
    /// The target and all options that decide what is written, one a line.
    pub(crate) details: Vec<String>,
}

impl LiveRestore<'_> {
    /// Fails unless approvals are off or the restore is approved, and then files the request. `uses` uses the approval up.
    pub(crate) fn authorize(&self, client: &Client, uses: bool) -> Result<(), Failure> {
        // A rescue and a restore from an agent's cache must work without a coordinator.
        let is_managed = self.reader.is_managed();
        let keyring = self.reader.decryptor().keyring().filter(|_| is_managed);
        let Some((keyring, epoch)) = keyring.and_then(|it| Some((it, it.first_epoch()?))) else { return Ok(()) };
        let mut coordinator = Coordinator::look(client)?;
        let (state, own) = (coordinator.access()?, coordinator.own().to_string());
        drop(coordinator);
        let mut lines: Vec<String> = self.details.iter().map(|line| text::shown(line)).collect();
        let point = RecoveryPoint::of(self.snapshot);
        lines.extend(point.as_ref().and_then(|point| {
            let (last, count) =
                (point.last_included.as_ref()?, text::plural(point.transactions, "transaction", "transactions"));
            Some(format!("replay {count} of the journal, up to {}, committed {}", last.id, text::fine_time(last.time)))
        }));
        let text = format!(
            "{} {}\n{}",
            self.snapshot.ids.blob(CONTEXT),
            self.snapshot.manifest.head().snapshot,
            lines.join("\n")
        );
        let digest = digest(text.as_bytes());
        let is_approved = state.approvals.iter().any(|(_, it, _)| {
            it.approver.is_some()
                && it.requester.identity == own
                && it.description.confidential.as_ref().is_some_and(|it| it.digest == digest)
        });
        if !state.settings.needs_approvals || (is_approved && !uses) {
            return Ok(());
        }
        let (what, head) = ("nothing was restored", self.snapshot.manifest.head());
        let ciphertext = encrypt_message(epoch, CONTEXT, text.as_bytes(), client.entropy.as_ref()).attempt(|| what)?;
        let keyring = String::from_utf8_lossy(&keyring.to_json().attempt(|| what)?).into_owned();
        let change = Change::Restore {
            source: head.source,
            snapshot: head.snapshot,
            details: Confidential { digest, keyring, ciphertext },
        };
        Coordinator::open(client)?.change_access(&change, what).map_err(|failure| {
            // `--at latest` and a relative time will select a later point once the request is approved.
            let Some(point) = point.filter(|_| failure.code() == Code::ApprovalNeeded) else { return failure };
            let selector = point.exact_selector(&self.reader.manifests().name(head.source));
            let next = format!(
                "{} The approval covers only this point, which {selector} selects at any time.",
                failure.next()
            );
            failure.advise(next)
        })
    }
}
