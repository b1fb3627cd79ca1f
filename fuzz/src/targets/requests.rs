//! Requests as the log carries them, and states as backups carry them, upon rows that are there.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use strongroom_coordinator::id::{ClusterEpoch, LogIndex, MemberId, Position, Term};
use strongroom_coordinator::member::Member;
use strongroom_coordinator::recovery::backup::{Header, Reader, look, write};
use strongroom_coordinator::state::base::text::JurisdictionName;
use strongroom_coordinator::state::enrolment::tokens::{Enrolment, JoinRole, SecretHash};
use strongroom_coordinator::state::registry::depots::NewDepot;
use strongroom_coordinator::state::registry::places::PutJurisdiction;
use strongroom_coordinator::state::{
    Base, Command, Layer, Machine, MemoryBase, Outcome, Request, Rows, Sequence, StateDigest,
};
use strongroom_core::id::{DepotId, TokenId};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;

use super::folder::{CONFIG, open};

/// Rows that are read at once.
const ROWS_AT_ONCE: usize = 4_096;
/// Requests that an input may hold.
const REQUESTS_MAX: usize = 32;

type RowsByKey = BTreeMap<Vec<u8>, Vec<u8>>;

/// One request of each kind, as the log carries it.
static SAMPLES: LazyLock<Vec<Request>> = LazyLock::new(|| {
    let lines = include_str!("../../../coordinator/src/state/golden/requests.txt").lines();
    let bytes = lines.filter_map(|line| hex::decode(line.split_once(' ')?.1).ok());
    bytes.map(|bytes| Request::decode(&bytes).expect("a sample").0).collect()
});

/// An installation: places, an agent, a depot, an operator, a member, a source, a run under way, an upload.
static INSTALLED: LazyLock<Arc<MemoryBase>> = LazyLock::new(|| {
    let base = Arc::new(MemoryBase::default());
    let mut machine = Machine::open(Arc::clone(&base) as Arc<dyn Base>).expect("no rows");
    let mut done = 0;
    for (sequence, command) in (1..).zip(installation()) {
        let mut request = SAMPLES[0].clone();
        let is_opening = matches!(command, Command::OpenSession(_));
        request.session = request.session.filter(|_| !is_opening).map(|(session, _)| (session, Sequence(sequence)));
        request.acknowledged_below = Sequence(0);
        request.command = command;
        let at = next(&machine);
        let outcome = machine.apply(at, &request.encode().expect("short")).expect("rows in memory");
        done += usize::from(matches!(outcome, Outcome::Done(_)));
    }
    assert!(done >= 14, "{done} commands of the installation took effect");
    flush(&mut machine, &base);
    base
});

fn sample(kind: &str) -> Command {
    let found = SAMPLES.iter().find(|request| format!("{:?}", request.command).starts_with(&format!("{kind}(")));
    found.expect("a sample of each kind").command.clone()
}

fn installation() -> Vec<Command> {
    let mut commands = Vec::new();
    let Some((session, _)) = SAMPLES[0].session else { return commands };
    commands.push(strongroom_coordinator::state::cluster::session::OpenSession { session }.into());
    if let Command::PutJurisdiction(put) = sample("PutJurisdiction") {
        commands.push(put.clone().into());
        let name = JurisdictionName::new("de").expect("a name");
        commands.push(PutJurisdiction { name, codes: put.codes.into_iter().take(1).collect() }.into());
    }
    let first = ["PutRegion", "PutSite", "PutMember", "AddOperator", "MintToken", "SpendToken", "IssueCertificate"];
    commands.extend(first.map(sample));
    commands.extend(depot());
    let then = ["RegisterSource", "QueueRun", "StartRun", "ReportRun", "OpenUpload", "RegisterAuditKey", "PassTime"];
    commands.extend(then.map(sample));
    commands
}

