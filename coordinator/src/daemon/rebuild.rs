//! Replaces the lost state of a cluster's only member, in the same directory and under the same root CA.
//!
//! The new state belongs to a new member, which needs certificates of its own. A marker file records that the
//! certificates are missing until [`certify_rebuilt`] has issued them, so an interrupted rebuild continues at the next
//! start.

use std::sync::Arc;
use std::time::Duration;

use strongroom_host::{Home, HostError};
use strongroom_platform::clock::pause;
use strongroom_platform::disk::Disk;
use strongroom_platform::tls::RootAuthority;
use zeroize::Zeroizing;

use super::adopt::{Adopting, certify_under};
use super::recover::details;
use super::{DaemonError, Machine, home};
use crate::member::{Member, MemberConfig, RecoveredState};
use crate::server::Engine;
use crate::state::base::rows::RawRows;

/// The file that stores the number of members in the cluster. The number is kept outside the state store, so that it is
/// still known if the state is lost.
const MEMBER_COUNT: &str = "member-count";
/// The marker file of an unfinished state rebuild. It is non-empty while the directory still has the certificates of
/// the member that the rebuild replaced.
const UNCERTIFIED: &str = "uncertified";
const COUNT_INTERVAL: Duration = Duration::from_millis(500);

/// Rewrites the `MEMBER_COUNT` file whenever the number of members changes. A failed write is retried.
pub(super) async fn save_member_count(home: Home, engine: Engine) {
    let mut saved = member_count(&home);
    loop {
        if let Ok(count) = engine.inspect(|member| member.machine().configuration().members().len()).await
            && saved != Some(count)
            && home.write(MEMBER_COUNT, &count.to_string()).is_ok()
        {
            saved = Some(count);
        }
        pause(COUNT_INTERVAL).await;
    }
}

/// Returns the number of members that the cluster had when the daemon last ran. Returns `None` if that daemon was from
/// an earlier release, which did not save the number.
pub fn member_count(home: &Home) -> Option<usize> {
    home.read_if_there(MEMBER_COUNT).ok()??.trim().parse().ok()
}

/// Creates a member on an empty disk from a backup of the coordinator's state. The member's name and address come from
/// the settings in `home`.
pub fn from_backup<E: std::error::Error + Send + Sync + 'static>(
    home: &Home,
    disk: &Arc<dyn Disk>,
    heritage: &RecoveredState,
    pages: impl Iterator<Item = Result<RawRows, E>>,
    machine: &Machine,
) -> Result<(), DaemonError> {
    let (details, wall) = (details(&home::settings(home)?)?, machine.clock.wall());
    let created =
        Member::refound(disk, heritage, pages, Some(details), wall, &MemberConfig::ALONE, machine.entropy.as_ref());
    created.map(drop).map_err(DaemonError::Refound)
}

/// Writes the marker file that makes the next start issue new certificates. Called before the member's state is
/// replaced.
pub fn mark_uncertified(home: &Home) -> Result<(), HostError> {
    home.write(UNCERTIFIED, "The state was rebuilt. The next start issues new certificates.\n")
}

/// Whether the member needs [`certify_rebuilt`] before it can run.
pub fn is_uncertified(home: &Home) -> Result<bool, HostError> {
    Ok(home.read_if_there(UNCERTIFIED)?.is_some_and(|text| !text.is_empty()))
}

/// After a state rebuild, uses the root key in `home` to issue certificates to the new member, its first operator and
/// the daemons in `hosts`.
pub async fn certify_rebuilt(home: &Home, hosts: &[Home], machine: &Machine) -> Result<(), DaemonError> {
    super::issuer::keeper::renew_stopped(home, machine)?;
    let pem = Zeroizing::new(home.read(home::ROOT_KEY)?);
    let root = RootAuthority::from_pem(&pem, &pem).map_err(DaemonError::Authority)?;
    let adopting = Adopting {
        settings: home::settings(home)?,
        operator: home.identity(home::OPERATOR)?.id().clone(),
        hosts: hosts.iter().map(|host| Ok(host.identity("")?.id().clone())).collect::<Result<_, HostError>>()?,
    };
    for (host, identity) in hosts.iter().zip(certify_under(&root, home, &adopting, machine).await?) {
        host.write_identity("", &identity)?;
    }
    Ok(home.write(UNCERTIFIED, "")?)
}
