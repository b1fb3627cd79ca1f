//! Damage that a depot's scrub finds.

use super::{finding, single_host};
use crate::harness::files_below;
use crate::up::wait_for;

#[test]
fn status_reports_a_corrupt_pack_until_it_is_repaired() {
    let (place, _running) = single_host();
    let packs = || files_below(&place.room().join("depot/packs"));
    wait_for(&place, "a protected snapshot", || place.json(&["snapshots", "cmdb"])[0]["protected"] == true);
    let pack = packs().remove(0);
    let (intact, mut corrupt) = (std::fs::read(&pack).unwrap(), std::fs::read(&pack).unwrap());
    corrupt[intact.len() / 2] ^= 1;
    for (bytes, is_damaged) in [(corrupt, true), (intact, false)] {
        std::fs::remove_file(&pack).unwrap();
        std::fs::write(&pack, bytes).unwrap();
        place.run(&["depot", "scrub", "room/up/depot"]).done();
        wait_for(&place, "the scrub's result", || finding(&place, "depot_damaged").is_some() == is_damaged);
    }
}