fn depot() -> Vec<Command> {
    let (Command::MintToken(mut mint), Command::SpendToken(mut spend)) = (sample("MintToken"), sample("SpendToken"))
    else {
        return Vec::new();
    };
    let (Command::ChangeDepot(change), Enrolment::Agent(agent)) = (sample("ChangeDepot"), spend.enrolment.clone())
    else {
        return Vec::new();
    };
    (mint.token, mint.secret_hash, mint.terms.role) = (TokenId([101; 8]), SecretHash([101; 32]), JoinRole::Depot);
    (spend.token, spend.secret_hash) = (mint.token, mint.secret_hash);
    let subject = agent.subject.as_str().replace("/agent/", "/depot/");
    let subject = strongroom_coordinator::state::base::text::Subject::new(&subject).expect("a subject");
    let depot = NewDepot { depot: DepotId([1; 16]), name: agent.name, subject, facts: change.facts };
    spend.enrolment = Enrolment::Depot(depot);
    vec![mint.into(), spend.into()]
}

fn next(machine: &Machine) -> Position {
    Position { index: LogIndex(machine.position().index.0 + 1), term: Term(1) }
}

fn flush(machine: &mut Machine, base: &MemoryBase) {
    if let Some(frozen) = machine.freeze() {
        base.flush(&frozen.layer);
        machine.thaw();
    }
}

/// One request.
pub(super) fn one(data: &[u8]) {
    apply(&[data]);
}

/// Several: for each two bytes of length, and the request.
pub(super) fn several(mut data: &[u8]) {
    let mut requests = Vec::new();
    while let Some((len, rest)) = data.split_first_chunk::<2>()
        && requests.len() < REQUESTS_MAX
    {
        let (request, rest) = rest.split_at(usize::from(u16::from_le_bytes(*len)).min(rest.len()));
        requests.push(request);
        data = rest;
    }
    apply(&requests);
}

/// Applies entries to one member whose rows lie in its overlay, and to one that froze them at the first entry.
fn apply(requests: &[&[u8]]) {
    let machine = || Machine::open(Arc::clone(&INSTALLED) as Arc<dyn Base>).expect("an installation");
    let (mut one, mut other) = (machine(), machine());
    for request in requests {
        if let Ok((read, _)) = Request::decode(request) {
            let written = read.encode().expect("what was read is written");
            assert!(Request::decode(&written).is_ok_and(|(again, _)| again == read), "a request is read as it was");
        }
        let at = Position { term: one.position().term, ..next(&one) };
        let foreseen = (!request.is_empty()).then(|| one.foresee(request).expect("rows in memory"));
        let outcome = one.apply(at, request).expect("rows in memory");
        assert!(foreseen.is_none_or(|foreseen| foreseen == outcome), "what was foreseen comes to be");
        assert_eq!(other.apply(at, request).expect("rows in memory"), outcome);
        let _ = other.freeze();
    }
    assert_eq!(one.digest(), other.digest(), "members agree");
    let counted = one.rows().count_digest(ROWS_AT_ONCE).expect("rows in memory");
    assert_eq!(one.digest(), counted, "the digest is that of the rows");
}

/// A backup; or, behind 0xFF, rows that are put in the place of others: a place among the rows, two lengths, key and
/// value. The digest is that of what comes of it, as whoever wrote such a backup would make it.
pub(super) fn backup(data: &[u8]) {
    match data.split_first() {
        Some((0xFF, edits)) => refound(&edited(edits)),
        _ => drop(look(data)),
    }
}

fn edited(mut edits: &[u8]) -> RowsByKey {
    let installed = INSTALLED.scan(&[], &[], usize::MAX).expect("rows in memory");
    let mut rows: RowsByKey = installed.iter().cloned().collect();
    while let Some(([place, key_len, value_len], rest)) = edits.split_first_chunk::<3>() {
        let (key, rest) = rest.split_at(usize::from(*key_len).min(rest.len()));
        let (value, rest) = rest.split_at(usize::from(*value_len).min(rest.len()));
        edits = rest;
        let (at, _) = &installed[usize::from(*place) % installed.len()];
        // A row whose key is given is new; one without is the value of a row that is there, or takes it out.
        match (key, value) {
            ([], []) => drop(rows.remove(at)),
            ([], value) => drop(rows.insert(at.clone(), value.to_vec())),
            (key, value) => drop(rows.insert([&at[..1], key].concat(), value.to_vec())),
        }
    }
    rows
}

