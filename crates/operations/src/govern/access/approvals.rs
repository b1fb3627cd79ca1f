//! Lists, approves and rejects requests, and obtains the approval of a restore over a live system.
//!
//! The coordinator must not see a restore's target or records. They are encrypted to the source's keyring, and the approval
//! is bound to their salted digest.

use serde::Serialize;
use strongroom_access::approval::{Approval, Confidential, Explanation, digest};
use strongroom_access::messages::{AccessDocument, Change};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{Keyring, encrypt_message};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use super::requests::{parse_reason, request_of};
use super::write_limit::Writes;
use crate::Client;
use crate::govern::keys::domain::{newest, published};
use crate::installation::coordinator::Coordinator;
use crate::installation::guards;
use crate::installation::keyring::open_keyring;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SnapshotReader;

const CONTEXT: &[u8] = b"strongroom v1 request for a restore";
/// The largest keyring that a request carries. Of a larger, signed one it has only the domain's id.
const KEYRING_BYTES_MAX: usize = 16 << 10;
/// The coordinator can't tell a revert from a restore; only the encrypted details do.
const RESTORE_OR_REVERT: &str = "restore or revert";
/// What a request shows in place of a reason that may name a person.
pub(crate) const ENCRYPTED_REASON: &str = "in the encrypted details";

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
    /// The changes, if there are several; for a restore that is shown alone, what it would have written when it was requested.
    pub plan: Vec<String>,
    /// The requester's reason; null if they gave none.
    pub reason: Option<String>,
    /// The id of the source, if it concerns exactly one.
    pub source_id: Option<String>,
    /// Whether the caller made it, under any of their names.
    pub own: bool,
    /// The name of the operator who approved it; null if nobody has.
    pub approver: Option<String>,
    /// The time until it expires.
    pub expires_in_ms: u64,
    /// Whether this command approved or rejected it.
    pub done: bool,
    #[serde(skip)]
    id: u64,
}

/// The open requests, and which of them are the caller's.
fn read(coordinator: &mut Coordinator) -> Result<AccessDocument, Failure> {
    let mut access = coordinator.access_document()?;
    if access.own_requests.is_none() && !access.state.approvals.is_empty() {
        // An older leader does not compare people.
        let (own, known) =
            (coordinator.own().to_string(), crate::installation::coordinator::operators::operators(coordinator)?);
        let name = known.iter().find(|it| it.identity == own).map_or("", |it| it.name.as_str());
        let people = super::people::grouped(&known, &access);
        let own = access.state.approvals.iter().filter(|(_, it, _)| people.is_same(name, &it.requester.name));
        access.own_requests = Some(own.map(|(id, ..)| *id).collect());
    }
    Ok(access)
}

fn explanation(access: &AccessDocument, id: u64) -> Option<&Explanation> {
    access.explanations.iter().find(|(of, _)| *of == id).map(|(_, it)| it)
}

fn shown_summary(stored: &str) -> String {
    match stored.strip_prefix("restore snapshot ").and_then(|rest| rest.split_once(' ')) {
        Some((id, rest)) => format!("{RESTORE_OR_REVERT}: write data of snapshot {} {rest}", text::short(id)),
        None => stored.to_owned(),
    }
}

/// What the approver needs to find the keys.
fn keyring_reference(keyring: &Keyring) -> Result<String, Failure> {
    let json = keyring.without_sources().to_json().attempt(|| "can't encode the keyring")?;
    let is_carried = json.len() <= KEYRING_BYTES_MAX || !keyring.is_certified();
    Ok(if is_carried { String::from_utf8_lossy(&json).into_owned() } else { keyring.domain().to_string() })
}

