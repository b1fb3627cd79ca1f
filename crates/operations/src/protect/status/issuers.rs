//! The findings about issuer and root certificates that will expire.

use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_model::text;
use strongroom_platform::tls::authority::{ISSUER_WARNING, ROOT_WARNING};
use strongroom_proto::peers::v1::IssuerReport;

use super::model::Overview;
use crate::installation::connection::RENEW_ISSUERS;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::issuers::report;
use crate::installation::finding::Finding;

/// Asks the members that respond. A stopped room uses no certificates.
pub(super) fn findings(coordinator: &mut Coordinator, overview: &Overview) -> Vec<Finding> {
    let responding = overview.members.iter().filter(|member| member.role.is_some() && !overview.is_room);
    let reports: Vec<_> =
        responding.filter_map(|it| Some((it.name.as_str(), report(coordinator, &it.address)?))).collect();
    judge(&reports, overview.now)
}

fn judge(reports: &[(&str, IssuerReport)], now: WallTime) -> Vec<Finding> {
    let is_within =
        |end_us: i64, time: Duration| i128::from(end_us) - i128::from(now.0) <= time.as_micros().cast_signed();
    let finding = |kind, what: String| {
        Finding::attention(kind, "cluster".to_owned(), what, format!("Renew it with the root key: {RENEW_ISSUERS}"))
    };
    let issuers = reports.iter().filter_map(|(name, report)| Some((*name, report.issuer.as_ref()?)));
    let expiring: Vec<_> =
        issuers.filter(|(_, it)| !it.is_denied && is_within(it.not_after_us, ISSUER_WARNING)).collect();
    let issuer = expiring.iter().map(|(_, issuer)| issuer.not_after_us).min().map(|end_us| {
        let names = expiring.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let what = format!(
            "the issuer certificate of {names} {}; without a valid issuer, all backups stop",
            expiry(end_us, now)
        );
        finding("issuer_expiring", what)
    });
    // A member that joined after a renewal has only the first certificate, which its token pinned.
    let root_end = reports.iter().map(|(_, report)| report.root_not_after_us).max();
    let root = root_end.filter(|end_us| is_within(*end_us, ROOT_WARNING)).map(|end_us| {
        finding("root_expiring", format!("its root certificate {}, and every issuer with it", expiry(end_us, now)))
    });
    issuer.into_iter().chain(root).collect()
}

fn expiry(end_us: i64, now: WallTime) -> String {
    format!("{} at {}", if end_us < now.0 { "expired" } else { "expires" }, text::time(WallTime(end_us)))
}

#[cfg(test)]
mod tests {
    use strongroom_proto::peers::v1::IssuerCertificate;

    use super::*;

    const DAY_US: i64 = 86_400_000_000;

    /// Each member has the days that are left of its issuer and of its root.
    fn kinds(members: &[(i64, i64)]) -> Vec<&'static str> {
        let report = |(issuer, root): &(i64, i64)| {
            let issuer = Some(IssuerCertificate { not_after_us: issuer * DAY_US, ..IssuerCertificate::default() });
            ("m1", IssuerReport { issuer, root_not_after_us: root * DAY_US, members: Vec::new() })
        };
        judge(&members.iter().map(report).collect::<Vec<_>>(), WallTime(0)).iter().map(|it| it.kind).collect()
    }

    #[test]
    fn issuers_are_announced_sixty_days_ahead_and_the_root_a_year() {
        assert!(kinds(&[(61, 366), (1_000, 10)]).is_empty());
        assert_eq!(kinds(&[(60, 366), (-1, 366), (1_000, 366)]), ["issuer_expiring"]);
        assert_eq!(kinds(&[(365, 365)]), ["root_expiring"]);
    }
}
