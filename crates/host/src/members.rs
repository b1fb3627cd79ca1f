//! The client with which agents and depots send requests to the coordinator.
//!
//! The client finds the leader, and retries a request until there is a final response or the timeout expires. The
//! coordinator may therefore receive a request more than once. Every request must either be idempotent, or belong to a
//! *client session*: a series of one client's requests, within which the coordinator detects duplicates.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_core::error::Code;
use strongroom_platform::clock::pause;
use strongroom_proto::common::v1::{Class, Failure};
use tonic::Status;
use tonic::transport::Channel;

use crate::dial::dial;
use crate::{Transport, chain_of};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::AttemptResult as Said;

/// The timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);
/// The delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A failed coordinator request.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Unanswered {
    /// The coordinator rejected the request, and a retry would not help.
    #[error("the coordinator rejected the request: {} ({})", .0.message, .0.code)]
    Refused(Failure),
    /// The coordinator neither confirmed nor definitely rejected the request in time. The request may have taken
    /// effect.
    #[error("the coordinator does not answer: {last}")]
    Silent {
        /// The last error.
        last: String,
    },
    /// The coordinator in this process failed. The request may have taken effect.
    #[error("{why}")]
    Embedded {
        /// The stable code of the failure.
        code: Code,
        /// The failure and its causes.
        why: String,
    },
}

impl Unanswered {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::Refused(_) => Code::GroupRefused,
            Self::Silent { .. } => Code::NoLeader,
            Self::Embedded { code, .. } => *code,
        }
    }
}

/// A coordinator that runs inside this process. It is opened on demand, and closed when no caller is using it.
#[async_trait]
pub trait EmbeddedCoordinator: Send + Sync {
    /// Opens the coordinator if necessary, and returns a channel to it and a guard. The coordinator stays open until
    /// the guard is dropped.
    async fn connect(&self) -> Result<(Channel, Box<dyn Any + Send>), Unanswered>;
}

/// A client that sends requests to the coordinator's members.
pub struct Members(Route);

enum Route {
    Network(Remote),
    Embedded(Arc<dyn EmbeddedCoordinator>),
}

/// Members that are reached over the network.
struct Remote {
    transport: Arc<Transport>,
    addresses: Vec<String>,
    /// The address to try first, and its connection if one is open.
    current: Mutex<(String, Option<Channel>)>,
}

/// The result of one attempt at a request. The outer error is a transport failure; the inner error is a failure that
/// the member returned.
pub type AttemptResult<T> = Result<Result<T, Failure>, Status>;

impl Members {
    /// Creates a client for the coordinator members at these addresses.
    pub fn new(transport: Arc<Transport>, addresses: Vec<String>) -> Self {
        let first = addresses.first().cloned().unwrap_or_default();
        Self(Route::Network(Remote { transport, addresses, current: Mutex::new((first, None)) }))
    }

    /// Creates a client for a single-member coordinator that runs inside this process.
    pub fn embedded(coordinator: Arc<dyn EmbeddedCoordinator>) -> Self {
        Self(Route::Embedded(coordinator))
    }

    /// Sends a request to the leader, and retries until the request succeeds, is definitely rejected, or exceeds
    /// `time_limit`. If the coordinator runs inside this process, there is one attempt and no timeout.
    pub async fn ask<T, F>(
        &self,
        time_limit: Duration,
        ask: impl Fn(Channel) -> F + Send + Sync,
    ) -> Result<T, Unanswered>
    where
        F: Future<Output = AttemptResult<T>> + Send,
        T: Send,
    {
        let coordinator = match &self.0 {
            Route::Network(remote) => return remote.ask(time_limit, ask).await,
            Route::Embedded(coordinator) => coordinator,
        };
        let (channel, _open) = coordinator.connect().await?;
        let failed = |why: &str| Unanswered::Embedded {
            code: Code::VolumeFailed,
            why: format!("the room's coordinator failed: {why}"),
        };
        match ask(channel).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(failure)) if failure.class() == Class::Rejected => Err(Unanswered::Refused(failure)),
            Ok(Err(failure)) => Err(failed(&failure.message)),
            Err(status) => Err(failed(status.message())),
        }
    }
}

impl Remote {
    fn current(&self) -> MutexGuard<'_, (String, Option<Channel>)> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn ask<T, F>(&self, time_limit: Duration, ask: impl Fn(Channel) -> F + Send + Sync) -> Result<T, Unanswered>
    where
        F: Future<Output = AttemptResult<T>> + Send,
        T: Send,
    {
        let last = Mutex::new("no member was reached".to_owned());
        let set_last_error = |text: String| *last.lock().unwrap_or_else(PoisonError::into_inner) = text;
        let asking = async {
            loop {
                let (address, open) = self.current().clone();
                let leader = match self.channel(&address, open).await {
                    Ok(channel) => match tokio::time::timeout(ATTEMPT_TIMEOUT, ask(channel)).await {
                        Ok(Ok(Ok(answer))) => return Ok(answer),
                        Ok(Ok(Err(failure))) if failure.class() == Class::Rejected => {
                            return Err(Unanswered::Refused(failure));
                        }
                        Ok(Ok(Err(failure))) => {
                            set_last_error(failure.message);
                            Some(failure.leader).filter(|leader| !leader.is_empty())
                        }
                        Ok(Err(status)) => {
                            set_last_error(status.message().to_owned());
                            None
                        }
                        Err(_) => None,
                    },
                    Err(why) => {
                        set_last_error(why);
                        None
                    }
                };
                self.switch_from(&address, leader);
                pause(RETRY_DELAY).await;
            }
        };
        let answered = tokio::time::timeout(time_limit, asking).await;
        answered.unwrap_or_else(|_| {
            Err(Unanswered::Silent { last: last.lock().unwrap_or_else(PoisonError::into_inner).clone() })
        })
    }

    async fn channel(&self, address: &str, open: Option<Channel>) -> Result<Channel, String> {
        if let Some(channel) = open {
            return Ok(channel);
        }
        let tls = self.transport.to_members().map_err(|error| chain_of(&error))?;
        let channel = dial(address, tls).await.map_err(|error| chain_of(&error))?;
        let mut current = self.current();
        if current.0 == address {
            current.1 = Some(channel.clone());
        }
        Ok(channel)
    }

    fn switch_from(&self, failed: &str, leader: Option<String>) {
        let addresses = self.transport.members.with(&self.addresses);
        let mut current = self.current();
        if let Some(address) = next_address(&addresses, &current.0, failed, leader) {
            *current = (address, None);
        }
    }
}

/// The address to try after an attempt has failed: the named leader, or else the next member. `None` if another request
/// has moved on already. Otherwise concurrent failures at one member would skip the members that are running.
fn next_address(addresses: &[String], current: &str, failed: &str, leader: Option<String>) -> Option<String> {
    let next = || {
        let at = addresses.iter().position(|address| address == failed).map_or(0, |at| at + 1);
        addresses.get(at).or_else(|| addresses.first()).cloned().unwrap_or_default()
    };
    (current == failed).then(|| leader.unwrap_or_else(next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_failures_at_one_member_advance_only_once() {
        let addresses = ["lost", "running", "other"].map(String::from);
        let next = |current, failed| next_address(&addresses, current, failed, None);
        assert_eq!(next("lost", "lost").as_deref(), Some("running"));
        assert_eq!(next("running", "lost"), None);
        assert_eq!(next("other", "other").as_deref(), Some("lost"));
        assert_eq!(next_address(&addresses, "lost", "lost", Some("leader".to_owned())).as_deref(), Some("leader"));
    }
}
