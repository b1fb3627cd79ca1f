//! Damage to the only copy, which is then put back by hand.

use super::finding;
use super::subject::{Layout, Subject};
use crate::up::wait_for;

#[test]
fn status_reports_a_corrupt_pack_until_it_is_repaired() {
    let it = Subject::new(Layout::Single).unwrap();
    it.must("schedule pause cmdb");
    for is_damaged in [true, false] {
        it.corrupt("room", "pack");
        it.must("depot scrub room/up/depot");
        wait_for(&it.place, "the scrub's result", || {
            finding(&it.place, "newest_snapshot_damaged").is_some() == is_damaged
        });
        assert_eq!(it.states().contains('P'), !is_damaged);
    }
}

#[test]
fn status_reports_a_corrupt_pack_in_a_stopped_room_whose_next_backup_is_full() {
    let it = Subject::new(Layout::Stopped).unwrap();
    for (code, states) in [(26, "DD"), (0, "PP"), (26, "DD")] {
        it.corrupt("room", "pack");
        it.run("verify --read-data").ended_with(code);
        assert_eq!(it.states(), states);
        assert_eq!(finding(&it.place, "newest_snapshot_damaged").is_some(), code != 0);
    }
    assert!(it.run("forget --damaged --yes").err.contains("Take a newer one first"));
    it.back_up();
    assert_eq!(it.states(), "DDP");
    it.assert_restores();
    it.must("forget --damaged --yes");
    it.must("status");
    it.must("verify --read-data");
}
