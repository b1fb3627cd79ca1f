//! A name that permanently belongs to its first claimant.
//!
//! Models every create-if-absent operation: ids, lease epochs and named snapshots. Detects two claims that both
//! succeed, and a change of owner.

use std::fmt;

use super::{Keyed, ObjectKey, Spec, or_nothing};

/// The specification of names that initially have no owner.
#[derive(Clone, Copy, Debug, Default)]
pub struct Claim;

/// Identifies a claimant. Two claims for the same claimant can't be distinguished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claimant(pub u64);

impl fmt::Display for Claimant {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

/// An operation on a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimAction {
    /// Reads the owner.
    ReadOwner,
    /// Assigns the name to this claimant if it has no owner.
    Claim(Claimant),
}

/// The response to an operation on a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimAnswer {
    /// A read returned the owner, if any.
    Owner(Option<Claimant>),
    /// A claim succeeded: the name had no owner and belongs to the claimant.
    Won,
    /// A claim failed: the name already has this owner, which may be the claimant itself.
    Taken(Claimant),
}

impl Spec for Claim {
    type Key = ObjectKey;
    type State = Option<Claimant>;
    type Input = Keyed<ClaimAction>;
    type Output = ClaimAnswer;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, _answers: &[&Self::Output]) -> Self::State {
        None
    }

    fn step(&self, state: &Self::State, input: &Self::Input, output: &Self::Output) -> Option<Self::State> {
        match (input.action, output) {
            (ClaimAction::ReadOwner, ClaimAnswer::Owner(seen)) if seen == state => Some(*state),
            (ClaimAction::Claim(claimant), ClaimAnswer::Won) if state.is_none() => Some(Some(claimant)),
            (ClaimAction::Claim(_), ClaimAnswer::Taken(owner)) if *state == Some(*owner) => Some(*state),
            _ => None,
        }
    }

    fn step_unseen(&self, state: &Self::State, input: &Self::Input) -> Vec<Self::State> {
        match input.action {
            ClaimAction::ReadOwner => vec![*state],
            ClaimAction::Claim(claimant) => vec![state.or(Some(claimant))],
        }
    }

    fn is_read(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        input.action == ClaimAction::ReadOwner || matches!(output, Some(ClaimAnswer::Taken(_)))
    }

    fn describe(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        let asked = match input.action {
            ClaimAction::ReadOwner => "read owner".to_owned(),
            ClaimAction::Claim(claimant) => format!("claim for {claimant}"),
        };
        match output {
            None => asked,
            Some(ClaimAnswer::Owner(owner)) => format!("{asked}: {}", or_nothing(owner.as_ref())),
            Some(ClaimAnswer::Won) => format!("{asked}: won"),
            Some(ClaimAnswer::Taken(owner)) => format!("{asked}: taken by {owner}"),
        }
    }
}
