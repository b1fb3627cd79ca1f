//! Describes what is left of a coordinator cluster, and what a recovery would do.

use std::path::PathBuf;

use serde::Serialize;
use strongroom_coordinator::daemon::recover::Recovered;
use strongroom_coordinator::recovery::{Plan, Survey};
use strongroom_model::failure::Failure;

use super::inputs::Remaining;

/// What is left and what would be done.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Shown {
    /// Identifies this plan when it is confirmed.
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub digest: String,
    pub survivors: Vec<ShownSurvivor>,
    pub unread: Vec<Unread>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<ShownBackup>,
    pub plan: Plan,
    /// For each source, the snapshots that a depot holds and the catalog lacks; absent if no depot was compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacking: Option<Vec<ShownLacking>>,
    /// False for a plan.
    pub done: bool,
    /// The first member of the new epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub member: Option<String>,
    /// The SPIFFE id of the operator whose identity is in the new directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
}

/// A member's directory that was read.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ShownSurvivor {
    pub folder: PathBuf,
    /// Whether its state is intact.
    pub sound: bool,
    #[serde(flatten)]
    pub survey: Survey,
}

/// A member's directory that could not be read.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Unread {
    pub folder: PathBuf,
    pub why: String,
}

/// The state backup that is used.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ShownBackup {
    pub file: String,
    #[schemars(extend("format" = "date-time"))]
    pub taken: String,
}

/// Snapshots that a depot holds and the catalog lacks.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct ShownLacking {
    #[schemars(pattern("^[0-9a-f]+$"))]
    pub source: String,
    pub first: u64,
    pub last: u64,
}

impl Shown {
    /// Builds the report from the surviving data.
    pub(super) fn of(left: &Remaining) -> Result<Self, Failure> {
        let (mut survivors, mut unread, mut backup) = (Vec::new(), Vec::new(), None);
        match left {
            Remaining::Survivors { surveys, unread: missed, .. } => {
                for (folder, survey) in surveys {
                    let (folder, survey, sound) = (folder.clone(), survey.clone(), survey.is_sound());
                    survivors.push(ShownSurvivor { folder, sound, survey });
                }
                unread.extend(missed.iter().map(|(folder, why)| Unread { folder: folder.clone(), why: why.clone() }));
            }
            Remaining::Backup { file, header, .. } => {
                backup = Some(ShownBackup { file: file.shown(), taken: header.taken.to_rfc3339() });
            }
        }
        let shown =
            |it: super::inputs::Lacking| ShownLacking { source: it.source.to_string(), first: it.first, last: it.last };
        let lacking = left.lacking()?.map(|all| all.into_iter().map(shown).collect());
        let plan = left.plan().clone();
        let digest = plan.digest();
        Ok(Self { digest, survivors, unread, backup, plan, lacking, done: false, member: None, operator: None })
    }

    /// The plan was carried out.
    pub(super) fn is_done(&mut self, recovered: &Recovered) {
        self.done = true;
        self.member = Some(recovered.identity.member.to_string());
        self.operator = Some(recovered.operator.to_string());
    }
}
