//! What a cluster has forbidden stays forbidden after its recovery, and after a source has moved.

use super::*;
use crate::up::wait_for;

/// Recovers the room's member from a state backup, as the runbook says.
fn recover(place: &Place, backup: &str, address: &str) {
    let digest = place.json(&["coordinator", "recover", "--backup", backup, "--plan"])["digest"].clone();
    let options =
        format!("--region berlin --name berlin --listen {address} --wan --root-key {ROOT_KEY} --operator local");
    run(
        place,
        &format!("coordinator recover room/recovered --backup {backup} {options} --yes {}", digest.as_str().unwrap()),
    )
    .done();
    let script = "mv -T up/coordinator old && rm old/data && mv -T state/coordinator old/data && \
        mv -T recovered/data state/coordinator && ln -s ../../state/coordinator recovered/data && mv -T recovered up/coordinator";
    assert!(
        std::process::Command::new("sh").args(["-c", script]).current_dir(place.room()).status().unwrap().success()
    );
}

#[test]
fn a_recovery_from_an_older_state_gets_its_rules_holds_and_keyring_back() {
    let (place, berlin) = berlin();
    let _paris = host(&place, "paris", "depot", &[]);
    place.change("cmdb.db", TABLE);
    run(
        &place,
        &format!(
            "source add cmdb {} --jurisdictions DE,FR --copies 2 --regions 2 --keep daily=7",
            place.url("cmdb.db")
        ),
    )
    .done();
    run(&place, "backup cmdb --timeout 2m").done();
    run(&place, "key add leaked.key --create --jurisdiction DE").done();
    run(&place, "coordinator backup --output cluster.state").done();

    run(&place, "key revoke leaked.key --yes").done();
    run(&place, "hold add cmdb --reason case-17").done();
    run(&place, "source set cmdb --jurisdictions DE --forbidden FR --copies 1 --regions 1 --keep daily=90 --yes")
        .done();
    wait_for(&place, "the removal in France", || packs(&place, "paris") == 0);
    let settings: toml::Table =
        std::fs::read_to_string(place.path("room/up/coordinator/config.toml")).unwrap().parse().unwrap();
    berlin.terminate();
    recover(&place, "cluster.state", settings["listen"].as_str().unwrap());
    let _berlin = Running::again(&place);

    wait_for(&place, "the returned restrictions", || {
        run(&place, "hold ls").out.contains("case-17") && run(&place, "config show").out.contains("daily=90")
    });
    assert!(run(&place, "config show").done().out.contains("forbidden"));
    place.source("hr", TABLE);
    for source in ["cmdb", "hr"] {
        run(&place, &format!("backup {source} --full --timeout 2m")).done();
    }
    run(&place, "ls hr@latest --key leaked.key").ended_with(12);
    assert_eq!(packs(&place, "paris"), 0);
}

#[test]
fn certificates_that_were_renewed_after_the_state_backup_are_renewed_again() {
    let (place, berlin) = berlin();
    place.source("cmdb", TABLE);
    let settings: toml::Table =
        std::fs::read_to_string(place.path("room/up/coordinator/config.toml")).unwrap().parse().unwrap();
    let address = settings["listen"].as_str().unwrap();
    for name in ["bob", "carol"] {
        run(&place, &format!("operator add {name} --role operator")).done();
        std::fs::write(place.path("token"), run(&place, &format!("operator token {name} --quiet")).done().out).unwrap();
        run(&place, &format!("operator enrol {name} --token-file token --endpoint {address}")).done();
    }
    run(&place, "coordinator backup --output cluster.state").done();
    berlin.terminate();
    let work_on_day = |day: i64, operators: &[&str]| {
        place.set_clocks_ahead(day);
        let berlin = Running::again(&place);
        for name in operators {
            run(&place, &format!("snapshots --identity {name} --timeout 1m")).done();
        }
        wait_for(&place, "a backup", || run(&place, "backup cmdb --timeout 1m").code == Some(0));
        berlin.terminate();
    };
    work_on_day(2, &["bob", "carol"]);
    recover(&place, "cluster.state", address);
    work_on_day(4, &["bob"]);
    work_on_day(60, &["carol"]);
}

#[test]
fn a_state_backup_has_no_authenticator_and_its_operators_enrol_again() {
    let (place, berlin) = berlin();
    let enrol = |steps: i32| {
        run(&place, "operator totp --secret-file secret").done();
        run(&place, &format!("operator totp --secret-file secret --code {}", crate::access::code(&place, steps)))
            .done();
    };
    enrol(0);
    run(&place, "access set --totp-roles operator").done();
    run(&place, "coordinator backup --output cluster.state").done();
    let settings: toml::Table =
        std::fs::read_to_string(place.path("room/up/coordinator/config.toml")).unwrap().parse().unwrap();
    berlin.terminate();
    recover(&place, "cluster.state", settings["listen"].as_str().unwrap());
    let _berlin = Running::again(&place);

    let change = "site add oslo --region oslo --jurisdiction NO";
    run(&place, &format!("{change} --totp {}", crate::access::code(&place, 1))).ended_with(20);
    std::fs::remove_file(place.path("secret")).unwrap();
    enrol(0);
    run(&place, change).done();
}

#[test]
fn a_former_agent_counts_as_a_copy_until_it_has_deleted_its_cache() {
    let (place, _berlin) = berlin();
    let paris = host(&place, "paris", "depot,agent", &[]);
    run(&place, "operator add bob --role operator").done();
    std::fs::write(place.path("token"), run(&place, "operator token bob").done().out).unwrap();
    run(&place, "operator enrol bob --token-file token").done();
    place.change("cmdb.db", TABLE);
    let as_bob = |line: &str| on(&place, "paris", &format!("{line} --identity bob").split(' ').collect::<Vec<_>>());
    as_bob(&format!("source add cmdb {} --jurisdictions DE,FR --copies 2 --regions 2", place.url("cmdb.db"))).done();
    run(&place, "backup cmdb --timeout 2m").done();
    let cached = || run(&place, "export cmdb@latest --from-agent paris/agent --format jsonl").out.contains("rtr-1");
    assert!(cached());

    drop(paris);
    run(&place, &format!("source move cmdb --url {} --no-restore --yes --timeout 2m", place.url("cmdb.db")));
    run(&place, "source set cmdb --jurisdictions DE --forbidden FR --copies 1 --regions 1 --yes").done();
    assert_eq!(place.json(&["placement", "cmdb"])["former_agents"][0]["forbidden"], true);
    assert_eq!(findings(&place, "former_agent_copy").len(), 1);

    let _paris = start(&place, "paris");
    wait_for(&place, "the deletion of the cache", || findings(&place, "former_agent_copy").is_empty());
    assert!(!cached());
    assert_eq!(place.json(&["placement", "cmdb"])["former_agents"], serde_json::json!([]));
}
