//! Roles, approvals and one-time passwords, and changes of keys in a cluster.

mod evidence;
mod limits;
mod requests;

use std::process::Command;

use serde_json::json;

use crate::harness::{Place, Ran, files_below};
use crate::hosts::{join, start};
use crate::mysql::assert_prints;
use crate::up::{Running, wait_for};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(crate) fn run(place: &Place, line: &str) -> Ran {
    place.run(&words(line))
}

/// Runs a command as an enrolled operator.
pub(crate) fn by(place: &Place, operator: &str, line: &str) -> Ran {
    place.command(&words(line)).env("STRONGROOM_IDENTITY", operator).output().unwrap().into()
}

fn audit_log(place: &Place) -> String {
    run(place, "audit export").done().out
}

/// A room that is `up`, with two sources and these operators: a name and the options of `operator add`.
pub(crate) fn staffed(operators: &[(&str, &str)]) -> (Place, Running) {
    let place = Place::empty();
    run(&place, "init --site berlin --jurisdiction DE").done();
    for source in ["cmdb", "hr"] {
        place.source(source, "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'rtr')");
        place.run(&["backup", source]).done();
        // A scheduled backup would change what `@latest` is.
        place.run(&["schedule", "pause", source]).done();
    }
    let running = Running::up(&place);
    for (name, options) in operators {
        run(&place, &format!("operator add {name} {options}")).done();
        std::fs::write(place.path("token"), place.run(&["operator", "token", name]).done().out).unwrap();
        run(&place, &format!("operator enrol {name} --token-file token")).done();
    }
    (place, running)
}

/// The id of the request that a command files.
pub(crate) fn requested(place: &Place, line: &str) -> String {
    let ran = run(place, &format!("{line} --json")).ended_with(23);
    ran.documents().pop().unwrap()["request"].as_str().unwrap().to_owned()
}

/// Has `bob` approve a command, and runs it. Returns what he was shown.
pub(crate) fn approved(place: &Place, line: &str) -> String {
    let shown = by(place, "bob", &format!("approve {} --yes", requested(place, line))).done().out;
    run(place, line).done();
    shown
}

#[test]
fn each_role_runs_its_own_commands_and_no_others() {
    let (place, _running) = staffed(&[
        ("v", "--role viewer"),
        ("a", "--role auditor"),
        ("b", "--role backup-operator"),
        ("r", "--role restore-operator"),
        ("s", "--role security-officer"),
        ("h", "--role backup-operator,restore-operator --only-source hr"),
    ]);
    let commands = [
        ("vabrsh", "snapshots hr"),
        ("as", "audit export"),
        ("b", "backup cmdb"),
        ("bh", "backup hr"),
        ("b", "schedule pause cmdb"),
        ("r", "export cmdb@latest --format jsonl --key room/keys/room.key"),
        ("r", "query cmdb@latest SELECT(1) --key room/keys/room.key"),
        ("rh", "restore hr@latest --to sqlite:WHO.db --key room/keys/room.key"),
        ("s", "hold add cmdb --reason case"),
        ("s", "operator add eve --role viewer"),
        ("s", "key rotate --key room/keys/room.key --keyring KEYRING"),
        ("", "site add paris --region paris --jurisdiction FR"),
    ];
    std::fs::copy(files_below(&place.room().join("depot/keys")).remove(0), place.path("KEYRING")).unwrap();
    for (allowed, line) in commands {
        for operator in ["v", "a", "b", "r", "s", "h"] {
            let ran = by(&place, operator, &line.replace("WHO", operator));
            // A source outside an operator's scope does not exist for them.
            let is_hidden = operator == "h" && line.contains("cmdb");
            let refusals = [Some(20), Some(if is_hidden { 1 } else { 20 })];
            let is_expected =
                if allowed.contains(operator) { ran.code == Some(0) } else { refusals.contains(&ran.code) };
            assert!(is_expected, "{operator}: {line}: {ran:?}");
        }
    }
    for operator in ["v", "a", "b", "r", "s", "h"] {
        // The exit code depends on the findings.
        let ran = by(&place, operator, "status");
        assert!(ran.out.contains("hr") && !ran.err.contains("SR0071"), "{operator}: {ran:?}");
    }
}

