//! Describes backups and restores as `OpenLineage` run events, and posts them.
//!
//! An operation's first and last event are sent together, when the audit log reports its end.

use reqwest::header::CONTENT_TYPE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strongroom_core::time::WallTime;
use strongroom_model::runs::RunOutcome;

use crate::activity::{Operation, explained};
use crate::address::{Address, Syntax};
use crate::http_server::HttpServer;
use crate::settings::Target;
use crate::transport::{Http, Undelivered};

pub(super) const USAGE: &str = "Give the URL that takes events, such as https://HOST/api/v1/lineage, and a token with \
                                --openlineage-token-file (openlineage_token_file in a file for `apply`).";
const SYNTAX: Syntax = Syntax {
    schemes: &[("https", Some(443)), ("http", Some(80))],
    options: &["namespace", "ca_file", "proxy"],
    has_user: false,
    has_path: true,
};
const DEFAULT_PATH: &str = "/api/v1/lineage";
const PRODUCER: &str = concat!("pkg:generic/strongroom@", env!("CARGO_PKG_VERSION"));
const SPECIFICATION: &str = "https://openlineage.io/spec";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Transition {
    Start,
    Complete,
    /// With the error code and its meaning.
    Fail(String),
    Abort,
}

/// A dataset's name, and the snapshot that is its version.
type Dataset = (String, Option<String>);

/// A change in the state of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunEvent {
    run: [u8; 16],
    job: String,
    time: WallTime,
    transition: Transition,
    input: Option<Dataset>,
    output: Option<Dataset>,
}

impl RunEvent {
    /// The start and the end of an operation.
    pub(super) fn of(operation: &Operation) -> [Self; 2] {
        let named = |prefix: &str| format!("{prefix}.{}", operation.source());
        match operation {
            Operation::Backup(backup) => {
                let (transition, snapshot) = match backup.outcome {
                    RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot } => {
                        (Transition::Complete, Some(snapshot.to_string()))
                    }
                    RunOutcome::Failed { code } => (Transition::Fail(explained(code)), None),
                    RunOutcome::Abandoned => (Transition::Abort, None),
                };
                let (input, output) = (Some((named("source"), None)), Some((named("snapshots"), snapshot)));
                let end =
                    Self { run: backup.run.0, job: named("backup"), time: backup.ended, transition, input, output };
                end.after_start(backup.started)
            }
            Operation::Restore(restore) => {
                let report = &restore.report;
                let transition =
                    if report.failed == 0 { Transition::Complete } else { Transition::Fail(explained(report.failed)) };
                // The target is a connection, which no event names.
                let (input, output) =
                    (Some((named("snapshots"), Some(report.snapshot.to_string()))), Some((named("restored"), None)));
                Self { run: report.restore.0, job: named("restore"), time: restore.ended, transition, input, output }
                    .after_start(restore.ended)
            }
        }
    }

    /// A run of the job `test`, which has no datasets.
    pub(super) fn test(run: [u8; 16], time: WallTime) -> [Self; 2] {
        let transition = Transition::Complete;
        Self { run, job: "test".to_owned(), time, transition, input: None, output: None }.after_start(time)
    }

    /// Receivers order events by time, so the start is at least a millisecond earlier.
    fn after_start(self, started: WallTime) -> [Self; 2] {
        let time = started.min(WallTime(self.time.0.saturating_sub(1_000)));
        [Self { time, transition: Transition::Start, ..self.clone() }, self]
    }

    fn to_json(&self, namespace: &str) -> Value {
        let schema = |facet: &str| format!("{SPECIFICATION}/facets/1-0-1/{facet}.json#/$defs/{facet}");
        let dataset = |(name, version): &Dataset| {
            let facets = version.as_ref().map_or(json!({}), |version| {
                let schema = schema("DatasetVersionDatasetFacet");
                json!({ "version": { "_producer": PRODUCER, "_schemaURL": schema, "datasetVersion": version } })
            });
            json!({ "namespace": namespace, "name": name, "facets": facets })
        };
        let (kind, facets) = match &self.transition {
            Transition::Start => ("START", json!({})),
            Transition::Complete => ("COMPLETE", json!({})),
            Transition::Abort => ("ABORT", json!({})),
            Transition::Fail(message) => {
                let error = json!({
                    "_producer": PRODUCER,
                    "_schemaURL": schema("ErrorMessageRunFacet"),
                    "message": message,
                    "programmingLanguage": "Rust",
                });
                ("FAIL", json!({ "errorMessage": error }))
            }
        };
        let mut uuid = hex::encode(self.run);
        for at in [20, 16, 12, 8] {
            uuid.insert(at, '-');
        }
        json!({
            "eventType": kind,
            "eventTime": self.time.to_rfc3339(),
            "producer": PRODUCER,
            "schemaURL": format!("{SPECIFICATION}/2-0-2/OpenLineage.json#/$defs/RunEvent"),
            "run": { "runId": uuid, "facets": facets },
            "job": { "namespace": namespace, "name": self.job },
            "inputs": self.input.iter().map(dataset).collect::<Vec<_>>(),
            "outputs": self.output.iter().map(dataset).collect::<Vec<_>>(),
        })
    }
}

/// A URL that takes events, and its bearer token.
pub(super) struct Endpoint {
    server: HttpServer,
    address: Address,
    token: Option<String>,
}

impl Endpoint {
    pub(super) fn of(target: &Target) -> Result<Self, String> {
        let mut address = SYNTAX.parse(&target.url)?;
        if target.secret.as_ref().is_some_and(|token| !token.chars().all(|it| it.is_ascii_graphic())) {
            return Err("its token has a space, or a character that is not ASCII".to_owned());
        }
        address.url.set_query(None);
        if address.url.path() == "/" {
            address.url.set_path(DEFAULT_PATH);
        }
        Ok(Self { server: HttpServer::take_from(&mut address)?, address, token: target.secret.clone() })
    }

    pub(super) fn post(&self, http: &Http, event: &RunEvent) -> Result<(), Undelivered> {
        let body = event.to_json(self.address.options.get("namespace").map_or("strongroom", String::as_str));
        http.send(&self.server, |client| {
            let request = client.post(self.address.url.clone()).header(CONTENT_TYPE, "application/json");
            self.token.iter().fold(request.body(body.to_string()), reqwest::RequestBuilder::bearer_auth)
        })
    }
}
