//! Rules, locks and events.

use std::convert::Infallible;

use serde_json::json;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::seal::SigningKey;
use strongroom_core::time::WallTime;

use crate::events::Event;
use crate::inventory::Inventory;
use crate::local::PolicyCopy;
use crate::lock::{Lock, LockFault, LockedDepot, SignedLock};
use crate::{Countries, Location, Policy, Residency};

const SOURCE: SourceId = SourceId([1; 16]);
const PARIS: DepotId = DepotId([2; 16]);
const OHIO: DepotId = DepotId([3; 16]);

fn countries(codes: &str) -> Countries {
    codes.split_whitespace().map(str::to_owned).collect()
}

fn policy(settings: &serde_json::Value) -> Policy {
    let mut contract = json!({
        "rpo_s": 3600, "rto_s": 3600, "retention": {"daily": 1}, "copies": 1, "regions": 1,
        "cadence": {"every": {"minutes": 60}},
    });
    contract.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
    let group = |name: &str| Ok::<_, Infallible>((name == "eu").then(|| countries("DE FR HU")));
    Policy::of(&serde_json::from_value(contract).unwrap(), group).unwrap()
}

fn key(seed: u8) -> SigningKey {
    SigningKey::from_seed(CipherSuite::Blake3, &[seed; 32]).unwrap()
}

fn lock(version: u64, allowed: &[&str], seed: u8) -> SignedLock {
    let depot = |code| LockedDepot { name: "d".into(), site: "s".into(), location: Location::country(code) };
    let depots = [(PARIS, depot("FR")), (OHIO, depot("US"))].into();
    Lock { source: SOURCE, version, policy: policy(&json!({"jurisdictions": allowed})), depots }
        .sign(&key(seed))
        .unwrap()
}

#[test]
fn a_prohibition_wins_and_is_named() {
    let defaults = json!([{"scope": {"tag": "pii"}, "forbidden": ["HU"]}]);
    let residency = Residency { policy: policy(&json!({"jurisdictions": ["eu"], "defaults": defaults})), lock: None };
    let ruling =
        |codes| residency.site(&Location { jurisdiction: String::new(), countries: countries(codes) }).to_string();
    assert_eq!(ruling("DE FR"), "allowed by `jurisdictions = eu` of the source");
    assert_eq!(ruling("DE HU"), "refused by `forbidden = HU` of tag pii");
    assert_eq!(ruling("DE US"), "refused by `jurisdictions = eu` of the source");
    assert_eq!(residency.policy.storage_countries(), countries("DE FR"));
}

#[test]
fn an_unknown_forbidden_group_forbids_everything() {
    assert_eq!(policy(&json!({"jurisdictions": ["DE"], "forbidden": ["gone"]})).storage_countries(), countries(""));
}

#[test]
fn a_reader_must_declare_an_allowed_place_only_under_restore_in() {
    let (open, limited) =
        (policy(&json!({"jurisdictions": ["DE"]})), policy(&json!({"jurisdictions": ["DE"], "restore_in": ["eu"]})));
    let refused = |policy: &Policy| ["", "FR", "US"].map(|codes| policy.against_reading(&countries(codes)).is_some());
    assert_eq!([refused(&open), refused(&limited)], [[false; 3], [true, false, true]]);
    assert!(limited.difference(&open).widens() && !open.difference(&limited).widens());
}

#[test]
fn a_pinned_lock_gives_way_only_to_a_newer_one_of_the_same_key() {
    let wide = policy(&json!({"jurisdictions": ["FR", "US"]}));
    let mut copy = PolicyCopy::default();
    let mut offer = |lock| {
        let fault = copy.update(SOURCE, &PolicyCopy { policy: wide.clone(), lock });
        // The coordinator claims that Ohio is in France.
        (fault, copy.residency().unwrap().depot(OHIO, Some(&Location::country("FR"))).is_allowed())
    };
    assert_eq!(offer(Some(lock(2, &["FR"], 1))), (None, false));
    assert_eq!(offer(None), (Some(LockFault::Missing), false));
    assert_eq!(offer(Some(lock(1, &["FR", "US"], 1))), (Some(LockFault::NotNewer), false));
    assert_eq!(offer(Some(lock(2, &["FR", "US"], 1))), (Some(LockFault::NotNewer), false));
    assert_eq!(offer(Some(lock(3, &["FR", "US"], 2))), (Some(LockFault::OtherKey), false));
    let forged = SignedLock { text: lock(3, &["FR", "US"], 1).text, ..lock(3, &["FR"], 1) };
    assert_eq!(offer(Some(forged)), (Some(LockFault::Invalid), false));
    assert_eq!(offer(Some(lock(3, &["FR", "US"], 1))), (None, true));
    assert_eq!(lock(1, &["FR"], 1).verify(SourceId([9; 16])), Err(LockFault::Invalid));
    assert!(!copy.residency().unwrap().depot(DepotId([9; 16]), Some(&Location::country("FR"))).is_allowed());
}

#[test]
fn the_longest_events_can_be_read_again() {
    let most = u64::MAX;
    let locked_until = Some(WallTime(1_800_000_000_000_000));
    let full = Inventory { snapshots: most, newest: most, packs: most, bytes: most, locked_until };
    let removal = Inventory::default().sign(&key(1), OHIO, SOURCE, most).unwrap();
    assert!(removal.is_signed_by(key(1).verifying_key(), OHIO, SOURCE));
    assert!(!removal.is_signed_by(key(1).verifying_key(), PARIS, SOURCE));
    for event in [
        Event::policy(&"n".repeat(100), &policy(&json!({"jurisdictions": ["eu"]}))),
        Event::Begin { depot: OHIO, name: "n".repeat(63), jurisdiction: "j".repeat(63) },
        Event::Confirm(OHIO, full),
        Event::End(OHIO, removal),
    ] {
        let (action, object) = event.encode(SOURCE);
        assert_eq!(Event::decode(SourceId([9; 16]), action, &object), None);
        assert_eq!(Event::decode(SOURCE, action, &object), Some(event));
    }
}
