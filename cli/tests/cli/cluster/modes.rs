//! Every command in every mode: a plain room, a room that is `up`, one that was, and a remote cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::site::Site;
use crate::harness::{Place, Ran, sample};
use crate::support::daemons::Daemons;
use crate::up::Running;

/// Commands that create or run an installation, need none, or need two agents or operators. `imports` has the
/// modes of `import`, which needs a database server.
const WITHOUT_MODE: &[&str] = &[
    "agent enrol",
    "agent run",
    "approve",
    "audit verify",
    "bundle import",
    "bundle verify",
    "completion",
    "console",
    "coordinator init",
    "coordinator issuer",
    "coordinator join",
    "coordinator recover",
    "depot deletions",
    "coordinator run",
    "demo",
    "depot add",
    "depot enrol",
    "depot run",
    "depot scrub",
    "failover discard",
    "failover run",
    "import",
    "init",
    "join",
    "key create",
    "notify",
    "operator enrol",
    "profile",
    "rescue",
    "source move",
    "up",
    "version",
];

/// A command line, its exit code in a room that was never `up` and in any other mode, and a text that it prints where it succeeds.
///
/// `+key` and `+agent` stand for the options that only a remote cluster needs. The source changes before `drift`.
const COMMANDS: &[(&str, i32, i32, &str)] = &[
    ("source add cmdb sqlite:cmdb.db +agent +keyring", 0, 0, "Registered"),
    ("schedule pause cmdb", 0, 0, "Done"),
    ("schedule set cmdb --environment staging --snapshot-tag nightly", 0, 0, "staging"),
    ("schedule show cmdb", 0, 0, "nightly"),
    ("source set cmdb --profile none --owner noc +agent", 0, 0, "Changed cmdb"),
    ("config show +agent", 0, 0, "sqlite:"),
    ("apply /dev/null +agent", 0, 0, "kept: source cmdb"),
    ("schedule cap cmdb 2", 0, 0, "Done"),
    ("schedule ls", 0, 0, "paused"),
    ("source ls", 0, 0, "cmdb"),
    ("source inspect cmdb +key", 0, 0, "device"),
    ("source test cmdb", 0, 0, "6 passed, 0 failed, 0 not run"),
    ("source test cmdb --write-to sqlite:cmdb.db --yes +agent", 2, 2, ""),
    ("backup cmdb --tag by-hand --readers 1", 0, 0, "Snapshot "),
    ("snapshots cmdb", 0, 0, "cmdb"),
    ("show cmdb@latest +key", 0, 0, "nightly, by-hand"),
    ("ls cmdb@latest +key", 0, 0, "device"),
    ("drift cmdb +key", 0, 0, "added_later"),
    ("backup cmdb --profile none", 0, 0, "added 1,"),
    ("find cmdb@latest added_later:1 +key", 0, 0, "a new row"),
    ("search cmdb@latest e +key", 0, 0, "RECORD"),
    ("runs cmdb +key", 0, 0, "succeeded"),
    ("diff cmdb@latest cmdb@latest +key", 0, 0, "equal"),
    ("export cmdb@latest --format jsonl +key", 0, 0, "a new row"),
    ("export cmdb@latest --format csv --class added_later +key", 0, 0, "a new row"),
    ("query cmdb@latest SELECT*FROM(added_later) +key", 0, 0, "a new row"),
    ("snapshots cmdb --tag by-hand +key", 0, 0, "nightly, by-hand"),
    ("show cmdb@tag:by-hand +key", 0, 0, "nightly, by-hand"),
    ("verify +key", 0, 0, "No problems found"),
    ("verify cmdb@latest --read-data +key", 0, 0, "every byte was read"),
    ("verify --live cmdb", 0, 0, "references of cmdb"),
    ("verify --live cmdb --against cmdb@latest +key +agent", 0, 0, "references of cmdb"),
    ("restore cmdb@latest --to sqlite:restored.db +key", 0, 0, "Restored"),
    ("source test cmdb --write-to sqlite:restored.db --yes +agent", 0, 0, "were removed"),
    ("restore cmdb@latest --to sqlite:restored.db --record added_later:1 +key", 0, 0, "nothing to change"),
    ("restore cmdb@latest --to cmdb --record added_later:id=1 +key +agent", 0, 0, "nothing to change"),
    ("revert cmdb@latest~1..cmdb@latest --to cmdb --plan +key +agent", 0, 0, "Revert the changes"),
    ("bundle create --output offline --destination REGION", 0, 0, "full, 1 volume"),
    ("source readopt cmdb +key +agent", 0, 0, "nothing to do"),
    ("doctor +key", 0, 0, "cmdb: sqlite"),
    ("status", 0, 0, "cmdb"),
    ("schedule resume cmdb", 0, 0, "Done"),
    ("site add there --region far --jurisdiction FR", 0, 0, "there"),
    ("site ls", 0, 0, "there"),
    ("site rm there --yes", 0, 0, "there"),
    ("operator add bob --role auditor", 0, 0, "bob"),
    ("operator link bob robert.king", 0, 0, "bob"),
    ("operator roles bob --role operator", 0, 0, "bob"),
    ("operator ls", 0, 0, "bob"),
    ("operator totp --secret-file totp.secret", 0, 0, "authenticator"),
    ("access set --approval-expiry 2h", 0, 0, "pprovals"),
    ("access show", 0, 0, "2 h"),
    ("agent ls", 0, 0, "active"),
    ("agent rm AGENT --plan", 20, 20, ""),
    ("depot ls", 0, 0, "active"),
    ("depot drain DEPOT", 0, 0, "draining"),
    ("depot activate DEPOT", 0, 0, "active"),
    ("depot mark-lost DEPOT --plan", 0, 0, "lost"),
    ("depot rm no-such-depot --plan", 1, 1, ""),
    ("failover set --repair-delay 5m", 0, 0, "Changed"),
    ("failover plan --region REGION", 0, 0, "BLOCKED"),
    ("failover stop", 0, 0, "No source is waiting"),
    ("simulate export", 0, 0, "cmdb"),
    ("coordinator members", 0, 0, "leader"),
    ("coordinator prefer --any", 0, 0, "leader"),
    ("coordinator commit-rule across-regions", 0, 0, "two regions"),
    ("coordinator remove MEMBER --plan", 0, 0, "last voter"),
    ("coordinator deny-issuer no-such-issuer --plan", 2, 2, ""),
    ("audit checkpoint", 0, 0, "\n"),
    ("audit export --output audit.jsonl", 0, 0, "events"),
    ("audit show 0", 0, 0, "Action"),
    ("audit prove 0", 0, 0, "audit-proof"),
    ("schedule next", 0, 0, "cmdb"),
    ("schedule run cmdb --plan", 0, 0, "cmdb"),
    ("schedule stop no-such-source", 20, 20, ""),
    ("coordinator backup --out state.backup", 0, 0, "state.backup"),
    ("status clocks", 0, 0, "this machine"),
    // A room has no address and no root certificate before its first `up`.
    ("operator token bob", 2, 0, "bob"),
    ("agent token --for member --region REGION", 2, 0, "member"),
    ("token --site REGION --roles agent,depot", 2, 0, "srhost1."),
    ("agent revoke no-such-agent --plan", 1, 1, ""),
    ("coordinator transfer no-such-member", 1, 1, ""),
    ("operator rm bob --yes", 0, 0, "bob"),
    ("timeline cmdb --since 1h +key", 2, 2, ""),
    ("log cmdb +key", 0, 0, ""),
    ("set add all cmdb no-such-source", 1, 1, ""),
    ("set ls", 0, 0, ""),
    ("set rm no-such-set", 1, 1, ""),
    ("policy activate", 0, 0, "active"),
    ("policy guards", 0, 0, "Guards are on"),
    ("policy guards on", 0, 0, "Guards are on"),
    ("policy default set --tag nightly --forbidden US --yes", 0, 0, "1 source"),
    ("policy default ls", 0, 0, "nightly"),
    ("policy default rm --tag nightly --yes", 0, 0, "removed"),
    ("policy lock cmdb --policy-key policy.key --create-key --yes", 0, 0, "locked"),
    ("policy explain cmdb", 0, 0, "allowed by"),
    ("placement cmdb", 0, 0, "stored"),
    ("key add second.key --create --jurisdiction DE +key +keyring", 0, 0, "1 source"),
    ("key ls", 0, 0, "key-file"),
    ("key revoke second.key --yes +key +keyring", 0, 0, "1 source"),
    ("key rotate +key +keyring", 0, 0, "1 source"),
    ("drill run cmdb +key", 0, 0, "The drill full passed"),
    ("drill add cmdb --every 4w +key +agent", 0, 0, "every 4w"),
    ("drill ls +agent", 0, 0, "Scheduled on this host"),
    ("drill rm cmdb +agent", 0, 0, "Removed the drill full"),
    ("report compliance", 0, 0, "1 of 1 sources passed their drills"),
    ("report compliance --section exports", 0, 0, "format="),
    ("report capacity", 0, 0, "less than a day of history"),
    ("report incident cmdb +key", 0, 0, "Records that differ between the snapshots"),
    ("accept cmdb@latest --with-earlier", 0, 0, "Nothing to accept"),
    ("hold add cmdb --reason audit", 0, 0, "all snapshots of cmdb"),
    ("hold ls", 0, 0, "audit"),
    ("erasure add cmdb added_later:1 --column a --reason asked +key", 0, 0, "masks added_later:1"),
    ("erasure ls +key", 0, 0, "asked"),
    ("erasure rm cmdb added_later:1 --yes +key", 0, 0, "Withdrew"),
    ("hold release 0 --reason over", 1, 1, ""),
    ("forget cmdb --yes", 0, 0, "hold"),
    ("gc", 0, 0, "trash period"),
    ("source rm cmdb --yes +agent", 0, 0, "Removed"),
    ("source erase cmdb --yes", 20, 20, ""),
    ("snapshots", 0, 0, "cmdb (removed)"),
    ("restore cmdb@latest --to sqlite:removed.db +key", 0, 0, "Restored"),
];

