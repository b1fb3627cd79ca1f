//! Adds the progress of a restore to the ServiceNow incident of its source.
//!
//! The coordinator learns of a restore only when it has ended, so the process that restores sends these notes. They are
//! not queued, and a failure never stops the restore.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::id::SnapshotId;
use strongroom_model::restores::RestoreKind;
use strongroom_operations::Client;

use crate::Destination;
use crate::alerts::describe_restore;
use crate::monitor::CHECK_INTERVAL;
use crate::servicenow::{Change, Instance};
use crate::settings::Targets;
use crate::state::MonitorState;
use crate::transport::Http;

/// Sends notes until it is dropped.
pub struct Reporter(Option<(SyncSender<()>, JoinHandle<()>)>);

impl Reporter {
    /// Starts one, if this host has a ServiceNow instance and the restore's end will be reported too.
    pub fn start(
        client: &Client,
        source: &str,
        kind: RestoreKind,
        snapshot: SnapshotId,
        progress: &Arc<Progress>,
    ) -> Option<Self> {
        let targets = Targets::of_host(client).ok().filter(|_| client.location.from_agent.is_none())?;
        let instance = Instance::of(targets.get(Destination::ServiceNow)?).ok()?;
        let (about, restore) = (format!("source {source}"), describe_restore(kind, snapshot));
        let (client, progress, (stop, stopped)) = (client.clone(), Arc::clone(progress), sync_channel(0));
        let report = move || {
            let http = Http::default();
            let note = |stage: &str| {
                let (state, text) =
                    (MonitorState::load(&client), format!("Strongroom, restore: {about}: {restore} {stage}"));
                let change = Change::note(state.cluster.as_deref(), &about, &text);
                if state.alerts.is_open(&about)
                    && let Err(failure) = instance.apply(&http, &change)
                {
                    client.warn(format!("the restore's progress was not added to its incident: {}", failure.why));
                }
            };
            follow(&progress, || stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout), note);
        };
        let thread = std::thread::Builder::new().name("restore progress".to_owned()).spawn(report).ok()?;
        Some(Self(Some((stop, thread))))
    }
}

impl Drop for Reporter {
    /// Waits for a note that is being sent, so that it does not follow the one for the restore's end.
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}

/// Reports the start, and each tenth that has been passed after a wait. `wait` returns whether the restore continues.
fn follow(progress: &Progress, mut wait: impl FnMut() -> bool, mut note: impl FnMut(&str)) {
    note("has started");
    let mut reported = 0;
    while wait() {
        let [done, all] = [&progress.records, &progress.expected].map(|counter| counter.load(Ordering::Relaxed));
        // The total is an estimate, and a restore that continues is not complete.
        let percent = done.saturating_mul(100).checked_div(all).unwrap_or_default().min(99);
        if percent / 10 > reported / 10 {
            note(&format!("is {percent} % done"));
            reported = percent;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenth_is_reported_at_most_once() {
        let (progress, mut counts, mut notes) =
            (Progress::expecting(200), [10, 24, 38, 150, 230, 300].into_iter(), vec![]);
        let wait = || counts.next().map(|count| progress.records.store(count, Ordering::Relaxed)).is_some();
        follow(&progress, wait, |note| notes.push(note.to_owned()));
        assert_eq!(notes, ["has started", "is 12 % done", "is 75 % done", "is 99 % done"]);
    }
}
