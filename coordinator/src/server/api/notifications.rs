//! Relays notification settings and delivery state between members.
//!
//! Each member sends these to the leader as a report. Reports hold secrets, so they stay in the leader's memory and
//! never reach the log or a state backup.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use strongroom_model::notifications::{MemberReport, MemberReports, REPORT_BYTES_MAX};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;

use super::{OperatorService, access};
use crate::server::failure::rejected;
use crate::state::base::text::Subject;
use crate::state::identity::subject;

/// How long the leader keeps a member's report of its notification settings and delivery state, in cluster time.
/// Members report every ten seconds, unless sending a notification delays them.
const REPORT_LIFETIME_MS: u64 = 90_000;

#[derive(Default)]
struct Received {
    /// The last cluster time at which `reports` was found empty.
    since_ms: u64,
    reports: BTreeMap<String, (u64, MemberReport)>,
}

/// Each member's latest report of its notification settings and delivery state.
#[derive(Default)]
pub(super) struct Exchange(Mutex<Received>);

impl Exchange {
    /// Stores the caller's notification report, unless it is empty, and returns the reports of all members. `member` is
    /// `None` if the caller is an operator.
    fn share(&self, member: Option<String>, report: &[u8], now_ms: u64) -> Result<MemberReports, Failure> {
        let mut received = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        received.reports.retain(|_, (at_ms, _)| now_ms.saturating_sub(*at_ms) < REPORT_LIFETIME_MS);
        if received.reports.is_empty() {
            received.since_ms = now_ms;
        }
        let is_member = member.is_some();
        if !report.is_empty() {
            let member = member.ok_or_else(access::forbidden)?;
            let report =
                Some(report).filter(|it| it.len() <= REPORT_BYTES_MAX).and_then(|it| serde_json::from_slice(it).ok());
            let report =
                report.ok_or_else(|| rejected("malformed", "the notification report is too large or not valid"))?;
            received.reports.insert(member, (now_ms, report));
        }
        let visible =
            |it: MemberReport| if is_member { it } else { MemberReport { settings: None, delivery: None, ..it } };
        let members = received.reports.iter().map(|(id, (_, it))| (id.clone(), visible(it.clone()))).collect();
        let is_complete = now_ms.saturating_sub(received.since_ms) >= REPORT_LIFETIME_MS;
        Ok(MemberReports { members, is_member, is_complete, now_ms })
    }
}

impl OperatorService {
    pub(super) async fn exchange_reports(&self, peer: PeerIdentity, report: &[u8]) -> Result<MemberReports, Failure> {
        let member =
            Subject::new(&peer.id.to_string()).ok().and_then(|it| subject::member(&it)).map(|id| id.to_string());
        access::read(&self.engine, peer, "status.show", |_| Ok(())).await?;
        self.notifications.share(member, report, self.now_ms().await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &[u8] = br#"{"version": 7, "settings": "secret", "delivery": "queues"}"#;

    #[test]
    fn only_members_report_and_read_secrets() {
        let exchange = Exchange::default();
        assert!(exchange.share(None, REPORT, 0).is_err() && exchange.share(Some("a".into()), b"{", 0).is_err());
        exchange.share(Some("a".into()), REPORT, 0).unwrap();
        let read = |member| exchange.share(member, &[], 1).unwrap().members.remove("a").unwrap();
        assert_eq!(read(Some("b".into())).settings.as_deref(), Some("secret"));
        let public = read(None);
        assert_eq!((public.version, public.settings, public.delivery), (7, None, None));
    }

    #[test]
    fn the_report_of_a_silent_member_expires() {
        let exchange = Exchange::default();
        let report = |member: &str, now_ms| exchange.share(Some(member.into()), REPORT, now_ms).unwrap();
        assert!(!report("a", 500_000).is_complete && !report("b", 550_000).is_complete);
        let later = report("b", 590_000);
        assert!(later.is_complete && !later.members.contains_key("a"));
    }
}
