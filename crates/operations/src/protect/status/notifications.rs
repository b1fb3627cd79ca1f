//! The finding for a member whose host can't send notifications.

use strongroom_model::failure::Failure;
use strongroom_model::notifications::MemberReports;
use strongroom_proto::operators::v1::ShareNotificationsRequest;

use super::model::MemberSeen;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding::Finding;

/// Submits a member's report, unless it is empty, and returns all reports; `None` if the leader is too old to have any.
pub fn exchange(coordinator: &mut Coordinator, report: &[u8]) -> Result<Option<MemberReports>, Failure> {
    coordinator.document("can't exchange the notification reports", |mut rpc| async move {
        rpc.share_notifications(ShareNotificationsRequest { report: report.to_vec() }).await
    })
}

pub(super) fn findings(coordinator: &mut Coordinator, members: &[MemberSeen]) -> Result<Vec<Finding>, Failure> {
    if members.len() < 2 {
        return Ok(Vec::new());
    }
    let reports = exchange(coordinator, &[])?.unwrap_or_default();
    Ok(members.iter().filter_map(|member| finding(member, &reports)).collect())
}

fn finding(member: &MemberSeen, reports: &MemberReports) -> Option<Finding> {
    // A member that is down has its own finding.
    member.role.as_ref()?;
    let (what, next) = match reports.members.get(&member.member) {
        Some(report) => {
            (format!("it can't notify: {}", report.problem.as_ref()?), "On its host, run: strongroom notify test")
        }
        None if reports.is_complete && reports.members.values().any(|it| it.is_configured) => (
            "its host does not receive the notification settings, and may not report the loss of another site"
                .to_owned(),
            "Upgrade that host. Beside a stand-alone coordinator, run: strongroom notify run --endpoint HOST:PORT --identity COORDINATOR_DIR/identity",
        ),
        None => return None,
    };
    let name = if member.name.is_empty() { &member.member } else { &member.name };
    Some(Finding::attention("cannot_notify", format!("member {name}"), what, next))
}

#[cfg(test)]
mod tests {
    use strongroom_model::notifications::MemberReport;

    use super::*;

    #[test]
    fn a_running_member_is_named_if_it_does_not_report_or_reports_a_problem() {
        let paris = MemberSeen {
            member: "2".into(),
            name: "paris".into(),
            role: Some("follower".into()),
            ..MemberSeen::default()
        };
        let healthy = MemberReport { is_configured: true, ..MemberReport::default() };
        let mut reports = MemberReports { members: [("1".into(), healthy.clone())].into(), ..MemberReports::default() };
        assert_eq!(finding(&paris, &reports), None, "the leader is new");
        reports.is_complete = true;
        assert_eq!(finding(&paris, &reports).unwrap().about, "member paris");
        reports.members.insert("2".into(), healthy.clone());
        assert_eq!(finding(&paris, &reports), None);
        reports.members.insert("2".into(), MemberReport { problem: Some("no route".into()), ..healthy });
        assert_eq!(finding(&paris, &reports).unwrap().message, "it can't notify: no route");
    }
}
