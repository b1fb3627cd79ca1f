//! Restores into another version of the protected application.

use serde_json::json;
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::postgres::clusters;

use crate::mysql::assert_prints;
use crate::partial::postgres::Live;

#[test]
fn slow_the_plan_for_an_upgraded_netbox_has_a_route_and_an_older_one_is_refused() {
    const TEST: &str = "the_plan_for_an_upgraded_netbox_has_a_route_and_an_older_one_is_refused";
    let Some((corpus, cluster)) = netbox(TEST).zip(clusters(TEST).into_iter().next()) else { return };
    let live = Live::of(&cluster, corpus.load(&cluster));
    let restore = |options: &[&str]| live.place.run(&[&["restore", "live@latest", "--to", "live"], options].concat());
    let plan = |options: &[&str]| restore(&[&["--replace", "--plan"], options].concat());
    let migrate = |app: &str, name: &str| {
        live.change(&format!("INSERT INTO django_migrations (app, name, applied) VALUES ('{app}', '{name}', now())"));
    };
    migrate("dcim", "0003_squashed_again");
    assert_prints(&plan(&[]).done(), &["the same versions of NetBox"]);

    migrate("dcim", "0999_upgrade");
    migrate("netbox_bgp", "0001_initial");
    assert_prints(&plan(&[]).done(), &["0999_upgrade in the target", "restore, run its database migrations"]);
    let application = plan(&["--json"]).done().documents().remove(0)["application"].clone();
    assert_eq!(application["route"], "restore_then_migrate");
    assert_eq!(
        application["differences"][1],
        json!({"component": "netbox_bgp", "snapshot": null, "target": "0001_initial"})
    );
    assert_prints(&restore(&["--record", "dcim_site:1", "--plan"]).done(), &["not migrated by the application"]);

    live.place.run(&["backup", "live"]).done();
    live.change("DELETE FROM django_migrations WHERE app = 'netbox_bgp'");
    assert_prints(&plan(&[]).done(), &["lacks modules or plugins", "netbox_bgp"]);
    live.change("DELETE FROM django_migrations WHERE name = '0999_upgrade'");
    assert_prints(&plan(&[]).ended_with(24), &["from a newer NetBox", "dcim: 0999_upgrade", "--ignore-app-version"]);
    restore(&["--replace", "--yes"]).ended_with(24);
    assert_prints(&plan(&["--ignore-app-version"]).done(), &["Upgrade NetBox before you start it"]);

    live.change("DROP TABLE django_migrations");
    assert_eq!(plan(&["--json"]).done().documents()[0].get("application"), None);
}
