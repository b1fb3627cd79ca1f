//! The output of `source inspect --kubernetes`.

use serde::Serialize;
use strongroom_backup::capture::inspection::InspectionReport;
use strongroom_operations::sources::kubernetes::{Storage, WorkloadStorage};

use crate::render::table::Table;
use crate::render::{Output, text};

/// What a backup of a source would include.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Inspected {
    #[serde(flatten)]
    pub(super) source: InspectionReport,
    /// With `--kubernetes`: where the workload keeps its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kubernetes: Option<WorkloadStorage>,
}

/// A Kubernetes workload that was inspected without a source.
#[derive(Serialize, schemars::JsonSchema)]
pub(crate) struct Workload {
    /// Where it keeps its data.
    pub(super) kubernetes: WorkloadStorage,
}

pub(super) fn show(output: &Output, found: &WorkloadStorage) {
    let workload = text::shown(&found.workload);
    let has = if found.data_path_known { "keeps its data on" } else { "has" };
    output.result(match found.storage {
        Storage::Persistent => format!("{workload} {has} a persistent volume."),
        Storage::Node => {
            format!("{workload} {has} a directory of its node: the data does not follow the pod to another node.")
        }
        Storage::Ephemeral => format!("{workload} keeps its data on ephemeral storage: it is lost with the pod."),
    });
    let mut table = Table::new(&["container", "path", "volume", "type", "storage"]);
    for it in &found.volumes {
        let storage = match it.storage {
            Storage::Persistent => "persistent",
            Storage::Node => "node",
            Storage::Ephemeral => "ephemeral",
        };
        table.row([&it.container, &it.path, it.volume.as_deref().unwrap_or("-"), &it.kind, storage]);
    }
    if !table.is_empty() {
        output.table(&table);
    }
    if !found.data_path_known {
        output.say("Its data directory is unknown, so all writable volumes are listed. Name it with --data-path.");
    }
}
