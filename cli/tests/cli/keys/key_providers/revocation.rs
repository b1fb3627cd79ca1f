//! A revocation starts a new epoch, which the revoked key can neither decrypt nor sign for.

use std::process::Command;

use serde_json::json;

use super::{Host, TABLE};
use crate::harness::Ran;

impl Host {
    fn copy(&self, arguments: &str) {
        Ran::from(Command::new("cp").args(super::words(arguments)).current_dir(self.place.path("")).output().unwrap())
            .done();
    }

    fn back_up_record(&self, name: &str) {
        self.place.change("cmdb.db", &format!("INSERT INTO ci (name) VALUES ('{name}')"));
        self.run("backup cmdb").done();
    }

    /// Checks that `remaining` reads a record from a depot, and `revoked` does not, even with the keyring of an old copy.
    fn assert_locked_out(&self, old_copy: &str, revoked: &str, remaining: &str, record: &str) {
        let rescue = |depot: &str, key: &str| self.run(&format!("rescue --depot {depot} --key {key} --format jsonl"));
        rescue(old_copy, revoked).done();
        self.copy(&format!("-r room/depot {old_copy}-mirror"));
        self.copy(&format!("-r {old_copy}/. {old_copy}-mirror"));
        assert!(!rescue(&format!("{old_copy}-mirror"), revoked).ended_with(12).out.contains(record));
        let listed = self.run(&format!("rescue --depot {old_copy}-mirror --key {revoked} --ls")).ended_with(12);
        assert!(listed.out.contains("needs a newer keyring") && !listed.out.contains("DAMAGED"), "{listed:?}");
        assert!(rescue("room/depot", remaining).done().out.contains(record));
    }
}

#[test]
fn a_revoked_key_reads_nothing_new_and_a_key_in_a_safe_everything() {
    let host = Host::new(&[]);
    host.back_up_in("");
    let add = |key: &str| host.json(&format!("key add {key} --create --jurisdiction DE"))["key"]["key"].clone();
    let safe = add("safe.key").as_str().unwrap().to_owned();
    for (epoch, leaver) in [(2, "first"), (3, "second")] {
        add(&format!("{leaver}.key"));
        host.copy(&format!("-r room/depot {leaver}"));
        let revoke = format!("key revoke {leaver}.key --unproven {safe} --yes");
        assert!(host.run(&format!("{revoke} --plan")).done().out.contains("stay readable"));
        let revoked = host.json(&revoke);
        assert_eq!((&revoked["epoch"], &revoked["still_readable"][0]["snapshots"]), (&json!(epoch), &json!(epoch - 1)));
        assert!(revoked["still_readable"][0]["until"].is_string());
        host.back_up_record(leaver);
        host.assert_locked_out(leaver, &format!("{leaver}.key"), "safe.key", leaver);
    }
    host.place.source("later", TABLE);
    host.run("backup later").done();
    host.run("verify --read-data").done();
    host.run("status").done();
}

mod slow {
    use std::sync::Arc;

    use strongroom_operations::govern::keys::domain::read_keyring;
    use strongroom_platform::disk::RealDisk;
    use strongroom_platform::keys::KeyFile;
    use strongroom_platform::rng::SystemEntropy;

    use super::{Host, TABLE, json};
    use crate::hosts::{join, start};
    use crate::up::{Running, wait_for};

    #[test]
    fn a_rescue_with_the_fingerprint_rejects_what_the_revoked_key_signs() {
        let host = Host::new(&[]);
        host.back_up_in("--fips");
        host.run("key add leaver.key --create --jurisdiction DE").done();
        host.copy("-r room taken");
        let authority = host.json("key revoke leaver.key --yes")["authority"].as_str().unwrap().to_uppercase();
        let rescue =
            |room: &str| format!("rescue --depot {room}/depot --key room/keys/room.key --ls --authority {authority}");
        for change in ["key rotate", "key rotate --new-epoch"] {
            let arguments = format!("{change} --key leaver.key");
            crate::hosts::on(&host.place, "taken", &super::super::words(&arguments)).done();
            host.fails(&rescue("taken"), 26, &["SR0112", "not signed under"]);
            host.run(change).done();
            assert_eq!(host.run(&rescue("room")).done().err, "");
        }
        host.fails(&format!("{}0", rescue("room")), 2, &["64 hexadecimal"]);
        host.copy("-r taken/depot/keys room/depot");
        host.fails("key rotate", 26, &["SR0112", "contradicts"]);
    }

    /// Writes the room's keyring with further epochs to `aged.keyring`.
    fn age_keyring(host: &Host, epochs: u32) {
        let mut keyring = read_keyring(&host.place.find("depot/keys", ".keyring")).unwrap().without_sources();
        let disk = RealDisk::open(host.place.path("room/keys")).unwrap();
        let key = KeyFile::open(&disk, "room.key", None, Arc::new(SystemEntropy)).unwrap();
        let mut opened = keyring.open(&key).unwrap();
        for _ in 0..epochs {
            keyring.start_epoch(&mut opened, &SystemEntropy).unwrap();
        }
        keyring.sign(&opened).unwrap();
        std::fs::write(host.place.path("aged.keyring"), keyring.to_json().unwrap()).unwrap();
    }