/// Runs the table. `words` replaces its placeholders.
fn run_all(place: &Place, has_daemons: bool, words: &[(&str, &str)], run: impl Fn(&[&str]) -> Ran) {
    sample(place);
    let mut faults = Vec::new();
    for (line, in_room, with_daemons, text) in COMMANDS {
        if line.starts_with("drift") {
            place.change(
                "cmdb.db",
                "CREATE TABLE added_later (id INTEGER PRIMARY KEY, a); INSERT INTO added_later VALUES (1, 'a new row')",
            );
        }
        let replaced = |word| words.iter().find(|(name, _)| *name == word).map_or(word, |(_, value)| *value);
        let ran = run(&line.split(' ').map(replaced).filter(|word| !word.starts_with('+')).collect::<Vec<_>>());
        let expected = *if has_daemons { with_daemons } else { in_room };
        if ran.code != Some(expected) || (expected == 0 && !ran.out.contains(text)) {
            faults.push(format!("`{line}` should end with {expected} and print {text:?}: {ran:?}"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

const ROOM_WORDS: &[(&str, &str)] = &[("DEPOT", "local"), ("AGENT", "local"), ("MEMBER", "local"), ("REGION", "local")];

#[test]
fn slow_every_command_works_in_a_plain_room() {
    let place = Place::empty();
    place.run(&["init"]).done();
    run_all(&place, false, ROOM_WORDS, |words| place.run(words));
}

#[test]
fn slow_every_command_works_in_a_room_that_is_up() {
    let place = Place::empty();
    place.run(&["init"]).done();
    let _running = Running::up(&place);
    run_all(&place, true, ROOM_WORDS, |words| place.run(words));
}

#[test]
fn slow_every_command_works_in_a_room_that_is_stopped() {
    let place = Place::empty();
    place.run(&["init"]).done();
    drop(Running::up(&place));
    run_all(&place, true, ROOM_WORDS, |words| place.run(words));
}

#[test]
fn every_command_works_on_a_cluster() {
    let place = Arc::new(Place::empty());
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    site.enrol_agent("a1");
    let options =
        [("+key", "--key=keys/DE.key"), ("+agent", "--agent=a1"), ("+keyring", "--keyring=keys/domain.keyring")];
    let names = [("DEPOT", "d1"), ("AGENT", "a1"), ("MEMBER", "m0"), ("REGION", "here")];
    run_all(&place, true, &[&options[..], &names].concat(), |words| site.daemons.ask(words));
}

#[test]
fn the_table_has_every_command() {
    let place = Place::empty();
    std::fs::create_dir(place.path("man")).unwrap();
    place.run(&["manual", "man"]).done();
    let pages =
        std::fs::read_dir(place.path("man")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let commands: BTreeSet<String> =
        pages.filter_map(|page| Some(format!("{}-", page.strip_prefix("strongroom-")?.strip_suffix(".1")?))).collect();
    let dashed = |line: &&str| format!("{}-", line.replace(' ', "-"));
    let lines: Vec<String> = COMMANDS.iter().map(|(line, ..)| line).map(dashed).collect();
    let exempt: Vec<String> = WITHOUT_MODE.iter().map(dashed).collect();
    let is_covered = |command: &&String| {
        lines.iter().chain(&exempt).any(|line| line.starts_with(*command))
            || exempt.iter().any(|group| command.starts_with(group))
    };
    assert!(commands.len() > 50, "{commands:?}");
    assert_eq!(commands.iter().filter(|command| !is_covered(command)).collect::<Vec<_>>(), Vec::<&String>::new());
}
