//! The findings about a cluster that can't commit, and about a layout of voters that one region's loss would stall.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_model::failure::Failure;
use strongroom_platform::clock::Clock;
use strongroom_proto::operators::v1::StatusReply;

use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::finding::Finding;

/// The kind of finding for a cluster that has a leader and commits nothing.
pub const CLUSTER_STALLED: &str = "cluster_stalled";

/// How long a write may wait for a second region.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const ANY_MAJORITY: &str = "strongroom coordinator commit-rule any-majority";

pub(super) fn findings(coordinator: &mut Coordinator, clock: &dyn Clock) -> Result<Vec<Finding>, Failure> {
    if !coordinator.has_scheduler() {
        return Ok(Vec::new());
    }
    let status = leader_status(coordinator)?;
    // A leader without a majority steps down. Only one that waits for a second region goes on answering.
    let is_stalled = needs_two_regions(&status) && !commits_pending_writes(coordinator, &status, clock)?;
    Ok(is_stalled.then(|| stalled(&status)).into_iter().chain(layout(&status)).collect())
}

fn leader_status(coordinator: &mut Coordinator) -> Result<StatusReply, Failure> {
    coordinator.read("can't read the cluster's status", ask_leader)
}

fn needs_two_regions(status: &StatusReply) -> bool {
    status.rules.as_ref().is_some_and(|rules| rules.is_in_force)
}

/// Whether the leader has nothing to commit, or commits something before the timeout.
fn commits_pending_writes(
    coordinator: &mut Coordinator,
    first: &StatusReply,
    clock: &dyn Clock,
) -> Result<bool, Failure> {
    let (mut log, started) = (first.standing.clone().unwrap_or_default(), clock.monotonic());
    let committed = log.committed;
    while log.committed == committed && log.last > committed {
        if clock.monotonic().since(started) >= COMMIT_TIMEOUT {
            return Ok(false);
        }
        coordinator.pause(POLL_INTERVAL);
        log = leader_status(coordinator)?.standing.unwrap_or_default();
    }
    Ok(true)
}

fn stalled(status: &StatusReply) -> Finding {
    let leader = status.members.iter().find(|it| it.member == status.member);
    let region = leader.map_or("the leader's region", |it| &it.region);
    Finding::attention(
        CLUSTER_STALLED,
        "cluster".to_owned(),
        format!("it can't commit, so no backup becomes protected: no voter outside {region} stores its writes"),
        format!("Start or reconnect a member in another region. If none will return soon: {ANY_MAJORITY}"),
    )
}

/// With one region there is nothing to survive in. With two, `any-majority` is the best that an operator can choose.
fn layout(status: &StatusReply) -> Option<Finding> {
    let mut voters: BTreeMap<&str, usize> = BTreeMap::new();
    for member in status.members.iter().filter(|it| it.part == "voter") {
        *voters.entry(&member.region).or_default() += 1;
    }
    let total: usize = voters.values().sum();
    let (largest, most) = voters.iter().max_by_key(|(_, count)| **count)?;
    let add = "strongroom token --site SITE --roles coordinator";
    let (what, next) = match voters.len() {
        2 if needs_two_regions(status) => {
            let regions = voters.keys().copied().collect::<Vec<_>>().join(" or ");
            let alternative = if most * 2 > total {
                format!(". Or let {largest} continue alone: {ANY_MAJORITY}")
            } else {
                String::new()
            };
            (
                format!("its voters are in two regions, so it stops if {regions} is lost"),
                format!("Add a member in a third region: {add}{alternative}"),
            )
        }
        3.. if most * 2 >= total => (
            format!("{most} of its {total} voters are in {largest}, so it stops if that region is lost"),
            format!("Remove a member there, or add one in another region: {add}"),
        ),
        _ => return None,
    };
    Some(Finding::attention("voter_layout", "cluster".to_owned(), what, next))
}

#[cfg(test)]
mod tests {
    use strongroom_proto::operators::v1::{GroupRules, MemberStatus};

    use super::*;

    /// One member for each letter, which is its region. A capital is a learner.
    fn layout_of(regions: &str, is_in_force: bool) -> Option<Finding> {
        let member = |region: char| MemberStatus {
            part: if region.is_lowercase() { "voter" } else { "learner" }.to_owned(),
            region: region.to_string(),
            ..MemberStatus::default()
        };
        let rules = Some(GroupRules { is_in_force, ..GroupRules::default() });
        layout(&StatusReply { members: regions.chars().map(member).collect(), rules, ..StatusReply::default() })
    }

    #[test]
    fn a_layout_is_reported_if_the_loss_of_one_region_stalls_it() {
        for (regions, is_in_force) in
            [("a", false), ("aaa", false), ("aB", false), ("aab", false), ("abc", true), ("aabbc", true)]
        {
            assert_eq!(layout_of(regions, is_in_force), None, "{regions}");
        }
        for (regions, message) in [("ab", "a or b"), ("aabC", "a or b"), ("abbc", "2 of its 4 voters are in b")] {
            assert!(layout_of(regions, true).unwrap().message.contains(message), "{regions}");
        }
    }

    #[test]
    fn any_majority_is_suggested_only_where_one_region_has_a_majority() {
        assert!(layout_of("abb", true).unwrap().next.contains("let b continue alone"));
        assert!(!layout_of("ab", true).unwrap().next.contains(ANY_MAJORITY));
    }
}
