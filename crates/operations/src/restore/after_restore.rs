//! Runs a source's `after_restore` hook, once a restore has written into that source's database.
//!
//! Callers report the restore first, so that a slow hook can't withhold the undo id. They also thaw the application
//! first, because rebuild steps write through it.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::PathBuf;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use super::target_source::{self, TargetSource};
use super::{Destination, PartialReport};
use crate::Client;
use crate::installation::agents::RestoreHook;

/// A hook that is due.
#[must_use]
pub struct AfterRestore {
    hook: Box<dyn RestoreHook>,
    source: TargetSource,
    written: Written,
}

/// The hook's standard input.
#[derive(Serialize)]
struct HookInput<'a> {
    schema: &'static str,
    schema_version: u32,
    event: &'static str,
    source: &'a str,
    id: SourceId,
    #[serde(flatten)]
    written: &'a Written,
}

/// What a restore has written.
#[derive(Serialize)]
pub(super) struct Written {
    kind: &'static str,
    restore: RestoreId,
    snapshot: SnapshotId,
    classes: BTreeSet<String>,
    records: Vec<WrittenRecord>,
}

#[derive(Serialize)]
struct WrittenRecord {
    class: String,
    key: String,
    name: Option<String>,
    action: &'static str,
}

impl Written {
    pub(super) const fn full(restore: RestoreId, snapshot: SnapshotId, classes: BTreeSet<String>) -> Self {
        Self { kind: "full", restore, snapshot, classes, records: Vec::new() }
    }

    fn partial(report: &PartialReport) -> Self {
        let (subject, plan) = (&report.subject, &report.carried.plan);
        let changed = plan.records.iter().zip(subject.names(plan)).filter(|(it, _)| it.action.is_change());
        let records: Vec<WrittenRecord> = changed
            .filter_map(|(it, name)| {
                let class = plan.class_of(&it.triple)?.live.schema.name.clone();
                Some(WrittenRecord { class, key: it.triple.key_text.clone(), name, action: it.action.word() })
            })
            .collect();
        Self {
            kind: if subject.undoes.is_some() { "undo" } else { "partial" },
            restore: report.restore,
            snapshot: subject.snapshot,
            classes: records.iter().map(|it| it.class.clone()).collect(),
            records,
        }
    }
}

impl AfterRestore {
    /// The hook that is due after a partial restore or an undo, if any.
    pub fn of_partial(client: &Client, to: &Destination<'_>, report: &PartialReport) -> Option<Self> {
        if report.carried.records_written == 0 {
            return None;
        }
        Self::find(client, to, &report.subject.source, || Written::partial(report))
    }

    /// Unreadable settings cause only a warning: the restore is done, and its report then lists the manual steps.
    pub(super) fn find(
        client: &Client,
        to: &Destination<'_>,
        restored_source: &str,
        written: impl FnOnce() -> Written,
    ) -> Option<Self> {
        let mut client = client.clone();
        client.location.agent = client.location.agent.or_else(|| client.location.from_agent.clone());
        let lookup = || -> Result<Option<Self>, Failure> {
            let Some(folder) = client.local_agent()? else { return Ok(None) };
            for source in target_source::find(&client, to, restored_source)? {
                if let Some(hook) =
                    client.installation().agent_files.after_restore_hook(&client, &folder, &source.name)?
                {
                    return Ok(Some(Self { hook, source, written: written() }));
                }
            }
            Ok(None)
        };
        lookup().unwrap_or_else(|failure| {
            client.warn(format!("no after_restore hook was run: {}", failure.chain().join(": ")));
            None
        })
    }

    /// The name of the source that has the hook.
    pub fn source(&self) -> &str {
        &self.source.name
    }

    /// Runs the hook. A failure names the command that repeats it.
    pub fn run(&self) -> Result<(), Failure> {
        let input = self.input()?;
        self.hook.run(&input).map_err(|error| {
            let what = format!("the data is restored, but the after_restore hook of {} failed", self.source());
            Failure::because(Code::RestoreIncomplete, what, error)
                .advise(format!("Correct the cause, then {}", self.how_to_finish(&input)))
        })
    }

    /// Warns that the hook can't run, because the application is still frozen.
    pub fn postpone(&self, client: &Client) -> Result<(), Failure> {
        let next = self.how_to_finish(&self.input()?);
        client.warn(format!(
            "the after_restore hook of {} was not run. Thaw the application, then {next}",
            self.source()
        ));
        Ok(())
    }

    fn input(&self) -> Result<Vec<u8>, Failure> {
        let (source, id, written) = (self.source(), self.source.id, &self.written);
        let input =
            HookInput { schema: "strongroom-hook", schema_version: 1, event: "after_restore", source, id, written };
        serde_json::to_vec(&input).attempt(|| "can't encode the input of the after_restore hook")
    }

    fn how_to_finish(&self, input: &[u8]) -> String {
        let command: Vec<String> = self.hook.command().iter().map(|word| text::quoted(word)).collect();
        match save(input) {
            Ok(path) => {
                let path = text::quoted(&path.to_string_lossy());
                format!("finish with: {} < {path} && rm {path}", command.join(" "))
            }
            Err(error) => {
                format!("run the application's rebuild steps by hand. The hook's input could not be saved: {error}")
            }
        }
    }
}

/// Stores a hook's input in a file that only this user can read, because it has the names of records.
fn save(input: &[u8]) -> io::Result<PathBuf> {
    let mut file = tempfile::Builder::new().prefix("strongroom-after-restore-").suffix(".json").tempfile()?;
    file.write_all(input)?;
    Ok(file.keep()?.1)
}
