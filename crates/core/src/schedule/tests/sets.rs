//! Tests that the sources in a recovery set start their runs together.

use serde_json::json;

use super::*;

#[test]
fn a_due_member_starts_the_others_beyond_the_caps_unless_they_are_paused() {
    let member = |order: u32| contract_with(&json!({ "set": { "name": "catalog", "order": order } }));
    let idle = |id: u8, contract: &BackupPolicy| backed_up(id, contract, "2027-06-02T12:00:00Z");
    let paused = SourceView { standing: SourceStatus::Paused, ..idle(3, &member(3)) };
    let views = [fresh(1, &member(1)), idle(2, &member(2)), paused, idle(4, &contract())];
    let started = |views: &[SourceView]| -> Vec<u8> {
        plan(noon(), views.iter(), &caps(1, 1)).start.iter().map(|start| start.source.0[0]).collect()
    };
    assert_eq!(started(&views[1..]), [0_u8; 0]);
    assert_eq!(started(&views), [1, 2]);
}
