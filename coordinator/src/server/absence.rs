//! Lets a member reconnect after a long absence, but not with a certificate that it has since replaced. Also enables
//! the feature level that lets hosts renew their certificates after a long absence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::pause;
use strongroom_platform::tls::PeerIdentity;

use super::certifier::serial_of;
use super::engine::{Engine, EngineError};
use super::features;
use super::open::{OpenConnections, SWEEP};
use super::peers::Links;
use crate::member::Member;
use crate::raft::Role;
use crate::state::identity::absence::{member_certificates, needs_feature_level};
use crate::state::placement::would_delete_copies;
use crate::state::{Stamp, Unreadable, query};

/// The longest interval between checks whether the feature level for long absences must be enabled. The interval starts
/// at one second and doubles.
const LEVEL_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The tolerance when deciding whether a certificate was issued after this member's newest log entry. It covers the
/// backdating of certificates, and differences between the members' clocks.
const CLOCK_MARGIN_US: i64 = 60 * 60 * 1_000_000;

/// The certificates with which other members may still connect after the grace period for expired certificates has
/// ended.
pub(super) struct MemberCertificates {
    /// The accepted serial numbers, by SPIFFE id.
    serials: BTreeMap<String, Vec<CertificateSerial>>,
    /// The time of this member's newest log entry.
    known_until: WallTime,
}

impl MemberCertificates {
    fn read(member: &Member, wall: WallTime) -> Result<Self, Unreadable> {
        let (machine, mut serials) = (member.machine(), BTreeMap::new());
        for id in machine.configuration().members() {
            if let Some(subject) = query::member(machine.rows(), &id)?.and_then(|row| row.subject) {
                let accepted = member_certificates(machine.rows(), &subject, Stamp { wall, ..machine.stamp() })?;
                serials.insert(subject.to_string(), accepted);
            }
        }
        Ok(Self { serials, known_until: machine.stamp().wall })
    }

    /// Whether the peer's certificate is the newest that this member knows for that peer. A certificate issued after
    /// this member's newest log entry is accepted too, because this member can't know about it yet.
    pub(super) fn accepts(&self, peer: &PeerIdentity) -> bool {
        let listed = self.serials.get(&peer.id.to_string()).zip(serial_of(&peer.serial));
        listed.is_some_and(|(serials, serial)| serials.contains(&serial))
            || peer.validity.not_before().0.saturating_add(CLOCK_MARGIN_US) >= self.known_until.0
    }
}

/// Periodically copies the accepted member certificates from the state to `open`, until this member stops.
pub(super) async fn follow_member_certificates(engine: Engine, open: Arc<OpenConnections>) {
    loop {
        let wall = open.clock().wall();
        match engine.inspect(move |member| MemberCertificates::read(member, wall)).await {
            Ok(Ok(certificates)) => open.set_member_certificates(certificates),
            Ok(Err(_)) | Err(EngineError::Overloaded) => {}
            Err(EngineError::Ended) => return,
        }
        pause(SWEEP).await;
    }
}

/// While this member is the leader, enables the feature level for long absences once it is needed and all members
/// support it. Also enables the level for damaged copies in advance: enabling a level needs every member, and one may
/// be down when damage is found.
pub(super) async fn enable_feature_level(engine: Engine, links: Arc<Links>) {
    let mut interval = Duration::from_secs(1);
    loop {
        pause(interval).await;
        interval = (interval * 2).min(LEVEL_CHECK_INTERVAL_MAX);
        let is_due = engine.inspect(|member| {
            if member.standing().role != Role::Leader {
                return Ok(false);
            }
            let rows = member.machine().rows();
            let Some(own) = query::member(rows, &member.identity().member)?.and_then(|row| row.subject) else {
                return Ok(false);
            };
            Ok::<_, Unreadable>(needs_feature_level(rows, &own)? && !would_delete_copies(rows)?)
        });
        match is_due.await {
            Ok(Ok(true)) => {
                if let Err(failure) = features::ensure(&engine, Some(&links), FeatureLevel::DAMAGE).await {
                    tracing::debug!(error = failure.message, "the feature level for long absences is not enabled yet");
                }
            }
            Err(EngineError::Ended) => return,
            _ => {}
        }
    }
}
