//! Generates the JSON Schemas in `docs/schemas` from the types that `--json` prints.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};
use strongroom_apply::show;
use strongroom_drill::{listing, schedule};
use strongroom_node::recovery::{report, state_backup};
use strongroom_node::{doctor, import, init, invitation, join, readopt};
use strongroom_operations::govern::access::{self, approvals};
use strongroom_operations::govern::audit;
use strongroom_operations::govern::erasure::{ErasureChange, ErasureLine};
use strongroom_operations::govern::keys::{self, change};
use strongroom_operations::govern::residency::{self, defaults, explain, lock, placement};
use strongroom_operations::govern::retention::{accept, erase, forget, gc, holds, undo};
use strongroom_operations::installation::agents;
use strongroom_operations::installation::guards;
use strongroom_operations::protect::bundle::{create, verify};
use strongroom_operations::protect::failover::{plan, run, settings, stop, unsent};
use strongroom_operations::protect::status::clocks;
use strongroom_operations::protect::{runs, simulate};
use strongroom_operations::read::{diff, export, find, list, search, timeline, transactions};
use strongroom_operations::restore::full;
use strongroom_operations::restore::rescue;
use strongroom_operations::sources::{self, remove};
use strongroom_operations::sources::{drift, recovery_sets};
use strongroom_report::period;

use crate::commands;
use crate::render::error::ErrorMessage;
use crate::render::json::{MessageType, Schema};
use crate::render::progress::Status as Progress;

/// Returns the `message_type` of one form of a document, if it has one, and the schema of its other fields.
type Form = fn() -> (Option<MessageType>, Value);

