//! One source on each stand-in, and checks of them that apply to any kind of installation.

use serde_json::{Value, json};
use strongroom_core::time::WallTime;
use strongroom_testkit::standin::StandIn;

use super::{alation, axon, call, control, get};
use crate::harness::Ran;

/// Runs a command line, whose words have no spaces.
pub(crate) type Run<'a> = &'a dyn Fn(&str) -> Ran;

const ENTITY: &str = "/api/atlas/v2/entity/guid/t";

pub(crate) struct Services {
    alation: StandIn,
    atlas: StandIn,
    axon: StandIn,
    servicenow: StandIn,
    /// The id of the CI that is deleted.
    ci: String,
}

#[track_caller]
fn document(run: Run<'_>, line: &str) -> Value {
    run(&format!("{line} --json")).done().documents().pop().unwrap()
}

impl Services {
    pub(crate) fn start() -> Self {
        let [atlas, servicenow] = ["atlas", "servicenow"].map(StandIn::start);
        let base = json!({"name": "Referenceable", "attributeDefs": [{"name": "qualifiedName", "typeName": "string"}]});
        let types = json!({"entityDefs": [base, {"name": "table", "superTypes": ["Referenceable"]}]});
        call(atlas.http, "POST", "/api/atlas/v2/types/typedefs", &types);
        let entities =
            ["t", "u"].map(|it| json!({"typeName": "table", "guid": it, "attributes": {"qualifiedName": it}}));
        control(&atlas, &json!({ "entities": entities }));
        control(&servicenow, &json!({"seed": 3}));
        let ci =
            get(servicenow.http, "/api/now/table/cmdb_ci_appl")["result"][0]["sys_id"].as_str().unwrap().to_owned();
        Self { alation: alation::catalog(20), atlas, axon: axon::server(2), servicenow, ci }
    }

    /// The name and the URL of each source.
    pub(crate) fn sources(&self) -> [(&'static str, String); 4] {
        let Self { alation, atlas, axon, servicenow, .. } = self;
        [
            ("alation", alation::url(alation)),
            ("atlas", atlas.url()),
            ("axon", axon.url()),
            ("servicenow", servicenow.url()),
        ]
    }

    pub(crate) fn set_clocks_ahead(&self, days: i64) {
        for server in [&self.alation, &self.atlas, &self.axon, &self.servicenow] {
            control(server, &json!({"clock_ahead": days * 86_400}));
        }
    }

    /// Sets the days until Alation's refresh token expires.
    pub(crate) fn set_token_days(&self, days: i64) {
        control(&self.alation, &json!({ "token_days": days }));
    }

    /// Backs up all sources. Returns the snapshots of those that can be restored.
    pub(crate) fn back_up(run: Run<'_>) -> [String; 3] {
        let back_up =
            |name| document(run, &format!("backup {name} --timeout 2m"))["snapshot"].as_str().unwrap().to_owned();
        back_up("axon");
        ["alation", "atlas", "servicenow"].map(back_up)
    }

    fn state(&self) -> Value {
        let count =
            |table| get(self.servicenow.http, &format!("/api/now/table/{table}"))["result"].as_array().unwrap().len();
        let counts = ["cmdb_ci", "cmdb_rel_ci"].map(count);
        json!([alation::contents(&self.alation), get(self.atlas.http, ENTITY)["entity"]["status"], counts])
    }

    /// Deletes a record on each server. Checks a full restore, its undo, and a record restore.
    pub(crate) fn assert_restores(&self, run: Run<'_>, snapshots: &[String; 3]) {
        let intact = self.state();
        let (class, ci) = ("cmdb_ci_appl", &self.ci);
        let deletions: [(&str, String, &dyn Fn()); 3] = [
            ("alation", "term:4".to_owned(), &|| control(&self.alation, &json!({"remove": ["document", 4]}))),
            ("atlas", "table:t".to_owned(), &|| drop(self.atlas.http.send("DELETE", ENTITY, ""))),
            ("servicenow", format!("{class}:{ci}"), &|| {
                self.servicenow.http.send("DELETE", &format!("/api/now/table/{class}/{ci}"), "");
            }),
        ];
        for ((name, record, delete), snapshot) in deletions.into_iter().zip(snapshots) {
            delete();
            let damaged = self.state();
            assert_ne!(damaged, intact, "{name}");
            let restore = |what: String| document(run, &format!("restore {what} --to {name} --yes"));
            let full = restore(format!("{snapshot} --replace"));
            assert_eq!(self.state(), intact, "{name}");
            restore(format!("--undo {}", full["restore"].as_str().unwrap()));
            assert_eq!(self.state(), damaged, "{name}");
            restore(format!("{snapshot} --record {record} --with-owned"));
            assert_eq!(self.state(), intact, "{name}");
        }
        alation::api(&self.alation, "PUT", "v2/term/", &json!([{"id": 6, "title": "Renamed"}]));
        document(run, &format!("restore {} --record term:4 --to alation --yes", snapshots[0]));
        assert_eq!(self.state(), intact);
    }

    /// Checks that Axon's noon is read as that of Tokyo.
    pub(crate) fn assert_time_zone(run: Run<'_>) {
        let timeline = document(run, "timeline axon --from 2000-01-01 --class GLOSSARY");
        let time = WallTime::parse(timeline["changes"][0]["time"]["hi"].as_str().unwrap()).unwrap();
        assert_eq!(time.0 / 3_600_000_000 % 24, 3, "{timeline}");
    }
}
