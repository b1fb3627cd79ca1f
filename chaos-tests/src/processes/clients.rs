//! Clients that put load on a cluster of processes, and record their operations for the linearizability checker.
//!
//! The clients read and write *registers*: objects that hold one value. The coordinator has no such type, so each
//! register is stored as a jurisdiction whose two country codes encode the value.
//!
//! If a client can't tell whether a write took effect, it records the outcome as unknown and continues. If it knows
//! that the write was never proposed to the Raft log, it records the write as rejected. No read may return the value of
//! a rejected write.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock as _, MonotonicTime, SystemClock};
use strongroom_proto::client::{AskError, Client};
use strongroom_proto::common::v1::Class;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{GetJurisdictionRequest, PutJurisdiction, get_jurisdiction_reply};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::cluster::{Cluster, ClusterError, PATIENCE};
use super::dialer::LinkDialer;
use super::wait::pass;
use crate::oracle::spec::{Keyed, ObjectKey, Register, RegisterAction, RegisterAnswer, Value};
use crate::oracle::{ClientId, HistoryError, OperationId, Recorder, RunTime, Steps, Verdict, check};
use crate::random::SeededRng;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::OperationCounters as Tally;

/// Number of concurrent clients.
const CLIENTS: u32 = 6;
/// The number of registers (single-value objects) that the clients read and write. It is small so that the clients
/// contend.
const OBJECTS: u64 = 3;
/// Request timeout during faults. It is short enough that some writes end with an unknown outcome.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Maximum pause between a client's requests.
const PAUSE_MS_MAX: u64 = 12;
/// The numeric base for storing a test value as two digits, each written as a two-letter country code. Each digit
/// position uses half of the 26 × 26 codes.
const BASE: u64 = 13 * 26;

/// A workload failure, which can't be distinguished from a bug in the cluster.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The recorded history is inconsistent.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The cluster rejected a valid request or returned an invalid value.
    #[error("a client was told something that can't be: {0}")]
    Told(String),
    /// A client task panicked.
    #[error("a client ended by a defect")]
    Defect,
    /// A client could not be created.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The history is not linearizable, or the check exhausted its budget.
    #[error("{0}")]
    Wrong(String),
}

/// Operation counters of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationCounters {
    /// Writes that were acknowledged.
    pub written: u64,
    /// Reads that were answered.
    pub read: u64,
    /// Writes with an unknown outcome.
    pub unknown: u64,
}

/// A running workload: clients that send requests until [`Load::finish`] is called.
pub struct Load {
    shared: Arc<SharedHistory>,
    finish: watch::Sender<bool>,
    tasks: Vec<JoinHandle<Result<(), LoadError>>>,
}

/// The history and counters that all clients share.
struct SharedHistory {
    start: MonotonicTime,
    state: Mutex<HistoryState>,
}

struct HistoryState {
    recorder: Recorder<Keyed<RegisterAction>, RegisterAnswer>,
    tally: OperationCounters,
    next: u64,
}

impl Load {
    /// Starts the clients.
    pub fn start(cluster: &Cluster, seed: u64) -> Result<Self, LoadError> {
        let tally = OperationCounters { written: 0, read: 0, unknown: 0 };
        let state = Mutex::new(HistoryState { recorder: Recorder::new(), tally, next: 0 });
        let shared = Arc::new(SharedHistory { start: SystemClock.monotonic(), state });
        let (finish, finishing) = watch::channel(false);
        let mut tasks = Vec::new();
        for number in 0..CLIENTS {
            let one = RegisterClient {
                id: ClientId(number),
                client: cluster.client()?,
                rng: SeededRng::new(seed, &format!("client {number}")),
                shared: Arc::clone(&shared),
            };
            tasks.push(tokio::spawn(one.run_until(finishing.clone())));
        }
        Ok(Self { shared, finish, tasks })
    }

    /// Returns the current counters.
    pub fn tally(&self) -> OperationCounters {
        self.shared.state().tally
    }

    /// Ends each client with a final read, which must succeed, and checks the history for linearizability.
    pub async fn finish(self) -> Result<OperationCounters, LoadError> {
        self.finish.send_replace(true);
        for task in self.tasks {
            task.await.map_err(|_| LoadError::Defect)??;
        }
        let mut state = self.shared.state();
        let history = std::mem::take(&mut state.recorder).finish();
        match check(&Register, &history, Steps::PER_KEY) {
            Verdict::Linearizable { .. } => Ok(state.tally),
            verdict => Err(LoadError::Wrong(verdict.to_string())),
        }
    }
}

impl SharedHistory {
    fn state(&self) -> MutexGuard<'_, HistoryState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time since the workload started. Call this while holding the `state` lock, so that timestamps follow
    /// the order in which events are recorded.
    fn now(&self) -> RunTime {
        let passed = SystemClock.monotonic().since(self.start);
        RunTime(u64::try_from(passed.as_micros()).unwrap_or(u64::MAX))
    }
}

