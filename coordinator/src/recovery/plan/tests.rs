//! Tests of recovery plans, mostly for a cluster of five.

use super::*;
use crate::id::Term;
use crate::recovery::survey::LogSurvey;
use crate::state::Configuration;

fn id(number: u64) -> MemberId {
    MemberId::from_number(number).unwrap()
}

fn place(term: u64, index: u64) -> Position {
    Position { index: LogIndex(index), term: Term(term) }
}

fn from(plan: &Plan) -> MemberId {
    let ForcedBootstrapOrigin::Survivor(member) = plan.from else { panic!("expected a survivor") };
    member
}

fn voters(at: u64, ids: &[u64], outgoing: &[u64]) -> FoundConfiguration {
    let set = |ids: &[u64]| ids.iter().copied().map(id).collect();
    let members = Configuration { voters: set(ids), voters_outgoing: set(outgoing), ..Configuration::default() };
    FoundConfiguration { at: LogIndex(at), members }
}

/// A survivor of a cluster of five, whose first hundred entries are committed and of term 1.
fn survivor(member: u64, term: u64, index: u64) -> Survey {
    let last = place(term, index);
    Survey {
        cluster: "ab".repeat(16),
        epoch: 1,
        founder: id(1),
        member: id(member),
        boot: 3,
        quarantine: None,
        log: Some(LogSurvey { term: Term(9), last }),
        damage: None,
        agreed: place(1, index.min(100)),
        stands: last,
        state_digest: format!("{index}"),
        configurations: vec![voters(100, &[1, 2, 3, 4, 5], &[])],
        unsettled: BTreeMap::from([("source.pause".to_owned(), index.saturating_sub(100))]),
        terms: vec![place(1, 1), place(term, 101)],
        audit_events: 7,
        snapshots: 3,
    }
}

#[test]
fn the_log_that_would_be_elected_is_chosen() {
    let plan = Plan::of(&[survivor(1, 4, 900), survivor(2, 5, 120)]).unwrap();
    assert_eq!((from(&plan), plan.stands, plan.epoch), (id(2), place(5, 120), 2));
    assert_eq!((plan.agreed, plan.unsettled["source.pause"]), (place(1, 100), 20));
    assert_eq!(plan.absent, [3, 4, 5].map(id).into());
    assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);
    let dropped = &plan.dropped[0];
    assert_eq!((dropped.member, dropped.first, dropped.last), (id(1), LogIndex(101), LogIndex(900)));
    let plan = Plan::of(&[survivor(1, 5, 119), survivor(2, 5, 120)]).unwrap();
    assert_eq!((from(&plan), plan.dropped.len()), (id(2), 0), "shared entries are kept");
}

#[test]
fn plan_is_refused_if_a_majority_survives() {
    let surveys = [survivor(1, 4, 900), survivor(2, 5, 120), survivor(3, 1, 100)];
    assert_eq!(Plan::of(&surveys), Err(PlanRefused::QuorumIsThere { sound: 3, voters: 5 }));
    let plan = Plan::of(&[survivor(1, 4, 900), survivor(2, 5, 120)]).unwrap();
    assert_ne!(plan.digest(), Plan::of(&[survivor(2, 5, 120)]).unwrap().digest());
}

#[test]
fn in_a_joint_configuration_both_halves_count() {
    let joint =
        |member| Survey { configurations: vec![voters(100, &[1, 2, 3], &[3, 4, 5])], ..survivor(member, 4, 100) };
    assert!(Plan::of(&[joint(1), joint(2)]).is_ok(), "the outgoing half has no majority");
    assert!(matches!(Plan::of(&[joint(1), joint(3), joint(4)]), Err(PlanRefused::QuorumIsThere { .. })));
}

/// A surviving member of a cluster of three, whose log ends at entry 120 of term 4. The log contains the membership
/// changes `later`, which the member does not know to be committed.
fn changing(member: u64, later: &[FoundConfiguration]) -> Survey {
    let configurations = [&[voters(100, &[1, 2, 3], &[])], later].concat();
    Survey { configurations, ..survivor(member, 4, 120) }
}

#[test]
fn survivor_does_not_campaign_with_an_uncommitted_configuration() {
    // Two of the three original voters survive. They are a quorum, despite the unfinished change that adds two more
    // voters.
    let grown = [voters(110, &[1, 2, 3, 4, 5], &[1, 2, 3]), voters(111, &[1, 2, 3, 4, 5], &[])];
    let surveys = [changing(1, &grown), changing(2, &[])];
    assert_eq!(Plan::of(&surveys), Err(PlanRefused::QuorumIsThere { sound: 2, voters: 3 }));
    // The removal of two failing members was interrupted. The survivor is still one of three voters and can't elect
    // itself, so the recovery plan is allowed.
    let alone = [voters(110, &[1], &[1, 2, 3]), voters(111, &[1], &[])];
    let plan = Plan::of(&[changing(1, &alone)]).unwrap();
    assert_eq!((from(&plan), plan.absent), (id(1), [2, 3].map(id).into()));
    assert!(plan.warnings.iter().any(|it| it.contains("no other member is running")), "{:?}", plan.warnings);
    // Once the survivor knows that the removal of the other voters is committed, it can elect itself.
    let known = Survey { agreed: place(4, 111), configurations: vec![voters(111, &[1], &[])], ..changing(1, &[]) };
    assert_eq!(Plan::of(&[known]), Err(PlanRefused::QuorumIsThere { sound: 1, voters: 1 }));
    let plan = Plan::of(&[changing(1, &grown)]).unwrap();
    assert_eq!(plan.absent, [2, 3, 4, 5].map(id).into(), "all possible voters are listed");
    assert_eq!(plan.warnings.len(), 1);
}

