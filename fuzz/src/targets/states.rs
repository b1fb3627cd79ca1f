//! States that another member sends, to one that joins.

use std::sync::{Arc, LazyLock};

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, Incoming, Member, MemberIdentity, MemberOrigin};
use strongroom_coordinator::portable::{ROWS_AT_ONCE, RowsWriter};
use strongroom_coordinator::raft::configuration_to_wire;
use strongroom_coordinator::state::{Base, Machine};
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage, SnapshotFacts};

use super::folder::{CONFIG, Files, Shell, open};
use super::requests::edited_state;

/// What a state that is sent begins with.
const START: &[u8] = b"strongroom-moved\x01";
/// The kind of a message that brings a state.
const SNAPSHOT: u32 = 5;

/// A member that has nothing yet, and the group that it joins.
static NEWCOMER: LazyLock<(Files, MemberIdentity)> = LazyLock::new(|| {
    let (first, disk): (Arc<dyn Disk>, Arc<dyn Disk>) =
        (Arc::new(SimDisk::from_seed(1)), Arc::new(SimDisk::from_seed(2)));
    let founder =
        Member::create(&first, MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(1)).expect("an empty folder");
    let joining = MemberOrigin::Joining(founder.group());
    let identity = Member::create(&disk, joining, &CONFIG, &SimEntropy::from_seed(2)).expect("an empty folder");
    (Files::of(disk.as_ref()), identity)
});

/// The first byte says what the rest is: all bytes of a state, what follows its start, or rows that are put in the place of
/// others, whose sender announces them as they are.
pub(super) fn moved(data: &[u8]) {
    let Some((kind, rest)) = data.split_first() else { return };
    let mut facts = SnapshotFacts::default();
    let bytes = match kind % 4 {
        0 => rest.to_vec(),
        1 => [START, rest].concat(),
        _ => {
            let Some((announced, bytes)) = sent(rest) else { return };
            facts = announced;
            bytes
        }
    };
    facts.file_bytes = bytes.len() as u64;
    facts.file_digest = blake3::hash(&bytes).as_bytes().to_vec().into();
    let (files, identity) = &*NEWCOMER;
    let disk = files.restore();
    let mut member = open(&disk).expect("a member that was just made");
    let lock = member.folder().take().expect("the member has its folder");
    let mut incoming = Incoming::begin(&disk, lock, envelope(identity, facts), 1).expect("a disk with space");
    incoming.take(&bytes).expect("a disk with space");
    let mut shell = Shell::default();
    let lived = match incoming.stage() {
        Ok(staged) => shell
            .handle(&mut member, Event::Staged(Box::new(staged)))
            .and_then(|()| shell.ticks(&mut member, 30))
            .is_ok(),
        Err(_) => true,
    };
    drop((member, shell));
    let left = disk.list("state").expect("the state's folder").len();
    assert!(left == 1 || !lived, "{left} files: a state that is not installed leaves nothing");
    assert!(!lived || open(&disk).is_some(), "a member that lived is opened again");
}

/// A state of these rows as a leader packs it, and what it says of it.
fn sent(edits: &[u8]) -> Option<(SnapshotFacts, Vec<u8>)> {
    let machine = Machine::open(edited_state(edits) as Arc<dyn Base>).ok()?;
    let mut bytes = START.to_vec();
    let mut rows = RowsWriter::new(&mut bytes).ok()?;
    for page in machine.rows().pages(ROWS_AT_ONCE) {
        rows.write(&page.ok()?).ok()?;
    }
    rows.finish().ok()?;
    let facts = SnapshotFacts {
        index: machine.position().index.0,
        term: machine.position().term.0,
        configuration: Some(configuration_to_wire(machine.configuration())),
        state_digest: machine.digest().to_bytes().to_vec().into(),
        ..SnapshotFacts::default()
    };
    Some((facts, bytes))
}

fn envelope(to: &MemberIdentity, facts: SnapshotFacts) -> Envelope {
    let message =
        LogMessage { kind: SNAPSHOT, term: facts.term.max(1), snapshot: Some(facts), ..LogMessage::default() };
    Envelope {
        cluster: to.cluster.0.to_vec().into(),
        epoch: to.epoch.0,
        founder: to.founder.number(),
        from: MemberId::from_number(77).expect("not zero").number(),
        to: to.member.number(),
        boot: 1,
        content: Some(Content::Log(message)),
    }
}