    #[test]
    fn a_key_is_revoked_after_600_epochs_and_a_full_keyring_loses_nothing() {
        let host = Host::new(&[]);
        let oldest = host.back_up_in("--fips");
        // Together, their copies of the keyring exceed one reply to a depot.
        for number in 0..8 {
            host.place.source(&format!("other{number}"), TABLE);
            host.run(&format!("backup other{number}")).done();
        }
        host.run("key add leaver.key --create --jurisdiction DE").done();
        let revoke = "key revoke leaver.key --keyring aged.keyring --yes --timeout 240";
        age_keyring(&host, 700);
        for line in [revoke, &format!("{revoke} --plan")] {
            host.fails(line, 20, &["the keys were not changed", "the limit is 524288", "key create"]);
        }
        host.run("ls cmdb@latest --key leaver.key").done();

        age_keyring(&host, 600);
        let _room = Running::up(&host.place);
        assert_eq!(host.json(revoke)["epoch"], 602);
        host.back_up_record("afterwards");
        assert!(host.run("export cmdb@latest --format jsonl").done().out.contains("afterwards"));
        host.run(&format!("ls {oldest}")).done();
        host.run("site add edge --region edge --jurisdiction DE").done();
        host.run("operator add bob --role security-officer").done();
        host.write("bob.token", &host.run("operator token bob").done().out);
        host.run("operator enrol bob --token-file bob.token").done();
        host.write("token", &host.run("token --site edge --roles agent --keyring aged.keyring").done().out);
        crate::hosts::on(&host.place, "edge", &["join", "token"]).done();

        host.run("access set --approvals on").done();
        let id =
            crate::access::requested(&host.place, &format!("restore {oldest} --to sqlite:cmdb.db --replace --yes"));
        let approve = format!("approve {id} --yes --key room/keys/room.key");
        assert!(crate::access::by(&host.place, "bob", &approve).done().out.contains("cmdb.db"));
    }

    /// A room that is `up`, and the agent `edge` with a source in a domain of three keys.
    fn with_domain(host: &Host) -> (Running, Running) {
        host.run("init --site berlin --jurisdiction DE").done();
        host.run("site add edge --region edge --jurisdiction DE").done();
        host.run("key create keys --recovery CH,DE,FR").done();
        let room = Running::up(&host.place);
        join(&host.place, "edge", "agent");
        let edge = start(&host.place, "edge");
        host.place.change("cmdb.db", TABLE);
        host.run(&format!("source add cmdb {} --agent edge --keyring keys/domain.keyring", host.place.url("cmdb.db")))
            .done();
        host.run("backup cmdb").done();
        host.copy("-r room/depot old");
        (room, edge)
    }

    fn revocation_without_french_key(host: &Host) -> String {
        let listed = host.json("key ls --keyring keys/domain.keyring");
        let french = listed[0]["keys"][2]["key"].as_str().unwrap();
        format!("key revoke keys/CH.key --key keys/DE.key --unproven {french} --keyring keys/domain.keyring --yes")
    }

    fn is_pending(host: &Host) -> bool {
        host.run("status --json").out.contains("revocation_pending")
    }

    #[test]
    fn a_revocation_and_an_erasure_are_pending_until_an_absent_agent_returns() {
        let host = Host::new(&[]);
        let (_room, edge) = with_domain(&host);
        drop(edge);
        host.fails(&format!("{} --timeout 5", revocation_without_french_key(&host)), 3, &["SR0114", "edge"]);
        assert!(is_pending(&host));
        let edge = start(&host.place, "edge");
        wait_for(&host.place, "the switch", || !is_pending(&host));
        host.back_up_record("afterwards");
        host.assert_locked_out("old", "keys/CH.key", "keys/FR.key", "afterwards");

        host.run("find cmdb@latest ci:1 --from-agent edge").done();
        drop(edge);
        let id = host.json("source rm cmdb --yes")["id"].as_str().unwrap().to_owned();
        host.fails("source erase cmdb --yes --timeout 5", 3, &["SR0106", "agent edge"]);
        let _edge = start(&host.place, "edge");
        assert_eq!(host.json("source erase cmdb --timeout 120")["done"], true);
        for directory in ["cache", "spool", "sources"] {
            assert!(!host.place.path(&format!("edge/agent/{directory}/{id}")).exists(), "{directory}");
        }
        let log = host.run("audit export").done().out;
        assert!(["key.epoch", "key.switch", "erasure.agent"].iter().all(|action| log.contains(action)));
    }

    #[test]
    fn a_key_of_an_earlier_release_is_presented_once_before_the_epoch_starts() {
        let host = Host::new(&[]);
        let _running = with_domain(&host);
        std::fs::remove_file(host.place.path("keys/domain.recipients")).unwrap();
        assert_eq!(host.json(&revocation_without_french_key(&host))["epoch"], 1);
        assert!(is_pending(&host));
        let rotated = host.json("key rotate --key keys/FR.key --keyring keys/domain.keyring --timeout 120");
        assert_eq!((&rotated["epoch"], is_pending(&host)), (&json!(2), false));
        host.back_up_record("afterwards");
        host.assert_locked_out("old", "keys/CH.key", "keys/DE.key", "afterwards");
    }
}