#[test]
fn survivors_learn_the_commit_index_from_votes() {
    // The cluster shrank from five to three. Only the second survivor knows that this committed; the first has the
    // longer log.
    let five = voters(100, &[1, 2, 3, 4, 5], &[]);
    let three = voters(110, &[1, 2, 3], &[]);
    let logs = |survey: Survey| Survey { terms: vec![place(1, 1), place(4, 101)], ..survey };
    let first = logs(Survey { configurations: vec![five, three.clone()], ..survivor(1, 4, 130) });
    let second = logs(Survey { agreed: place(4, 115), configurations: vec![three], ..survivor(2, 4, 120) });
    assert_eq!(Plan::of(&[first.clone(), second]), Err(PlanRefused::QuorumIsThere { sound: 2, voters: 3 }));
    assert!(Plan::of(&[first]).is_ok(), "no majority of five without the second survivor");
}

#[test]
fn candidate_with_an_older_log_gets_no_vote() {
    // Two of three voters are normally a quorum. They are not if the second has a newer log and a different
    // configuration, because it would not vote for the first.
    let members = vec![voters(100, &[1, 2, 3], &[])];
    let one = |member, last| Survey { configurations: members.clone(), ..survivor(member, 4, last) };
    assert!(matches!(Plan::of(&[one(1, 120), one(2, 110)]), Err(PlanRefused::QuorumIsThere { sound: 2, .. })));
    let others = vec![voters(100, &[7, 8, 9], &[])];
    let newer = Survey { configurations: others, ..survivor(2, 5, 130) };
    assert!(Plan::of(&[one(1, 120), newer]).is_ok());
}

#[test]
fn survivor_that_lacks_committed_entries_is_not_a_candidate() {
    let lagging = Survey { agreed: place(1, 50), configurations: vec![voters(50, &[1], &[])], ..survivor(1, 1, 60) };
    let known = Survey { agreed: place(4, 110), ..survivor(2, 4, 120) };
    let plan = Plan::of(&[lagging, known]).unwrap();
    assert_eq!(from(&plan), id(2));
}

#[test]
fn majority_is_abandoned_only_on_explicit_request() {
    let surveys = [survivor(1, 4, 900), survivor(2, 5, 120), survivor(3, 1, 100)];
    assert_eq!(Plan::of(&surveys), Err(PlanRefused::QuorumIsThere { sound: 3, voters: 5 }));
    let plan = Plan::forsaking(&surveys).unwrap();
    assert_eq!((from(&plan), &plan.forsaken), (id(2), &[1, 2, 3].map(id).into()));
    assert_eq!(plan.absent, [4, 5].map(id).into());
    assert_eq!(plan.dropped.iter().map(|dropped| dropped.member).collect::<Vec<_>>(), [id(1)]);
    assert!(plan.warnings.iter().any(|it| it.contains("are abandoned")), "{:?}", plan.warnings);
    // Abandoning members changes the plan's confirmation digest. If the survivors are not a majority, none are
    // abandoned, so `forsaking` and `of` return the same plan.
    let unordered = Plan { forsaken: BTreeSet::new(), ..plan.clone() };
    assert_ne!(plan.digest(), unordered.digest());
    let few = &surveys[..2];
    assert_eq!(Plan::forsaking(few), Plan::of(few));
}

#[test]
fn entries_that_the_state_can_not_apply_are_reported_as_dropped() {
    let broken = Survey {
        damage: Some("its state is of an earlier day".into()),
        stands: place(1, 100),
        unsettled: BTreeMap::from([("source.pause".to_owned(), 20)]),
        ..survivor(1, 4, 120)
    };
    let plan = Plan::of(std::slice::from_ref(&broken)).unwrap();
    let [lost] = plan.dropped.as_slice() else { panic!("{:?}", plan.dropped) };
    assert_eq!((lost.member, lost.first, lost.last), (id(1), LogIndex(101), LogIndex(120)));
    assert_eq!((lost.unsettled["source.pause"], plan.unsettled.len()), (20, 0));
    // Of two corrupt survivors, the one with the more advanced state is chosen. Their logs are still compared, to
    // report which entries are lost.
    let other = Survey { damage: Some("its log ends early".into()), ..survivor(2, 4, 110) };
    let plan = Plan::of(&[broken, other]).unwrap();
    let [lost] = plan.dropped.as_slice() else { panic!("{:?}", plan.dropped) };
    assert_eq!((from(&plan), lost.member, lost.first, lost.last), (id(2), id(1), LogIndex(111), LogIndex(120)));
}

