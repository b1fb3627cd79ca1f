//! Decides whether a caller may run a command or read the state.
//!
//! The rules are policies in the Cedar authorisation language, stored in files next to this one. This module holds the
//! policies and their hash, and evaluates each request as follows:
//!
//! ```text
//! certificate + cluster state ──► Caller ──┐
//!                                          ├──► Cedar ──► Decision: allowed or denied, and the policies' hash
//! command or read ──────────────► action ──┘
//! ```
//!
//! A request is allowed only if a `permit` policy matches and no `forbid` policy does. A request that can't be
//! expressed in Cedar is denied, for example if the Cedar schema lacks its action. If the policies can't be parsed,
//! everything is denied.
//!
//! The leader decides from its own copy of the state before it proposes a command, and stores the decision in the
//! command's log entry. The operator who sent the command might be removed before the command is applied, so the state
//! machine ([`crate::state`]) checks the operator again, without Cedar.
//!
//! Decisions are cached. A `Caller` consists only of its kind, its roles and three flags, so the cache stays small.

mod caller;
pub mod scope;

use std::collections::{BTreeMap, HashSet};
use std::sync::{LazyLock, Mutex, PoisonError};

use cedar_policy::{
    Authorizer, Context, Decision as CedarDecision, Entities, Entity, EntityUid, PolicySet, Request, Schema,
    ValidationMode, Validator,
};
use strongroom_core::id::PolicyHash;

pub use caller::{Caller, CallerKind, role_name};

use crate::state::{Decision, Verdict};

const SCHEMA: &str = include_str!("policy/strongroom.cedarschema");

/// The Cedar policy files as (name, text), in the order in which they are hashed.
const POLICIES: [(&str, &str); 4] = [
    ("agents.cedar", include_str!("policy/agents.cedar")),
    ("denied.cedar", include_str!("policy/denied.cedar")),
    ("members.cedar", include_str!("policy/members.cedar")),
    ("operators.cedar", include_str!("policy/operators.cedar")),
];