/// Each schema with its title and forms.
const SCHEMAS: &[(Schema, &str, &[Form])] = &[
    (Schema::Access, "The settings for approvals and one-time passwords", &[document::<access::AccessSettings>]),
    (Schema::Agents, "The agents of a cluster", &[document::<commands::agent::AgentsDocument>]),
    (Schema::Apply, "The changes that `apply` made, or would make", &[document::<strongroom_apply::Plan>]),
    (
        Schema::AuditEvent,
        "One event of the audit log",
        &[document::<strongroom_operations::govern::events::ShownEvent>],
    ),
    (
        Schema::AuditExported,
        "An audit log that was written to a file",
        &[document::<commands::audit::export::ExportedDocument<'_>>],
    ),
    (Schema::AuditVerified, "A verified audit log or audit event", &[document::<audit::VerifiedDocument>]),
    (Schema::Backup, "The lines of a backup", &[status::<Progress>, summary::<agents::BackupReport>]),
    (Schema::Clocks, "The offsets of the clocks", &[document::<clocks::ClocksDocument>]),
    (Schema::Config, "An installation as a file for `apply`", &[document::<show::ConfigDocument>]),
    (
        Schema::Demo,
        "The lines of the demonstration",
        &[status::<commands::demo::story::Status<'_>>, summary::<commands::demo::story::Summary>],
    ),
    (Schema::Depot, "A change of a depot's state", &[document::<commands::depot::DepotDocument<'_>>]),
    (
        Schema::DepotAddition,
        "The store that `depot add` added",
        &[document::<strongroom_node::stores::add::StoreAddition>],
    ),
    (
        Schema::Takeover,
        "The room that `init --key` created from a lost host's store",
        &[document::<strongroom_node::takeover::TakenOver>],
    ),
    (Schema::Depots, "The depots of a cluster", &[document::<commands::depot::DepotsDocument>]),
    (
        Schema::Diff,
        "The differences between two snapshots; equal classes are left out",
        &[document::<diff::Differences>],
    ),
    (Schema::Doctor, "The checks of `doctor`", &[document::<doctor::Report>]),
    (
        Schema::Drift,
        "The differences between a source and its newest snapshot; equal classes are left out",
        &[document::<drift::DriftReport>],
    ),
    (Schema::Bundle, "A bundle that is planned or created", &[document::<create::Created>]),
    (Schema::BundleImport, "An import of bundles", &[document::<import::Imported>]),
    (Schema::BundleVerification, "A verification of bundles", &[document::<verify::Verification>]),
    (Schema::Workload, "Where a Kubernetes workload keeps its data", &[document::<commands::workload::Workload>]),
    (Schema::Drill, "The result of a drill", &[document::<strongroom_drill::DrillReport>]),
    (Schema::DrillPlan, "What a drill would do", &[document::<strongroom_drill::DrillPlan>]),
    (Schema::DrillSchedule, "A scheduled drill that is added or removed", &[document::<schedule::ScheduleChange>]),
    (Schema::Drills, "The results and schedules of drills", &[document::<listing::DrillListing>]),
    (Schema::Report, "A compliance, capacity or incident report", &[document::<period::Report>]),
    (Schema::Console, "The address or login link of the console", &[status::<commands::console::Address<'_>>]),
    (Schema::Error, "The last line of a command that failed", &[error::<ErrorMessage>]),
    (
        Schema::Export,
        "The lines of an export into a file",
        &[
            status::<Progress>,
            summary::<export::ExportReport>,
            summary::<export::upload::UploadReport>,
            summary::<export::csv::CsvReport>,
        ],
    ),
    (
        Schema::Failover,
        "The last line of `failover run` or `source move`; the progress lines before it are those of a restore and a backup",
        &[summary::<run::RunReport>],
    ),
    (Schema::FailoverDiscard, "Unsent snapshots of a former agent", &[document::<unsent::Discard>]),
    (Schema::FailoverPlan, "What the loss of a region means", &[document::<plan::RegionPlan>]),
    (Schema::FailoverSettings, "The settings of automatic storage failover", &[document::<settings::SettingsReport>]),
    (Schema::FailoverStop, "Failovers and moves that were cancelled", &[document::<stop::StopReport>]),
    (Schema::Find, "The records that `find` looked up", &[document::<find::Answer>]),
    (Schema::Forget, "The decisions of `forget`", &[document::<forget::ForgetPlan>]),
    (Schema::Accept, "Suspect snapshots whose changes were intended", &[document::<accept::AcceptPlan>]),
    (Schema::ForgetUndo, "Snapshots that come back from the trash", &[document::<undo::UndoPlan>]),
    (Schema::DumpImport, "The result of `import`", &[summary::<strongroom_operations::protect::import::ImportReport>]),
    (Schema::Gc, "The space that `gc` frees", &[document::<gc::GcPlan>]),
    (Schema::Hold, "A legal hold; `hold ls` prints an array of these", &[document::<holds::HoldLine>]),
    (Schema::ErasedRecord, "An erasure; `erasure ls` prints an array of these", &[document::<ErasureLine>]),
    (Schema::ErasureChange, "An erasure that is added or withdrawn", &[document::<ErasureChange>]),
    (Schema::HoldChange, "A hold that is added or released", &[document::<holds::HoldChange>]),
    (Schema::Host, "A host that has joined", &[document::<join::JoinDocument>]),
    (Schema::HostToken, "A host's join token", &[document::<invitation::InvitationDocument>]),
    (Schema::Inspection, "The result of `source inspect`", &[document::<commands::workload::Inspected>]),
    (Schema::SourceTest, "The report of `source test`", &[document::<sources::test::TestReport>]),
    (Schema::SourceTestPlan, "The plan of `source test`", &[document::<sources::test::TestPlan<'static>>]),
    (Schema::KeyChange, "A key that is added, rotated or revoked", &[document::<change::KeyOutcome>]),
    (Schema::Keyring, "The keys that `key create` made", &[document::<keys::KeyringDocument>]),
    (
        Schema::Keys,
        "The keys of a key domain; `key ls` prints an array of these",
        &[document::<keys::listing::ListedDomain>],
    ),
    (Schema::Listing, "The classes of a snapshot, or the records of one class", &[document::<list::Listing>]),
    (Schema::Manifest, "The details of a snapshot", &[document::<commands::show::Manifest<'_>>]),
    (Schema::Issuer, "The renewal or denial of issuers", &[document::<commands::coordinator::IssuerDocument>]),
    (Schema::Member, "A change of a cluster member", &[document::<commands::coordinator::MemberDocument<'_>>]),
    (
        Schema::Members,
        "The members of a cluster, as its leader sees them",
        &[document::<commands::coordinator::members::GroupDocument<'_>>],
    ),
    (
        Schema::Notification,
        "The body of a webhook request; it also has `text`, and a card for Teams",
        &[document::<strongroom_notify::Notification>],
    ),
    (Schema::Notify, "Where a host sends notifications", &[document::<strongroom_notify::NotifyDocument>]),
    (Schema::Operator, "A change of an operator", &[document::<commands::operator::OperatorDocument<'_>>]),
    (Schema::Operators, "The operators of a cluster", &[document::<commands::operator::OperatorsDocument>]),
    (Schema::Placement, "Where a source is or was stored", &[document::<placement::PlacementWithAgents>]),
    (
        Schema::Policy,
        "The residency rules of a source, and their result for each depot",
        &[document::<explain::Explanation>],
    ),
    (Schema::PolicyActivation, "The result of `policy activate`", &[document::<residency::Activation>]),
    (Schema::PolicyGuards, "The result of `policy guards`", &[document::<guards::GuardSetting>]),
    (
        Schema::PolicyDefault,
        "A residency default; `policy default ls` prints an array of these",
        &[document::<strongroom_core::contract::ResidencyDefault>],
    ),
    (Schema::PolicyDefaultChange, "A residency default that is set or removed", &[document::<defaults::DefaultChange>]),
    (Schema::PolicyLock, "The result of `policy lock`", &[document::<lock::LockPlan>]),
    (
        Schema::Preset,
        "A retention preset; `forget --presets` prints an array of these",
        &[document::<commands::forget::PresetDocument>],
    ),
    (
        Schema::Profile,
        "A profile; `profile ls` prints an array of these without `toml`",
        &[document::<commands::profile::ProfileDocument<'_>>],
    ),
    (Schema::Recovery, "The plan or result of `coordinator recover`", &[document::<report::Shown>]),
    (
        Schema::Request,
        "A request for approval; `approve` without an ID prints an array of these",
        &[document::<approvals::RequestLine>],
    ),
    (
        Schema::Rescue,
        "The lines of `rescue --ls`; `rescue --to` prints those of a restore",
        &[status::<Progress>, summary::<rescue::Inventory>],
    ),
    (
        Schema::Restore,
        "The lines of a restore; the summary of a partial restore or an undo has `partial`",
        &[
            status::<Progress>,
            summary::<commands::restore::report::Summary<'_>>,
            summary::<commands::restore::document::Summary<'_>>,
        ],
    ),
    (
        Schema::RestorePlan,
        "The plan of a restore; that of a partial restore or an undo has `partial`",
        &[
            document::<full::FullPlan>,
            document::<strongroom_operations::restore::full_undo::FullUndoPlan>,
            document::<commands::restore::document::PlanDocument<'_>>,
        ],
    ),
    (Schema::Revoked, "A revoked agent or token", &[document::<commands::agent::RevokedDocument<'_>>]),
    (Schema::Room, "The room that `init` created", &[document::<init::RoomDocument>]),
    (
        Schema::Rules,
        "The commit rule and preferred regions of a cluster",
        &[document::<commands::coordinator::rules::RulesDocument<'_>>],
    ),
    (Schema::Runs, "Recent backup runs", &[document::<runs::RunsDocument>]),
    (Schema::Schedule, "The backup policy of a source", &[document::<commands::schedule::show::ScheduleDocument<'_>>]),
    (
        Schema::ScheduleChange,
        "A change of a source's backup policy or runs",
        &[document::<commands::schedule::ChangeDocument<'_>>],
    ),
    (Schema::ScheduleNext, "The next runs", &[document::<commands::schedule::show::NextDocument>]),
    (
        Schema::Schedules,
        "The backup policies of all sources",
        &[document::<commands::schedule::show::SchedulesDocument>],
    ),
    (
        Schema::DepotDeletions,
        "The deletions that a depot is delaying",
        &[document::<commands::depot::deletions::DeletionsDocument>],
    ),
    (Schema::Scrub, "The progress of a depot's scrub", &[document::<commands::depot::scrub::ScrubDocument>]),
    (Schema::Scenario, "An installation as a scenario", &[document::<simulate::export::ScenarioDocument>]),
    (Schema::Simulation, "The result of a simulation", &[document::<simulate::Report>]),
    (Schema::Search, "Records that were found by name", &[document::<search::SearchDocument>]),
    (Schema::Set, "A recovery set; `set ls` prints an array of these", &[document::<recovery_sets::RecoverySet>]),
    (Schema::SetBackup, "The last line of a recovery set's backup", &[summary::<recovery_sets::SetSnapshot>]),
    (Schema::SetChange, "A change of a recovery set", &[document::<recovery_sets::SetChange>]),
    (Schema::Site, "A site that was added or removed", &[document::<commands::site::SiteDocument<'_>>]),
    (Schema::Sites, "The sites of a cluster", &[document::<commands::site::SitesDocument>]),
    (Schema::Snapshot, "A snapshot; `snapshots` prints an array of these", &[document::<list::SnapshotFacts>]),
    (
        Schema::Source,
        "A registered source; `source ls` prints an array of these",
        &[document::<sources::SourceDocument>],
    ),
    (Schema::SourceChange, "Changes to a source", &[document::<sources::set::SourceChange>]),
    (Schema::SourceErasure, "The result of `source erase`", &[document::<erase::ErasureReport>]),
    (Schema::SourceReadoption, "The result of `source readopt`", &[document::<readopt::ReadoptReport>]),
    (Schema::SourceRemoval, "The result of `source rm`", &[document::<remove::Removal>]),
    (Schema::StateBackup, "A backup of the coordinator's state", &[document::<state_backup::BackupDocument>]),
    (Schema::Status, "The status of an installation", &[document::<commands::status::StatusDocument<'_>>]),
    (Schema::Log, "The transactions and gaps in a source's journal", &[document::<transactions::TransactionLog>]),
    (Schema::Query, "The results of SQL on a snapshot", &[document::<strongroom_drill::query::QueryReport>]),
    (Schema::Timeline, "Change records of several sources in corrected time", &[document::<timeline::Timeline>]),
    (Schema::Token, "A join token", &[document::<commands::agent::token::TokenDocument<'_>>]),
    (
        Schema::Verify,
        "The lines of a verification",
        &[status::<Progress>, summary::<strongroom_operations::restore::verify::VerifyReport>],
    ),
    (Schema::Version, "The version of the program", &[document::<commands::version::Version>]),
];

/// Each schema's file name and contents.
pub(super) fn files() -> impl Iterator<Item = (String, String)> {
    SCHEMAS.iter().map(|(schema, title, forms)| {
        let mut forms: Vec<Value> = forms.iter().map(|form| with_envelope(*schema, form())).collect();
        let mut whole = if forms.len() == 1 { forms.remove(0) } else { json!({ "anyOf": forms }) };
        whole["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
        whole["title"] = (*title).into();
        let name = schema.name().trim_start_matches("strongroom.");
        (format!("{name}.json"), format!("{whole:#}\n"))
    })
}

/// Adds the fields that every document has.
fn with_envelope(schema: Schema, (message_type, mut form): (Option<MessageType>, Value)) -> Value {
    let envelope = [("schema", json!(schema.name())), ("schema_version", json!(1))];
    for (field, value) in envelope.into_iter().chain(message_type.map(|it| ("message_type", json!(it)))) {
        form["properties"][field] = json!({ "const": value });
        form["required"].as_array_mut().unwrap().push(field.into());
    }
    form
}

fn document<T: JsonSchema>() -> (Option<MessageType>, Value) {
    let settings = SchemaSettings::draft2020_12().for_serialize().with(|settings| settings.inline_subschemas = true);
    let mut generator = SchemaGenerator::new(settings.with_transform(RecursiveTransform(simplify)));
    let mut schema = generator.root_schema_for::<T>();
    for key in ["$schema", "title", "description"] {
        schema.remove(key);
    }
    (None, schema.to_value())
}

fn status<T: JsonSchema>() -> (Option<MessageType>, Value) {
    (Some(MessageType::Status), document::<T>().1)
}

fn summary<T: JsonSchema>() -> (Option<MessageType>, Value) {
    (Some(MessageType::Summary), document::<T>().1)
}

fn error<T: JsonSchema>() -> (Option<MessageType>, Value) {
    (Some(MessageType::Error), document::<T>().1)
}

/// Removes what describes Rust's types and not the documents, to which fields may be added.
fn simplify(schema: &mut schemars::Schema) {
    let is_kept = |key: &String, value: &mut Value| match key.as_str() {
        "format" => value == "date-time",
        "additionalProperties" => value.is_object(),
        "default" | "maximum" | "uniqueItems" => false,
        _ => true,
    };
    schema.as_object_mut().into_iter().for_each(|object: &mut Map<_, _>| object.retain(is_kept));
}
