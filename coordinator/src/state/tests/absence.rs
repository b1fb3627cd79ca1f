//! Tests of which certificates a host can renew after a long time offline.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;

use super::denying::pass;
use super::joining::issue;
use super::world::{World, subject};
use crate::state::cluster::features::EnableFeatures;
use crate::state::enrolment::issuance::IssueCertificate;
use crate::state::identity::absence::{latest_certificate, member_certificates};
use crate::state::identity::denials::{Denial, Deny};
use crate::state::identity::holders::CERTIFICATES_PER_DAY_MAX;
use crate::state::{Refusal, ResourceKind, Stamp};

const AGENT: (&str, u8) = ("agent", 1);
const ENABLE: EnableFeatures = EnableFeatures { level: FeatureLevel::LONG_ABSENCE };
const MISSING: Refusal = Refusal::Missing(ResourceKind::Certificate);

fn serial(number: u8) -> CertificateSerial {
    CertificateSerial([number; 16])
}

/// A cluster in which the agent has certificates 1 and 2.
fn renewed_once() -> World {
    let mut world = World::installed();
    world.done(issue(1, AGENT, None));
    world.done(issue(2, AGENT, Some(1)));
    world
}

/// Runs the cluster until the records of both certificates are pruned.
fn prune(world: &mut World) {
    pass(world, 16);
    world.done(issue(50, ("depot", 1), None));
}

#[test]
fn only_the_latest_certificate_is_renewed_once_the_records_are_pruned() {
    let mut world = renewed_once();
    let accepted = |world: &World, wall| {
        let now = Stamp { accrued_ms: world.now_ms, wall: WallTime(wall) };
        member_certificates(world.machine.rows(), &subject("agent", 1), now).unwrap()
    };
    assert_eq!(accepted(&world, 0), [serial(2), serial(1)]);
    assert_eq!(accepted(&world, 2), [serial(2)], "the cluster was off until the renewed certificate had expired");
    prune(&mut world);
    assert_eq!(accepted(&world, 0), [serial(2)]);
    assert_eq!(world.refused(issue(3, AGENT, Some(2))), MISSING, "an older member would refuse it");
    world.done(ENABLE);
    assert_eq!(world.refused(issue(3, AGENT, Some(1))), MISSING);
    world.done(issue(3, AGENT, Some(2)));
    assert_eq!(world.refused(issue(4, AGENT, Some(2))), MISSING);
}

#[test]
fn denied_certificate_is_refused_even_if_its_denial_was_dropped_before_the_upgrade() {
    for is_upgraded_in_time in [true, false] {
        let mut world = renewed_once();
        world.done(Deny { denial: Denial::Serial(serial(2)) });
        if is_upgraded_in_time {
            world.done(ENABLE);
        }
        prune(&mut world);
        world.done(ENABLE);
        let since = crate::state::query::denied_since(world.machine.rows(), &Denial::Serial(serial(2))).unwrap();
        assert_eq!(since.is_some(), is_upgraded_in_time);
        assert_eq!(latest_certificate(world.machine.rows(), &subject("agent", 1), world.now_ms).unwrap(), None);
        assert_eq!(world.refused(issue(3, AGENT, Some(2))), MISSING);
        assert!(latest_certificate(world.machine.rows(), &subject("depot", 1), world.now_ms).unwrap().is_some());
    }
}

#[test]
fn expired_certificates_do_not_count_against_the_daily_limit() {
    let most = u8::try_from(CERTIFICATES_PER_DAY_MAX).unwrap();
    let mut world = World::installed();
    world.done(ENABLE);
    for number in 1..=2 * most {
        world.done(issue(number, AGENT, None));
    }
    let valid = |number| IssueCertificate { not_after: WallTime(i64::MAX), ..issue(number, AGENT, None) };
    for number in 1..=most {
        world.done(valid(100 + number));
    }
    assert_eq!(world.refused(valid(200)), Refusal::TooMany(ResourceKind::Certificate));
}
