//! Reverts of one author's changes, and of records that were ticked on many pages.

use super::incident::{count, visit};
use crate::harness::Place;

const SPAN: &str = "before=cmdb@latest~1&after=cmdb@latest";
const PROFILE: &str = "name = 'inhouse'
product = 'In-house'
classes.history = { role = 'history' }
changes = [{ class = 'history', time = 'at', user = 'actor', what = ['class', 'object_id'] }]
records = [{ classes = ['history'], log = { type = 'class', id = ['object_id'] } }]";

#[test]
fn slow_only_the_changes_of_the_chosen_author_are_listed_and_reverted() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.change(
        "cmdb.db",
        "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, status TEXT);
         CREATE TABLE history (id INTEGER PRIMARY KEY, at TEXT, actor TEXT, class TEXT, object_id INTEGER);
         INSERT INTO ci VALUES (1, 'edge-1', 'up'), (2, 'edge-2', 'up'), (3, 'edge-3', 'up')",
    );
    std::fs::write(place.path("profile.toml"), PROFILE).unwrap();
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db"), "--profile", "./profile.toml"]).done();
    place.run(&["backup", "cmdb"]).done();
    place.change(
        "cmdb.db",
        "UPDATE ci SET status = 'down';
         INSERT INTO history SELECT id, strftime('%Y-%m-%dT%H:%M:%fZ'), iif(id = 3, 'ann', 'import'), 'ci', id FROM ci",
    );
    place.run(&["backup", "cmdb"]).done();
    let (_running, user) = visit(&place);
    user.get("/sources/cmdb/diff").has(&["3 records match", "Changed by", ">ann</option>", ">import</option>"]);
    let listed = user.get("/sources/cmdb/diff?by=import");
    assert!(!listed.has(&["2 records match", "selected>import", "edge-1", "edge-2"]).html.contains("edge-3"));
    let plan = user.get(&format!("/sources/cmdb/revert?{SPAN}&by=import"));
    user.press(&plan, "Revert 2 records", &[]).has(&["2 records were written"]);
    assert_eq!(count(&place, "ci WHERE (status = 'down') = (id = 3)"), 3);
}

mod slow {
    use super::super::incident::follow;
    use super::super::logins::Team;
    use super::super::visitor::Visitor;
    use super::{SPAN, count};

    const CLASS: &str = "virtualization_virtual_machine";

    /// Ticks all records of the first 20 pages, and returns the id under which the next page has them.
    fn tick_pages(user: &Visitor) -> String {
        (1..=20).fold(String::new(), |ticks, page| {
            let records: Vec<_> = (page * 100 - 99..=page * 100).map(|id| format!("&record={CLASS}:{id}")).collect();
            let next = format!("/sources/cmdb/diff?{SPAN}&page={}&ticks={ticks}{}", page + 1, records.concat());
            user.get(&next).input("ticks").unwrap()
        })
    }

    #[test]
    fn thousands_of_ticked_records_wait_for_their_approval_across_a_restart() {
        let team = Team::start();
        let people = |team: &Team| {
            [("bob", "backup-operator"), ("rita", "restore-operator"), ("sam", "security-officer")]
                .map(|(name, role)| team.person(name, role))
        };
        let create = format!(
            "CREATE TABLE {CLASS} (id INTEGER PRIMARY KEY, status TEXT);
             WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2100)
             INSERT INTO {CLASS} SELECT i, 'up' FROM n"
        );
        for change in [create, format!("UPDATE {CLASS} SET status = 'down'")] {
            team.place.change("cmdb.db", &change);
            team.place.run(&["backup", "cmdb"]).done();
        }
        let [bob, rita, _] = people(&team);
        team.place.run(&["access", "set", "--approvals", "on"]).done();
        let ticks = tick_pages(&rita);
        rita.get(&format!("/sources/cmdb/diff?ticks={ticks}")).has(&["1,900 ticked on other pages", ":1\" checked"]);
        let plan = format!("/sources/cmdb/revert?{SPAN}&ticked=1&ticks={ticks}&record={CLASS}:2001");
        let revert = rita.press(
            rita.get(&plan).has(&["name=\"reason\""]),
            "Request approval for 2,001 records",
            &["reason=INC-7"],
        );
        let pause = bob.press(&bob.get("/sources/cmdb/manage/pause"), "Pause backups", &[]);

        let team = team.restart();
        let [bob, rita, sam] = people(&team);
        rita.get(&plan).has(&["no longer known"]);
        assert_eq!(bob.get(&revert.path).status, 404);
        let request = |user: &Visitor, job: &str| {
            let page = user.get(job);
            let (_, rest) = page.has(&["waiting for approval"]).html.split_once("/approvals/").unwrap();
            sam.get(&format!("/approvals/{}", rest.split('"').next().unwrap()))
        };
        sam.press(&request(&bob, &pause.path), "Reject", &["decision=reject"]);
        assert_eq!(bob.get(&pause.path).status, 404);
        sam.press(request(&rita, &revert.path).has(&["INC-7", "and 1951 more"]), "Approve", &["decision=approve"]);
        let waiting = follow(&rita, rita.get("/restores").has(&["approved, waiting for you"]), "Revert in cmdb");
        waiting.has(&["Approved by web-sam"]);
        for _ in 0..2 {
            rita.press(&waiting, "Continue", &[]).has(&["2,001 records were written"]);
        }
        assert_eq!(count(&team.place, &format!("{CLASS} WHERE (status = 'up') = (id <= 2001)")), 2_100);
        let files = crate::harness::files_below(&team.place.path("people"));
        assert!(files.iter().all(|file| file.extension().is_none_or(|it| it != "job")), "{files:?}");
    }
}
