//! `coordinator join`: uses a join token to create a new member of an existing cluster. The steps are:
//!
//! 1. Trust the root certificate that the token pins.
//! 2. Create the data directory and the member id.
//! 3. Generate the member's key, and store it until its certificate arrives.
//! 4. Send the token to the cluster, with a certificate request for the member id.
//! 5. Write `config.toml`.
//!
//! While the token is valid, an interrupted join can be repeated in the same directory, and reuses the id and key. Once
//! the token has expired, the cluster no longer accepts the id. The directory must then be emptied to join as a new
//! member.

use std::path::Path;

use strongroom_host::enrol::senseless_name;
use strongroom_host::enrolment_client::EnrolmentService;
use strongroom_host::{Home, HostError};
use strongroom_platform::tls::{JoinToken, Role, SpiffeId, SubjectId};
use strongroom_proto::enrolment::v1::enrol_request::Joins;
use strongroom_proto::enrolment::v1::{Description, JoiningMember};

use super::home;
use super::{DaemonError, Machine, Settings, bootstrap};
use crate::id::{ClusterEpoch, ClusterId, GroupIdentity, MemberId};
use crate::member::{Member, MemberIdentity, MemberOrigin};
use crate::server::engine::subject_of;

/// The parameters of a join.
pub struct Joining {
    /// The join token.
    pub token: JoinToken,
    /// Addresses of existing members.
    pub endpoints: Vec<String>,
    /// The new member's name and addresses. The member's region comes from the join token instead.
    pub settings: Settings,
}

/// Creates a member in a directory and registers it with the cluster.
pub async fn join(path: &Path, joining: Joining, machine: &Machine) -> Result<MemberIdentity, DaemonError> {
    let Joining { token, endpoints, mut settings } = joining;
    let home = Home::create(path)?;
    if home.is_finished()? {
        return Err(DaemonError::MemberExists { path: path.to_owned() });
    }
    let service = EnrolmentService::new(&token, endpoints, machine)?;
    let description = service.describe().await?;
    if description.is_wan {
        settings.timing = super::settings::Timing::Wan;
    }
    let identity = make(&home, &description, &settings, machine)?;
    let trust_domain = description.trust_domain.parse().map_err(senseless_name)?;
    let region = description.region.parse().map_err(senseless_name)?;
    let subject = SubjectId(subject_of(identity.member));
    let id = SpiffeId { trust_domain, region, role: Role::Coordinator, subject };
    let pending = home.pending(home::OWN, id)?;
    let member = JoiningMember {
        feature_level: strongroom_core::features::FeatureLevel::SUPPORTED.0,
        member: identity.member.to_string(),
        name: settings.name.clone(),
        peer_address: settings.advertise.clone(),
        api_address: settings.advertise.clone(),
    };
    let chain = service.enrol(pending.request().as_der(), Joins::Member(member)).await?;
    let own = pending.into_identity(chain);
    let own = own.map_err(|source| HostError::Identity { path: path.to_owned(), source })?;
    home.write_roots(home::OWN, &service.roots()?.to_pem())?;
    home.write_identity(home::OWN, &own)?;
    settings.region.clone_from(&description.region);
    let known = description.members.iter().filter_map(|it| Some((it.member.parse().ok()?, it.peer_address.clone())));
    settings.known = bootstrap::known(&known.collect::<Vec<(MemberId, String)>>());
    home::write_settings(&home, &settings)?;
    home.forget_pending(home::OWN)?;
    Ok(identity)
}

/// Creates the data directory of a member that will join the cluster in `description`.
fn make(
    home: &Home,
    description: &Description,
    settings: &Settings,
    machine: &Machine,
) -> Result<MemberIdentity, DaemonError> {
    let cluster = <[u8; 16]>::try_from(description.cluster.as_slice());
    let cluster = ClusterId(cluster.map_err(|_| HostError::Senseless { what: "a cluster id must be 16 bytes" })?);
    let founder = description.founder.parse();
    let founder = founder.map_err(|_| HostError::Senseless {
        what: "the id of a cluster's first member must be 16 hexadecimal digits",
    })?;
    let group = GroupIdentity { cluster, epoch: ClusterEpoch(description.epoch), founder };
    let made = Member::create(
        &home.data()?,
        MemberOrigin::Joining(group),
        &settings.timing.member(),
        machine.entropy.as_ref(),
    );
    let identity = made.map_err(DaemonError::Open)?;
    if identity.group() != group {
        return Err(DaemonError::MemberExists { path: home.path().to_owned() });
    }
    Ok(identity)
}