/// A test client that reads and writes values, and records its operations in the shared history.
struct RegisterClient {
    id: ClientId,
    client: Client<LinkDialer>,
    rng: SeededRng,
    shared: Arc<SharedHistory>,
}

impl RegisterClient {
    async fn run_until(mut self, finishing: watch::Receiver<bool>) -> Result<(), LoadError> {
        loop {
            let is_last = *finishing.borrow();
            let object = self.rng.below(OBJECTS);
            if is_last {
                return self.read(object, PATIENCE).await;
            }
            if self.rng.in_a_thousand(600) {
                self.write(object).await?;
            } else {
                self.read(object, REQUEST_TIMEOUT).await?;
            }
            pass(Duration::from_millis(self.rng.between(1, PAUSE_MS_MAX))).await;
        }
    }

    async fn write(&mut self, object: u64) -> Result<(), LoadError> {
        let (operation, value) = {
            let mut state = self.shared.state();
            state.next += 1;
            let value = state.next;
            (self.invoke(&mut state, object, RegisterAction::Write(Value(value)))?, value)
        };
        let put = PutJurisdiction { name: name(object), codes: codes(value) };
        let asked = self.client.execute(Command::PutJurisdiction(put), REQUEST_TIMEOUT).await;
        let mut state = self.shared.state();
        let now = self.shared.now();
        match asked {
            Ok(_) => {
                state.tally.written += 1;
                state.recorder.answered(operation, now, RegisterAnswer::Written)?;
            }
            Err(AskError::NotDone { .. }) => state.recorder.answered(operation, now, RegisterAnswer::Refused)?,
            Err(AskError::Unknown { .. }) => {
                state.tally.unknown += 1;
                state.recorder.lost(operation, now)?;
            }
            Err(error) => return Err(LoadError::Told(error.to_string())),
        }
        Ok(())
    }

    async fn read(&mut self, object: u64, timeout: Duration) -> Result<(), LoadError> {
        let operation = {
            let mut state = self.shared.state();
            self.invoke(&mut state, object, RegisterAction::Read)?
        };
        let asked = self.client.read(timeout, |mut members| async move {
            let reply = members.get_jurisdiction(GetJurisdictionRequest { name: name(object) }).await?.into_inner();
            Ok(match reply.result {
                Some(get_jurisdiction_reply::Result::Jurisdiction(found)) => Ok(Some(found.codes)),
                Some(get_jurisdiction_reply::Result::Failure(failure))
                    if failure.class() == Class::Rejected && failure.code == "missing" =>
                {
                    Ok(None)
                }
                Some(get_jurisdiction_reply::Result::Failure(failure)) => Err(failure),
                None => Err(strongroom_proto::common::v1::Failure::default()),
            })
        });
        let asked = asked.await;
        let mut state = self.shared.state();
        let now = self.shared.now();
        match asked {
            Ok(found) => {
                let held = found.map(|codes| value(&codes).ok_or_else(|| LoadError::Told(format!("{codes:?}"))));
                state.tally.read += 1;
                state.recorder.answered(operation, now, RegisterAnswer::Holds(held.transpose()?.map(Value)))?;
            }
            Err(AskError::NotDone { .. }) if timeout < PATIENCE => state.recorder.lost(operation, now)?,
            Err(error) => return Err(LoadError::Told(error.to_string())),
        }
        Ok(())
    }

    fn invoke(&self, state: &mut HistoryState, object: u64, action: RegisterAction) -> Result<OperationId, LoadError> {
        let key = ObjectKey::new(&name(object));
        Ok(state.recorder.invoke(self.id, self.shared.now(), Keyed { key, action })?)
    }
}

fn name(object: u64) -> String {
    format!("object-{object}")
}

/// Encodes a value as two digits in base `BASE`, each written as a country code. The low digit's code starts with A to
/// M, and the high digit's with N to Z.
fn codes(value: u64) -> Vec<String> {
    let code = |place: u64, digit: u64| {
        let letter = |number: u64| char::from(b'A' + u8::try_from(number % 26).unwrap_or_default());
        [letter(place * 13 + digit / 26), letter(digit % 26)].iter().collect()
    };
    vec![code(0, value % BASE), code(1, value / BASE % BASE)]
}

/// Decodes a value from its country codes.
fn value(codes: &[String]) -> Option<u64> {
    codes.iter().try_fold(0, |value, code| {
        let [first, second] = code.as_bytes() else { return None };
        let (first, second) = (u64::from(first.checked_sub(b'A')?), u64::from(second.checked_sub(b'A')?));
        Some(value + (first % 13 * 26 + second) * if first < 13 { 1 } else { BASE })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_values_round_trip_through_country_codes() {
        for number in [0, 1, 25, 26, 337, 338, 339, 70_000, BASE * BASE - 1] {
            assert_eq!(value(&codes(number)), Some(number));
        }
    }
}