#[test]
fn superseded_configuration_is_ignored() {
    let old = Survey { agreed: place(1, 50), configurations: vec![voters(50, &[1], &[])], ..survivor(1, 1, 60) };
    let plan = Plan::of(&[old, survivor(2, 4, 120)]).unwrap();
    assert_eq!(from(&plan), id(2));
}

#[test]
fn quarantined_or_corrupt_survivor_is_the_last_choice() {
    let quarantined = Survey { quarantine: Some("it forgot".into()), ..survivor(1, 9, 900) };
    let damaged = Survey { damage: Some("it can't be opened".into()), ..survivor(3, 9, 901) };
    let plan = Plan::of(&[quarantined.clone(), survivor(2, 5, 120), damaged.clone()]).unwrap();
    assert_eq!(from(&plan), id(2));
    assert!(plan.absent.contains(&id(1)) && plan.absent.contains(&id(3)), "unreliable members are absent");
    assert_eq!((plan.warnings.len(), plan.dropped.len()), (2, 2));
    let plan = Plan::of(&[quarantined]).unwrap();
    assert_eq!(from(&plan), id(1));
    assert!(plan.warnings.iter().any(|it| it.contains("it forgot")), "{:?}", plan.warnings);
    let plan = Plan::of(&[damaged]).unwrap();
    assert!(plan.warnings.iter().any(|it| it.contains("it can't be opened")), "{:?}", plan.warnings);
}

#[test]
fn incompatible_surveys_are_refused() {
    let other = Survey { cluster: "cd".repeat(16), ..survivor(2, 5, 120) };
    assert!(matches!(Plan::of(&[survivor(1, 4, 109), other]), Err(PlanRefused::OtherGroup { .. })));
    let other = Survey { founder: id(2), ..survivor(2, 5, 120) };
    let refused = PlanRefused::OtherFounding { one: id(2), other: id(1) };
    assert_eq!(Plan::of(&[survivor(1, 4, 109), other]), Err(refused));
    let twice = [survivor(1, 4, 109), survivor(1, 4, 110)];
    assert_eq!(Plan::of(&twice), Err(PlanRefused::Twice { member: id(1) }));
    assert_eq!(Plan::of(&[]), Err(PlanRefused::NoSurvivor));
}

#[test]
fn survivors_of_an_earlier_epoch_are_ignored() {
    let old = Survey { epoch: 1, ..survivor(1, 99, 900) };
    let new =
        Survey { epoch: 2, founder: id(2), configurations: vec![voters(100, &[2, 3, 4], &[])], ..survivor(2, 5, 120) };
    let plan = Plan::of(&[old, new]).unwrap();
    assert_eq!((from(&plan), plan.epoch), (id(2), 3));
    assert_eq!(plan.warnings.len(), 1);
}

#[test]
fn different_states_at_the_same_index_cause_a_warning() {
    let other = Survey { state_digest: "other".into(), ..survivor(2, 5, 120) };
    let plan = Plan::of(&[survivor(1, 5, 120), other]).unwrap();
    assert_eq!(plan.warnings, ["member 0000000000000002 has a different state at the same entry"]);
}

#[test]
fn dropping_committed_entries_causes_a_warning() {
    let more = Survey { agreed: place(4, 150), ..survivor(1, 4, 150) };
    let plan = Plan::of(&[more, survivor(2, 5, 120)]).unwrap();
    assert_eq!(from(&plan), id(2));
    assert!(plan.warnings.iter().any(|it| it.contains("up to 150")), "{:?}", plan.warnings);
}

#[test]
fn common_prefix_ends_at_the_last_entry_with_the_same_term() {
    let log = |last: Position, terms: &[(u64, u64)]| Survey {
        log: Some(LogSurvey { term: last.term, last }),
        terms: terms.iter().map(|(term, index)| place(*term, *index)).collect(),
        ..survivor(1, last.term.0, last.index.0)
    };
    let one = log(place(5, 90), &[(1, 1), (3, 40), (5, 80)]);
    for (other, common) in [
        (log(place(5, 85), &[(1, 1), (3, 40), (5, 80)]), 85),
        (log(place(3, 85), &[(1, 1), (3, 40)]), 79),
        (log(place(4, 85), &[(1, 1), (3, 40), (4, 60)]), 59),
        (log(place(2, 200), &[(1, 1), (2, 30)]), 29),
        // This log has compacted its earlier entries.
        (log(place(3, 30), &[(3, 50)]), 30),
    ] {
        assert_eq!(one.common(&other), LogIndex(common));
        assert_eq!(other.common(&one), LogIndex(common));
    }
}