impl RequestLine {
    fn new((id, approval, expires_in_ms): &(u64, Approval, u64), access: &AccessDocument) -> Self {
        let lines: Vec<String> = approval.description.summary.lines().map(str::to_owned).collect();
        let (summary, plan) = match &lines[..] {
            [first, _, ..] => {
                let subject = first.split(':').next().unwrap_or(first);
                (format!("{} changes: {subject}, and {} more", lines.len(), lines.len() - 1), lines)
            }
            _ => (shown_summary(&approval.description.summary), Vec::new()),
        };
        Self {
            request: format!("{id:016x}"),
            requester: approval.requester.name.clone(),
            summary,
            plan,
            reason: explanation(access, *id).and_then(|it| it.reason.clone()),
            source_id: approval.description.source.map(|id| id.to_string()),
            own: access.own_requests.as_ref().is_some_and(|ids| ids.contains(id)),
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
        let (access, sets) = (read(&mut coordinator)?, coordinator.key_sets()?);
        let mut found: Vec<_> = access.state.approvals.iter().collect();
        found.retain(|(it, ..)| id.len() >= 4 && format!("{it:016x}").starts_with(&id.to_ascii_lowercase()));
        let [request] = &found[..] else {
            return Err(Failure::new(Code::NotFound, format!("there is no single open request {id}"))
                .advise("List the open requests with `strongroom approve`. One that has expired must be made again."));
        };
        let mut line = Self::new(request, &access);
        if for_approval && line.own {
            let what = format!("a request can't be approved by its requester: you made it as {}", line.requester);
            return Err(Failure::new(Code::GroupRefused, what).advise(
                "Ask another operator or a security officer, who runs this command with their own --identity.",
            ));
        }
        drop(coordinator);
        let open = |text: Option<&Confidential>| -> Result<Vec<String>, Failure> {
            let Some(text) = text.filter(|_| for_approval) else { return Ok(Vec::new()) };
            let keyring = match published(&sets).find(|it| it.domain().to_string() == text.keyring) {
                Some(keyring) => keyring,
                None => Keyring::from_json(text.keyring.as_bytes()).attempt(|| "the request is not valid")?,
            };
            decrypt(client, &newest(&sets, keyring), text)
        };
        line.details = open(request.1.description.confidential.as_ref())?;
        if let Some(rest) = line.summary.strip_prefix(RESTORE_OR_REVERT).filter(|_| for_approval) {
            let is_named = |verb: &&str| line.details.iter().any(|it| it.split(' ').next() == Some(*verb));
            line.summary = format!("{}{rest}", ["revert", "reapply"].into_iter().find(is_named).unwrap_or("restore"));
        }
        line.plan.extend(open(explanation(&access, line.id).and_then(|it| it.plan.as_ref()))?);
        Ok(line)
    }

    /// Whether its reason is part of the encrypted details, and must not be repeated in clear.
    pub fn has_encrypted_reason(&self) -> bool {
        self.reason.as_deref() == Some(ENCRYPTED_REASON)
    }

    /// Sets the reason of the caller's own request.
    pub fn set_reason(&self, client: &Client, reason: &str) -> Result<(), Failure> {
        let reason = parse_reason(reason)
            .map_err(|problem| Failure::new(Code::Usage, problem).advise("Say in one sentence why this is needed."))?;
        let change = Change::Explain(self.id, Explanation { reason: Some(reason), plan: None });
        Coordinator::open_in_person(client)?.change_access(&change, "the reason was not saved")
    }

    /// Approves it, or rejects it.
    pub fn decide(&mut self, client: &Client, approves: bool) -> Result<(), Failure> {
        let change = if approves { Change::Approve(self.id) } else { Change::Reject(self.id) };
        let mut coordinator = Coordinator::open_in_person(client)?;
        coordinator.change_access(&change, &format!("nothing was decided on request {}", self.request))?;
        if let Some(now) = open_requests(&mut coordinator)?.into_iter().find(|it| it.id == self.id) {
            (self.approver, self.expires_in_ms) = (now.approver, now.expires_in_ms);
        }
        drop(coordinator);
        client.installation().host.notify(client);
        self.done = true;
        Ok(())
    }
}

/// The open requests.
pub fn list(client: &Client) -> Result<Vec<RequestLine>, Failure> {
    open_requests(&mut Coordinator::look(client)?)
}

/// The same on an existing connection.
pub fn open_requests(coordinator: &mut Coordinator) -> Result<Vec<RequestLine>, Failure> {
    let access = read(coordinator)?;
    Ok(access.state.approvals.iter().map(|it| RequestLine::new(it, &access)).collect())
}

fn decrypt(client: &Client, keyring: &Keyring, details: &Confidential) -> Result<Vec<String>, Failure> {
    let keys = match client.key_path() {
        Some(key) => open_keyring(client, &key, keyring)?,

        None => {
            return Err(Failure::new(Code::WrongKey, "the records that the request names are encrypted")
                .advise("Give a key of the source with --key, so that you can see what you approve."));
        }
    };
    let text = keyring.decrypt_message(&keys, CONTEXT, &details.ciphertext).ok();
    let text = text.filter(|text| digest(text) == details.digest).ok_or_else(|| {
        Failure::new(Code::Damaged, "the request's details are not those that it is bound to")
            .advise("Reject it with --reject.")
    })?;
    Ok(String::from_utf8_lossy(&text).lines().skip(1).map(str::to_owned).collect())
}

/// Encrypts what an approver is to see of another request about a source.
pub(crate) fn confidential(
    client: &Client,
    reader: &SnapshotReader,
    source: SourceId,
    lines: &[String],
) -> Result<Option<Confidential>, Failure> {
    let (decryptor, what) = (reader.decryptor(), || "can't encrypt the details of the request");
    let Some((keyring, epoch)) = decryptor.keyring().and_then(|it| Some((it, it.newest_epoch()?))) else {
        return Ok(None);
    };
    let lines: Vec<String> = lines.iter().map(|line| text::shown(line)).collect();
    let text = format!("{}\n{}", decryptor.ids(source)?.blob(CONTEXT), lines.join("\n"));
    let ciphertext = encrypt_message(epoch, CONTEXT, text.as_bytes(), client.entropy.as_ref()).attempt(what)?;
    let keyring = keyring_reference(keyring)?;
    Ok(Some(Confidential { digest: digest(text.as_bytes()), keyring, ciphertext }))
}

/// A restore over a live system.
pub(crate) struct LiveRestore<'a> {
    pub(crate) reader: &'a SnapshotReader,
    pub(crate) snapshot: &'a OpenSnapshot,
    /// The target and all options that decide what is written, one a line.
    pub(crate) details: Vec<String>,
    /// The size of the plan, unless the whole target is replaced.
    pub(crate) writes: Option<Writes>,
}