/// The rows of an installation with others in their place, whose notes promise the digest that they have.
pub(super) fn edited_state(edits: &[u8]) -> Arc<MemoryBase> {
    honest(&edited(edits)).0
}

fn honest(rows: &RowsByKey) -> (Arc<MemoryBase>, StateDigest) {
    let base = Arc::new(MemoryBase::default());
    let mut layer = Layer::default();
    for (key, value) in rows {
        layer.set(key.clone(), Some(value.clone()));
    }
    base.flush(&layer);
    let counted = Rows::over(Arc::clone(&base) as Arc<dyn Base>, StateDigest::default());
    let counted = counted.count_digest(ROWS_AT_ONCE).expect("rows in memory");
    promise(&base, counted);
    (base, counted)
}

/// Writes a backup of rows, reads it, and begins a group with it.
fn refound(rows: &RowsByKey) {
    let (base, counted) = honest(rows);
    let Ok(machine) = Machine::open(Arc::clone(&base) as Arc<dyn Base>) else { return };
    let Ok(notes) = machine.notes_digest() else { return };
    let header = Header {
        cluster: "07".repeat(16),
        epoch: ClusterEpoch(1),
        founder: MemberId::from_number(1).expect("not zero"),
        member: MemberId::from_number(1).expect("not zero"),
        position: machine.position(),
        digest: counted.to_string(),
        notes: notes.to_string(),
        taken: WallTime(0),
    };
    let mut bytes = Vec::new();
    if write(&mut bytes, &header, machine.rows().pages(ROWS_AT_ONCE)).is_err() {
        return;
    }
    assert!(look(bytes.as_slice()).is_ok(), "what was written is read");
    let mut reader = Reader::open(bytes.as_slice()).expect("what was written is read");
    let heritage = reader.header().heritage().expect("a header of ours");
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    let entropy = SimEntropy::from_seed(3);
    let founded = Member::refound(&disk, &heritage, reader.pages(), None, WallTime(1), &CONFIG, &entropy);
    if founded.is_ok() {
        assert!(open(&disk).is_some(), "what was founded is opened");
    }
}

/// Lets the machine's notes promise the digest of the rows beside them, as those of an honest machine do.
fn promise(base: &MemoryBase, digest: StateDigest) {
    let bytes = digest.to_bytes();
    let lanes: [u64; 4] = std::array::from_fn(|lane| {
        bytes[8 * lane..8 * lane + 8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    });
    let Some((key, value)) = notes(base) else { return };
    let Ok((position, rest)) = postcard::take_from_bytes::<(u64, u64)>(&value) else { return };
    let Ok((_, rest)) = postcard::take_from_bytes::<[u64; 4]>(rest) else { return };
    let mut again = postcard::to_vec(&(position, lanes)).expect("numbers");
    again.extend_from_slice(rest);
    let mut layer = Layer::default();
    layer.set(key, Some(again));
    base.flush(&layer);
}

/// The machine's notes: the row that an empty machine has once it was flushed.
fn notes(base: &MemoryBase) -> Option<(Vec<u8>, Vec<u8>)> {
    static KEY: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let base = Arc::new(MemoryBase::default());
        let mut machine = Machine::open(Arc::clone(&base) as Arc<dyn Base>).expect("no rows");
        machine.apply(next(&machine), &[]).expect("no rows");
        flush(&mut machine, &base);
        let rows = base.scan(&[], &[], 2).expect("rows in memory");
        rows.into_iter().next().expect("the notes").0
    });
    let value = base.get(&KEY).expect("rows in memory")?;
    Some((KEY.clone(), value))
}