/// An error from loading the policies.
#[derive(Debug, thiserror::Error)]
pub enum PolicyError {
    /// The schema can't be parsed.
    #[error("the schema of the policies can't be read")]
    Schema(#[source] Box<cedar_policy::CedarSchemaError>),
    /// The policies can't be parsed.
    #[error("the policies can't be read")]
    Policies(#[source] Box<cedar_policy::ParseErrors>),
    /// A policy fails validation against the schema.
    #[error("the policies do not match their schema: {findings}")]
    Unfit {
        /// The validation errors.
        findings: String,
    },
    /// The entities do not match the schema.
    #[error("failed to build the policy entities")]
    Entities(#[source] Box<cedar_policy::entities_errors::EntitiesError>),
}

impl From<Box<cedar_policy::CedarSchemaError>> for PolicyError {
    fn from(error: Box<cedar_policy::CedarSchemaError>) -> Self {
        Self::Schema(error)
    }
}

impl From<Box<cedar_policy::ParseErrors>> for PolicyError {
    fn from(error: Box<cedar_policy::ParseErrors>) -> Self {
        Self::Policies(error)
    }
}

impl From<Box<cedar_policy::entities_errors::EntitiesError>> for PolicyError {
    fn from(error: Box<cedar_policy::entities_errors::EntitiesError>) -> Self {
        Self::Entities(error)
    }
}

/// A set of policies that was checked against its schema.
pub struct Policy {
    schema: Schema,
    set: PolicySet,
    hash: PolicyHash,
    answers: Mutex<BTreeMap<(Caller, &'static str), Verdict>>,
}

/// The built-in policies. `None` if they can't be parsed, which a test rules out.
static SHIPPED: LazyLock<Option<Policy>> = LazyLock::new(|| match Policy::parse() {
    Ok(policy) => Some(policy),
    Err(error) => {
        tracing::error!(%error, "the policies can't be used; everything is denied");
        None
    }
});

/// Decides a request with the built-in policies.
pub fn decide(caller: &Caller, action: &'static str) -> Decision {
    SHIPPED
        .as_ref()
        .map_or(Decision { verdict: Verdict::Denied, policy_hash: PolicyHash([0; PolicyHash::LEN]) }, |policy| {
            policy.decide(caller, action)
        })
}

impl Policy {
    /// Loads the built-in policies and validates them against their schema.
    pub fn load() -> Result<Self, PolicyError> {
        let policy = Self::parse()?;
        let checked = Validator::new(policy.schema.clone()).validate(&policy.set, ValidationMode::Strict);
        if !checked.validation_passed() {
            let findings = checked.validation_errors().map(ToString::to_string).collect::<Vec<_>>().join("; ");
            return Err(PolicyError::Unfit { findings });
        }
        Ok(policy)
    }

    /// Loads the Cedar policies without validating them against the schema. The policies are compiled in and a test
    /// validates them, so validation at startup is unnecessary.
    fn parse() -> Result<Self, PolicyError> {
        let (schema, _) = Schema::from_cedarschema_str(SCHEMA).map_err(Box::new)?;
        let text: String = POLICIES.iter().map(|(_, text)| *text).collect();
        Ok(Self { schema, set: text.parse().map_err(Box::new)?, hash: hash(), answers: Mutex::default() })
    }

    /// The hash of schema and policies.
    pub const fn hash(&self) -> PolicyHash {
        self.hash
    }

    /// Decides whether a caller may perform an action.
    pub fn decide(&self, caller: &Caller, action: &'static str) -> Decision {
        let question = (caller.clone(), action);
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let verdict =
            *answers.entry(question).or_insert_with_key(|(caller, action)| self.decide_uncached(caller, action));
        Decision { verdict, policy_hash: self.hash }
    }

    fn decide_uncached(&self, caller: &Caller, action: &str) -> Verdict {
        let allowed = self.evaluate(caller, action).map(|answer| answer == CedarDecision::Allow);
        if allowed == Some(true) { Verdict::Allowed } else { Verdict::Denied }
    }

    /// Evaluates the policies. Returns `None` if the Cedar request can't be built.
    fn evaluate(&self, caller: &Caller, action: &str) -> Option<CedarDecision> {
        let principal = uid(caller.kind.entity()?, "caller")?;
        let resource = uid("Installation", "this")?;
        let circumstances = serde_json::json!({ "founding": caller.is_founding, "denied": caller.is_denied, "in_scope": caller.is_in_scope });
        let action = uid("Action", action)?;
        let context = Context::from_json_value(circumstances, Some((&self.schema, &action))).ok()?;
        let roles: HashSet<EntityUid> =
            caller.kind.roles().iter().filter_map(|role| uid("Role", role_name(*role))).collect();
        let entities = roles.iter().map(|role| Entity::new_no_attrs(role.clone(), HashSet::new()));
        let caller = Entity::new_no_attrs(principal.clone(), roles.clone());
        let entities = Entities::from_entities(entities.chain([caller]), Some(&self.schema)).ok()?;
        let request = Request::new(principal, action, resource, context, Some(&self.schema)).ok()?;
        Some(Authorizer::new().is_authorized(&request, &self.set, &entities).decision())
    }

    /// The schema's actions, without the action groups.
    #[cfg(test)]
    fn actions(&self) -> impl Iterator<Item = &str> {
        let named = self.schema.actions().map(|uid| uid.id().unescaped());
        named.filter(|name| name.contains('.'))
    }
}

fn uid(kind: &str, id: &str) -> Option<EntityUid> {
    Some(EntityUid::from_type_name_and_id(kind.parse().ok()?, cedar_policy::EntityId::new(id)))
}

/// BLAKE3 over the schema and the policies: each file's name and text, both length-prefixed.
fn hash() -> PolicyHash {
    let mut hasher = blake3::Hasher::new();
    for (name, text) in [("strongroom.cedarschema", SCHEMA)].iter().chain(&POLICIES) {
        for part in [name.as_bytes(), text.as_bytes()] {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
    }
    PolicyHash(*hasher.finalize().as_bytes())
}

#[cfg(test)]
mod tests;