#[test]
fn approvals_stay_off_until_somebody_else_can_approve() {
    let place = Place::with_sample();
    assert!(run(&place, "access set --approvals on").ended_with(20).err.contains("operator add"));
    run(&place, "operator add bob --role security-officer").done();
    assert!(run(&place, "access set --approvals on").ended_with(20).err.contains("operator token bob"));
    assert_eq!(place.json(&["access", "show"])["approvals"], false);
}

#[test]
fn a_stopped_room_with_approvals_does_its_routine_work_and_guards_the_rest() {
    let (place, running) = staffed(&[("bob", "--role security-officer")]);
    run(&place, "source set cmdb --keep last=1").done();
    run(&place, "access set --approvals on").done();
    running.terminate();

    place.source("wiki", "CREATE TABLE page (id INTEGER PRIMARY KEY)");
    for line in ["backup wiki", "backup cmdb", "backup cmdb", "gc --yes", "verify --read-data"] {
        run(&place, line).done();
    }
    for line in ["source rm hr --yes", "source set cmdb --jurisdictions DE,FR", "access set --approvals off"] {
        run(&place, line).ended_with(23);
    }
}

#[test]
fn each_sensitive_request_needs_a_second_person() {
    let (place, _running) = staffed(&[("bob", "--role security-officer")]);
    run(&place, "key add second.key --create --jurisdiction DE").done();
    run(&place, "source set cmdb --jurisdictions DE --keep daily=7").done();
    run(&place, "access set --approvals on").done();

    let widen = "source set cmdb --jurisdictions DE,FR";
    let id = requested(&place, widen);
    assert!(run(&place, &format!("approve {id} --yes")).ended_with(20).err.contains("requester"));
    assert!(by(&place, "bob", &format!("approve {id} --yes")).done().out.contains("widen the residency of cmdb"));
    assert_ne!(requested(&place, "source set cmdb --jurisdictions DE,US"), id);
    run(&place, widen).done();

    assert!(approved(&place, "source set cmdb --keep daily=2").contains("shorten the retention"));
    run(&place, "source set cmdb --keep daily=2,tag:pre=9d").done();
    assert!(approved(&place, "source set cmdb --keep daily=2,tag:pre=8d").contains("shorten the retention"));
    let hold = place.json(&words("hold add hr --reason case"));
    approved(&place, &format!("hold release {} --reason closed --yes", hold["hold"].as_str().unwrap()));
    assert!(approved(&place, "source rm hr --yes").contains("remove the source hr"));
    assert!(approved(&place, "source erase hr --yes").contains("erase all snapshots of hr"));
    assert!(approved(&place, "key revoke second.key --yes").contains("revoke the key"));
    approved(&place, "access set --approvals off");
    run(&place, "source set cmdb --keep daily=1").done();
    for action in ["access.set", "approval.request", "approval.grant", "approval.use", "key.add", "key.revoke"] {
        wait_for(&place, action, || audit_log(&place).contains(action));
    }
}

#[test]
fn the_approval_of_a_restore_names_its_target_and_is_used_once() {
    let (place, _running) = staffed(&[("bob", "--role security-officer")]);
    run(&place, "access set --approvals on").done();
    run(&place, "restore cmdb@latest --to sqlite:planted.db").done();
    let restore = "restore cmdb@latest --to sqlite:planted.db --replace --yes";
    let approve = format!("approve {} --yes --key room/keys/room.key", requested(&place, restore));
    assert!(by(&place, "bob", &approve).done().out.contains("planted.db"));
    requested(&place, "restore cmdb@latest --to sqlite:hr.db --replace --yes");
    std::fs::create_dir(place.path("other")).unwrap();
    std::fs::copy(place.path("hr.db"), place.path("other/planted.db")).unwrap();
    Ran::from(place.command(&words(restore)).current_dir(place.path("other")).output().unwrap()).ended_with(23);
    run(&place, restore).done();
    requested(&place, restore);

    place.change("cmdb.db", "DELETE FROM ci");
    let partial = "restore cmdb@latest --class ci --to sqlite:cmdb.db --yes";
    let approve = format!("approve {} --yes --key room/keys/room.key", requested(&place, partial));
    assert_prints(&by(&place, "bob", &approve).done(), &["the snapshot was taken", "1 to create", "create ci:1 (rtr)"]);
    run(&place, partial).done();
    wait_for(&place, "both uses", || audit_log(&place).matches("approval.use").count() == 2);
    assert!(!audit_log(&place).contains("planted"));
}

