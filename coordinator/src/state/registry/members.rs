//! The registry of coordinator members: their identities, their addresses, and how often each has started.
//!
//! The states of a member. Only the Raft configuration determines whether it is a learner or a voter:
//!
//! ```text
//!   PutMember ─► registered ─► learner ◄─► voter
//!                     │           │           │
//!                     └───────────┴───────────┴─► removed: its row stays permanently, as a tombstone
//! ```
//!
//! These rules keep a process from posing as a member:
//!
//! - Ids are never reused. A member that joins with a token must present an id that the cluster does not know.
//! - Each start must report a higher boot count than the last. This rejects a rolled-back or copied data directory.
//! - A member's certificates must all have the same subject as its first, and that subject must name its region.
//! - The log entry that removes a member also revokes its certificates, by adding it to the deny-list. If the deny-list
//!   is full, the tombstone alone blocks the member.

use serde::{Deserialize, Serialize};

use crate::id::MemberId;
use crate::state::base::configuration::Configuration;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::{Address, Name, Subject};
use crate::state::identity::denials::deny_removed_member;
use crate::state::identity::subject as spiffe;

/// Maximum number of members that are not removed. Clusters are small, and the leader replicates the log to each
/// member.
pub const MEMBERS_MAX: u64 = 64;

/// Number of rows read per page when all members are scanned.
const MEMBERS_PER_PAGE: usize = 256;

tables! {
    /// Members, including removed ones.
    Members = MEMBERS: MemberId => MemberRow;
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// The member's name, region and addresses; `None` if it was never registered.
    pub details: Option<MemberDetails>,
    /// The boot number that the member reported last, which increases with each start.
    pub boot: u64,
    /// The member's role in the cluster.
    pub state: MemberState,
    /// The subject of the member's certificates; `None` before its first certificate is issued.
    pub subject: Option<Subject>,
}

/// A member's name, region and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDetails {
    /// Its name.
    pub name: Name,
    /// The member's region.
    pub region: Name,
    /// The address at which other members reach this member.
    pub peer_address: Address,
    /// The address at which clients reach it.
    pub api_address: Address,
}

/// A member's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The member is registered, but not yet in the Raft configuration.
    Registered,
    /// The member receives the log.
    Learner,
    /// The member receives the log and votes.
    Voter,
    /// The member was removed permanently.
    Removed,
}

/// Registers a member, or changes its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutMember {
    /// The member.
    pub member: MemberId,
    /// The member's name, region and addresses.
    pub details: MemberDetails,
}

/// Retires a registered member that is not in the Raft configuration. Its id is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireMember {
    /// The member.
    pub member: MemberId,
}

/// Records that a member has booted. The member sends this before it participates in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberBooted {
    /// The member.
    pub member: MemberId,
    /// The number of times that the member has started, as counted in its data directory.
    pub boot: u64,
}

impl MemberRow {
    /// Whether a certificate subject belongs to this member. The subject must name the member's region, and equal the
    /// subject of the member's first certificate.
    pub(in crate::state) fn is_named(&self, subject: &Subject) -> bool {
        let is_here = |it: &MemberDetails| spiffe::region(subject) == Some(it.region.as_str());
        self.details.as_ref().is_none_or(is_here) && self.subject.as_ref().is_none_or(|known| known == subject)
    }

    /// Whether the member may be registered in this region. Once recorded, a member's region never changes, because the
    /// region is part of its certificate subject.
    fn allows_region(&self, region: &Name) -> bool {
        let is_named_so = |subject| spiffe::region(subject) == Some(region.as_str());
        self.details.as_ref().is_none_or(|it| it.region == *region) && self.subject.as_ref().is_none_or(is_named_so)
    }
}

/// Whether the state proves that a certificate subject is not a member's: the member with that id was removed, or has a
/// different subject.
///
/// An unknown member id proves nothing, because this copy of the state may not have the member's registration yet.
pub fn is_shut_out(rows: &Rows, subject: &Subject) -> Result<bool, Unreadable> {
    let Some(member) = spiffe::member(subject) else { return Ok(true) };
    let row = rows.get::<Members>(&member)?;
    Ok(row.is_some_and(|row| row.state == MemberState::Removed || !row.is_named(subject)))
}

/// Records a member's certificate subject when the member gets its first certificate. Does nothing if the subject is
/// not a member's.
pub(crate) fn name(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    let Some(member) = spiffe::member(subject) else { return Ok(()) };
    let row = cx.need::<Members>(&member, ResourceKind::Member)?;
    if row.subject.is_some() {
        return Ok(());
    }
    cx.put::<Members>(&member, &MemberRow { subject: Some(subject.clone()), ..row })
}

