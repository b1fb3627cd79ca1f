//! The four rules of `docs/design/adding-a-connector.md`. For sources behind an API, see `cli/tests/cli/api/rules.rs`.

use strongroom_backup::snapshot::restore::claim;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity};

use crate::conformance::agent::Agent;
use crate::conformance::fixture::{FILLED, Fixture, TableFixture};

pub(crate) fn a_damaged_table_stops_neither_a_backup_nor_its_own_replacement(fixture: &dyn TableFixture) {
    fixture.fill();
    fixture.run("CREATE TABLE broken (id int PRIMARY KEY, note text); INSERT INTO broken VALUES (1, 'a'), (2, 'b');");
    let (agent, intact) = (Agent::new(), fixture.plain());
    let good = agent.back_up(fixture.source().as_ref());
    fixture.damage("broken");
    let names_it = |it: &Finding| it.severity == Severity::Incomplete && it.subject.contains("broken");

    let partial = agent.try_back_up(fixture.source().as_ref());
    assert!(!partial.complete && partial.findings.iter().any(names_it), "{:?}", partial.findings);
    let (plan, outcome) = agent.try_restore(&partial, fixture.target().as_ref(), false);
    assert!(plan.iter().any(names_it), "{plan:?}");
    assert!(outcome.published && outcome.records_written == FILLED, "{outcome:?}");
    assert!(outcome.verdict.catalog_differences.iter().any(|it| it.contains("broken")), "{outcome:?}");
    assert_eq!(agent.save(fixture.source().as_ref()).view().unwrap().classes().count(), 1);

    let (_, outcome) = agent.try_restore(&good, fixture.source_as_target().as_ref(), true);
    assert!(outcome.published && fixture.plain() == intact, "{outcome:?}");
    assert!(agent.drift(fixture.source().as_ref()).contains_key(&fixture.class("broken")));
    let repaired = agent.back_up(fixture.source().as_ref());
    let (_, outcome) = agent.try_restore(&repaired, fixture.target().as_ref(), true);
    assert!(fixture.plain_of_target() == intact, "{outcome:?}");
}

pub(crate) fn a_rejected_object_is_named_and_the_rest_is_restored(fixture: &dyn Fixture) {
    fixture.fill();
    let agent = Agent::new();
    let snapshot = agent.back_up(fixture.source_with_rejected_object().as_ref());
    let (plan, outcome) = agent.try_restore(&snapshot, fixture.target().as_ref(), false);
    assert!(outcome.published && outcome.verdict.has_all_rows() && outcome.records_written >= FILLED, "{outcome:?}");
    let findings = [plan, outcome.findings].concat();
    if claim(&outcome.verdict, &findings).contains("is identical") {
        assert!(outcome.records_written > FILLED && fixture.plain() == fixture.plain_of_target());
    } else {
        let mut named = findings.iter().map(|it| &it.subject).chain(&outcome.verdict.catalog_differences);
        assert!(named.any(|it| it.contains("rejected")), "{findings:?} {:?}", outcome.verdict);
    }
}

pub(crate) fn revoked_access_stays_closed_or_the_plan_names_it(fixture: &dyn Fixture) {
    fixture.fill();
    fixture.set_access(true);
    let agent = Agent::new();
    let snapshot = agent.back_up(fixture.source().as_ref());
    assert!(fixture.has_access());
    fixture.set_access(false);
    let (plan, outcome) = agent.try_restore(&snapshot, fixture.source_as_target().as_ref(), true);
    assert!(outcome.published, "{outcome:?}");
    let named = plan.iter().filter(|it| Caveat::of(&it.message) == Some(Caveat::ReopensAccess)).count();
    assert_eq!(named, usize::from(fixture.has_access()), "{plan:?}");
}

pub(crate) fn a_safety_copy_restores_like_a_snapshot(fixture: &dyn Fixture) {
    fixture.make_odd_things();
    let agent = Agent::new();
    let copy = agent.save(fixture.source().as_ref());
    let (plan, outcome) = agent.restore_view(&copy.view().unwrap(), fixture.target().as_ref(), false);
    assert_eq!(fixture.plain(), fixture.plain_of_target());
    let findings = [plan, outcome.findings].concat();
    assert!(claim(&outcome.verdict, &findings).contains("is identical"), "{findings:?}");
}