#[test]
fn slow_an_approval_in_a_stopped_room_expires_by_the_wall_clock() {
    let (place, running) = staffed(&[("bob", "--role operator")]);
    run(&place, "access set --approvals on --approval-expiry 1h").done();
    drop(running);
    let off = "access set --approvals off";
    by(&place, "bob", &format!("approve {} --yes", requested(&place, off))).done();
    place.set_clocks_ahead(1);
    approved(&place, off);
}

/// The code for some steps from now, computed by Python's own HMAC and Base32.
pub(crate) fn code(place: &Place, steps: i32) -> String {
    let script = "import base64, hmac, sys, time
step = int(time.time()) // 30 + int(sys.argv[2])
mac = hmac.digest(base64.b32decode(open(sys.argv[1]).read().strip()), step.to_bytes(8, 'big'), 'sha1')
print('%06d' % (int.from_bytes(mac[mac[-1] & 15:][:4], 'big') % 2**31 % 10**6), end='')";
    let ran = Command::new("python3").args(["-c", script]).arg(place.path("secret")).arg(steps.to_string()).output();
    Ran::from(ran.unwrap()).done().out
}

#[test]
fn slow_a_role_that_needs_a_one_time_password_changes_nothing_without_one() {
    let (place, _running) = staffed(&[("bob", "--role backup-operator")]);
    run(&place, "access set --totp-roles backup-operator").done();
    by(&place, "bob", "snapshots cmdb").done();
    assert!(by(&place, "bob", "schedule pause cmdb").ended_with(20).err.contains("SR0116"));
    by(&place, "bob", "operator totp --secret-file secret").done();
    by(&place, "bob", &format!("operator totp --secret-file secret --code {}", code(&place, 9))).ended_with(20);
    by(&place, "bob", &format!("operator totp --secret-file secret --code {}", code(&place, 0))).done();
    by(&place, "bob", "schedule pause cmdb").done();
    run(&place, "operator totp --reset bob").done();
    by(&place, "bob", "schedule resume cmdb").ended_with(20);
}

#[test]
fn a_code_of_yesterday_is_refused_and_a_current_one_accepted() {
    let place = Place::empty();
    run(&place, "init").done();
    place.source("cmdb", "CREATE TABLE ci (id INTEGER PRIMARY KEY)");
    run(&place, "operator totp --secret-file secret").done();
    let used = code(&place, 0);
    run(&place, &format!("operator totp --secret-file secret --code {used}")).done();
    run(&place, "access set --totp-roles operator").done();
    place.set_clocks_ahead(1);
    run(&place, "schedule pause cmdb").ended_with(20);
    run(&place, &format!("schedule pause cmdb --totp {used}")).ended_with(20);
    run(&place, &format!("schedule pause cmdb --totp {}", code(&place, 2_880))).done();
    assert!(audit_log(&place).contains("totp.verify"));
}

#[test]
fn slow_a_revocation_reaches_a_depot_that_was_down_and_agents_do_not_undo_it() {
    let (place, _running) = staffed(&[]);
    run(&place, "site add bonn --region bonn --jurisdiction DE").done();
    join(&place, "bonn", "depot");
    let bonn = start(&place, "bonn");
    run(&place, "source set cmdb --copies 2 --regions 2").done();
    let rescue = |depot: &str, key: &str| {
        run(&place, &format!("rescue --depot {depot}/depot --key {key} --source cmdb --format jsonl"))
    };
    std::fs::copy(place.room().join("keys/room.key"), place.path("old.key")).unwrap();
    wait_for(&place, "the second copy", || rescue("bonn", "old.key").code == Some(0));
    assert!(run(&place, "status").err.contains("key domain"), "the only key is in one region");

    assert_eq!(place.json(&words("key rotate new.key --create --region bonn"))["pending_depots"], json!([]));
    rescue("bonn", "new.key").done();
    drop(bonn);
    assert!(run(&place, "key revoke old.key --yes --timeout 2").ended_with(3).err.contains("bonn"));
    let _bonn = start(&place, "bonn");
    wait_for(&place, "the new keyring", || place.json(&["key", "ls"])[0]["pending_depots"] == json!([]));
    place.change("cmdb.db", "INSERT INTO ci VALUES (2, 'sw')");
    run(&place, "backup cmdb").done();
    for depot in ["room", "bonn"] {
        rescue(depot, "old.key").ended_with(12);
        rescue(depot, "new.key").done();
    }
    run(&place, "restore cmdb@latest --to sqlite:restored.db").done();
}