impl PutMember {
    /// Registers the member, or changes its addresses.
    pub(in crate::state) fn register(&self, cx: &mut Context<'_>) -> Result<(), Fault> {
        let old = cx.change.get::<Members>(&self.member)?;
        if let Some(MemberRow { state: MemberState::Removed, .. }) = old {
            return Err(Refusal::Retired(ResourceKind::Member).into());
        }
        require(old.as_ref().is_none_or(|row| row.allows_region(&self.details.region)), Refusal::RegionFixed)?;
        if old.is_none() {
            require(cx.count(Counter::Members)? < MEMBERS_MAX, Refusal::TooMany(ResourceKind::Member))?;
            cx.count_up(Counter::Members)?;
        }
        cx.refer_to_region(&self.details.region)?;
        if let Some(details) = old.as_ref().and_then(|old| old.details.as_ref()) {
            cx.release_region(&details.region)?;
        }
        let state = state_in(cx.configuration, self.member);
        let old = old.unwrap_or(MemberRow { details: None, boot: 0, state, subject: None });
        cx.put::<Members>(&self.member, &MemberRow { details: Some(self.details.clone()), ..old })
    }
}

/// Registers a member that joins with a token. Its id must be in neither the registry nor the Raft configuration, so
/// that it can't replace a live member.
pub(crate) fn join(cx: &mut Context<'_>, member: MemberId, details: &MemberDetails) -> Result<(), Fault> {
    let is_known = cx.configuration.has(member) || cx.change.get::<Members>(&member)?.is_some();
    require(!is_known, Refusal::Exists(ResourceKind::Member))?;
    for other in cx.configuration.members() {
        let row = cx.change.get::<Members>(&other)?;
        let is_named_so = row.and_then(|row| row.details).is_some_and(|other| other.name == details.name);
        require(!is_named_so, Refusal::Exists(ResourceKind::Member))?;
    }
    PutMember { member, details: details.clone() }.register(cx)
}

impl Effect for PutMember {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.put", &self.member))
    }

    fn retry(&self) -> Retry {
        // A retry writes the same row, and the accompanying membership change is applied only once.
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        self.register(cx)?;
        Ok(Answer::Applied)
    }
}

impl Effect for RetireMember {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.retire", &self.member))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Members>(&self.member, ResourceKind::Member)?;
        require(row.state != MemberState::Removed, Refusal::Retired(ResourceKind::Member))?;
        require(!cx.configuration.has(self.member), Refusal::Referenced(ResourceKind::Member))?;
        remove(cx, self.member, row)
    }
}

impl Effect for MemberBooted {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.boot", &self.member))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Members>(&self.member, ResourceKind::Member)?;
        require(row.state != MemberState::Removed, Refusal::Retired(ResourceKind::Member))?;
        require(self.boot > row.boot, Refusal::StaleBoot(row.boot))?;
        cx.put::<Members>(&self.member, &MemberRow { boot: self.boot, ..row })?;
        Ok(Answer::Applied)
    }
}

/// Updates the member registry for a new Raft configuration. Members that have left the configuration are removed
/// permanently.
pub(crate) fn sync_with_configuration(cx: &mut Context<'_>, new: &Configuration) -> Result<(), Fault> {
    let mut members = cx.configuration.members();
    members.extend(new.members());
    for member in members {
        let known = cx.change.get::<Members>(&member)?;
        if known.is_none() {
            cx.count_up(Counter::Members)?;
        }
        let row = known.unwrap_or(MemberRow { details: None, boot: 0, state: MemberState::Registered, subject: None });
        if row.state == MemberState::Removed {
            continue;
        }
        if new.has(member) {
            cx.put::<Members>(&member, &MemberRow { state: state_in(new, member), ..row })?;
        } else {
            remove(cx, member, row)?;
        }
    }
    Ok(())
}

/// Retires all registered members that are not in the Raft configuration, so that a request made earlier can't still
/// add them to the cluster. Their ids are never reused.
pub(crate) fn retire_unjoined(cx: &mut Context<'_>) -> Result<(), Fault> {
    let mut after = None;
    loop {
        let page = cx.change.list_before::<Members>(&[], after.as_ref(), MEMBERS_PER_PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        after = Some(*last);
        for (member, row) in page {
            if row.state == MemberState::Registered && !cx.configuration.has(member) {
                remove(cx, member, row)?;
            }
        }
    }
}

fn state_in(configuration: &Configuration, member: MemberId) -> MemberState {
    if configuration.has_voter(member) {
        MemberState::Voter
    } else if configuration.has(member) {
        MemberState::Learner
    } else {
        MemberState::Registered
    }
}

fn remove(cx: &mut Context<'_>, member: MemberId, row: MemberRow) -> ApplyResult {
    if let Some(details) = &row.details {
        cx.release_region(&details.region)?;
    }
    cx.count_down(Counter::Members)?;
    if let Some(subject) = &row.subject {
        deny_removed_member(cx, subject)?;
    }
    cx.put::<Members>(&member, &MemberRow { state: MemberState::Removed, ..row })?;
    Ok(Answer::Applied)
}