impl LiveRestore<'_> {
    /// Adds a limit to a request's text: that of one of the caller's `requests` if it covers the plan, or else a new one.
    fn with_limit(&self, client: &Client, text: String, requests: &[&Approval]) -> Result<String, Failure> {
        let (decryptor, unlimited) = (self.reader.decryptor(), digest(text.as_bytes()));
        let is_of_earlier_release =
            requests.iter().any(|it| it.description.confidential.as_ref().is_some_and(|it| it.digest == unlimited));
        let Some(writes) = self.writes.filter(|_| !is_of_earlier_release) else { return Ok(text) };
        let limit_of = |request: &Approval| {
            let encrypted = &request.description.confidential.as_ref()?.ciphertext;
            let plain = decryptor.keyring()?.decrypt_message(decryptor.keys(), CONTEXT, encrypted).ok()?;
            Writes::from_line(str::from_utf8(&plain).ok()?.strip_prefix(text.as_str())?.strip_prefix('\n')?)
        };
        let [approved, waiting] = [true, false].map(|is_approved| {
            let matching = requests.iter().copied().filter(|it| it.approver.is_some() == is_approved);
            matching.filter_map(limit_of).max_by_key(|limit| limit.covers(writes))
        });
        let requested = waiting.filter(|it| it.covers(writes)).unwrap_or_else(|| writes.with_margin());
        let mut limit = approved.unwrap_or(requested);
        if !limit.covers(writes) {
            let what = format!("the plan ({writes}) exceeds its approval ({limit})");
            let refusal = Failure::new(Code::ApprovalNeeded, what);
            if let Err(refusal) = guards::refuse_or_warn(client, &mut Coordinator::look(client)?, refusal) {
                client.warn(refusal.to_string());
                limit = requested;
            }
        }
        Ok(format!("{text}\n{}", limit.to_line()))
    }

    /// Fails unless approvals are off or the restore is approved, and then files the request. `uses` uses the approval up.
    pub(crate) fn authorize(&self, client: &Client, uses: bool) -> Result<(), Failure> {
        self.authorize_plan(client, uses, Vec::new)
    }

    /// The same, with lines that show the approver what would be written.
    pub(crate) fn authorize_plan(
        &self,
        client: &Client,
        uses: bool,
        plan: impl FnOnce() -> Vec<String>,
    ) -> Result<(), Failure> {
        // A rescue and a restore from an agent's cache must work without a coordinator.
        let is_managed = self.reader.is_managed();
        let keyring = self.reader.decryptor().keyring().filter(|_| is_managed);
        let Some((keyring, epoch)) = keyring.and_then(|it| Some((it, it.newest_epoch()?))) else { return Ok(()) };
        let mut coordinator = Coordinator::look(client)?;
        let (state, own) = (coordinator.access()?, coordinator.own().to_string());
        drop(coordinator);
        if !state.settings.needs_approvals {
            return Ok(());
        }
        let mut lines: Vec<String> = self.details.iter().map(|line| text::shown(line)).collect();
        let point = RecoveryPoint::of(self.snapshot);
        lines.extend(point.as_ref().and_then(|point| {
            let (last, count) =
                (point.last_included.as_ref()?, text::plural(point.transactions, "transaction", "transactions"));
            Some(format!("replay {count} of the journal, up to {}, committed {}", last.id, text::fine_time(last.time)))
        }));
        let head = self.snapshot.manifest.head();
        let salted =
            |lines: &[String]| format!("{} {}\n{}", self.snapshot.ids.blob(CONTEXT), head.snapshot, lines.join("\n"));
        let requests: Vec<_> =
            state.approvals.iter().map(|(_, it, _)| it).filter(|it| it.requester.identity == own).collect();
        let text = self.with_limit(client, salted(&lines), &requests)?;
        let wanted = digest(text.as_bytes());
        let is_approved = requests.iter().any(|it| {
            it.approver.is_some() && it.description.confidential.as_ref().is_some_and(|it| it.digest == wanted)
        });
        if is_approved && !uses {
            return Ok(());
        }
        let what = "nothing was restored";
        let encrypt = |text: &str| -> Result<Confidential, Failure> {
            let ciphertext =
                encrypt_message(epoch, CONTEXT, text.as_bytes(), client.entropy.as_ref()).attempt(|| what)?;
            let keyring = keyring_reference(keyring)?;
            Ok(Confidential { digest: digest(text.as_bytes()), keyring, ciphertext })
        };
        let change = Change::Restore { source: head.source, snapshot: head.snapshot, details: encrypt(&text)? };
        let mut coordinator = Coordinator::open(client)?;
        let result = coordinator.change_access(&change, what);
        if let Some(id) = result.as_ref().err().and_then(request_of) {
            let lines = [vec![format!("the snapshot was taken {}", text::time(head.started))], plan()].concat();
            coordinator.explain_or_warn(id, Explanation { reason: None, plan: Some(encrypt(&salted(&lines))?) });
        }
        result.map_err(|failure| {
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
