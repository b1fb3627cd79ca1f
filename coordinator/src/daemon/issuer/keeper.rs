//! Periodic issuer maintenance on a running member: loads a newly installed issuer, records the other members' issuers,
//! renews every member's issuer if this member holds the root key, and logs a warning before this member's issuer
//! expires.

use std::sync::Arc;
use std::time::Duration;

use strongroom_host::{Home, chain_of};
use strongroom_platform::clock::{MonotonicTime, pause};
use strongroom_platform::tls::authority::ISSUER_WARNING;

use super::renewer::{Renewer, report_of};
use super::store::IssuerStore;
use crate::daemon::{DaemonError, Machine};
use crate::id::MemberId;
use crate::server::peers::Links;

/// The maximum interval between issuer maintenance passes. The interval starts at one second and doubles. The early
/// passes are frequent because members often start together, so a peer may not be up for the first pass.
const INTERVAL_MAX: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_hours(24);

/// Renews a stopped member's issuer and root certificates, if they expire soon and the member's directory holds the
/// root key.
pub(crate) fn renew_stopped(home: &Home, machine: &Machine) -> Result<(), DaemonError> {
    Renewer::of_member(&IssuerStore::of(home.clone()), machine).map(drop)
}

/// Periodically reloads, checks and renews the issuer certificates, for as long as the member runs.
pub(crate) async fn maintain_issuers(store: IssuerStore, links: Arc<Links>, machine: Machine) {
    let (mut interval, mut expiry, mut failure) = (Duration::from_secs(1), Daily::default(), Daily::default());
    loop {
        let renewer = store.reload().and_then(|()| Renewer::of_member(&store, &machine)).unwrap_or_else(|error| {
            if failure.is_due(machine.clock.monotonic()) {
                tracing::warn!(error = chain_of(&error), "failed to read or renew this member's issuer");
            }
            None
        });
        for (member, _) in links.known() {
            if let Err(error) = visit(member, &store, &links, renewer.as_ref()).await {
                tracing::debug!(%member, error = chain_of(&error), "failed to read or renew a member's issuer");
            }
        }
        // Drop the renewer now, so that the root key is not in memory while the loop sleeps.
        drop(renewer);
        let left = store.certifier.as_ref().map(|certifier| certifier.validity().left(machine.clock.wall()));
        if let Some(left) = left.filter(|left| *left <= ISSUER_WARNING && expiry.is_due(machine.clock.monotonic())) {
            warn_of_expiry(left);
        }
        pause(interval).await;
        interval = (interval * 2).min(INTERVAL_MAX);
    }
}

async fn visit(
    member: MemberId,
    store: &IssuerStore,
    links: &Links,
    renewer: Option<&Renewer<'_>>,
) -> Result<(), DaemonError> {
    let Some(Ok(channel)) = links.channel_to(member).await else { return Ok(()) };
    let report = report_of(channel.clone()).await?;
    if let Some(issuer) = &report.issuer {
        store.remember(member.to_string(), &issuer.identity)?;
    }
    match renewer {
        Some(renewer) => renewer.renew(channel, report).await.map(drop),
        None => Ok(()),
    }
}

fn warn_of_expiry(left: Duration) {
    let (days, next) = (left.as_secs() / DAY.as_secs(), "strongroom coordinator issuer renew --root-key FILE");
    if left.is_zero() {
        tracing::error!(
            next,
            finding = "issuer_expiring",
            "this member's issuer certificate has expired, so it can't renew certificates"
        );
    } else {
        tracing::warn!(days, next, "this member's issuer certificate expires soon");
    }
}

/// Limits a log line to one a day.
#[derive(Default)]
struct Daily(Option<MonotonicTime>);

impl Daily {
    fn is_due(&mut self, now: MonotonicTime) -> bool {
        let is_due = self.0.is_none_or(|last| now.since(last) >= DAY);
        if is_due {
            self.0 = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_repeated_once_a_day() {
        let mut daily = Daily::default();
        let due =
            [0, 12, 24, 47, 48].map(|hours| daily.is_due(MonotonicTime::ORIGIN.plus(Duration::from_hours(hours))));
        assert_eq!(due, [true, false, true, false, true]);
    }
}
