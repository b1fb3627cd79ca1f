//! The registry of coordinator members: their identities, addresses and boot counts.
//!
//! ```text
//!   PutMember ─► registered ─► learner ◄─► voter
//!                     │           │           │      by configuration changes
//!                     └───────────┴───────────┴─► removed: a permanent tombstone
//! ```
//!
//! Ids are never reused, and a member that joins with a token must bring an unknown id. Each boot must present a higher
//! count than the last, which rejects a data directory that was rolled back or copied. Only the configuration
//! determines whether a member votes. A certificate name belongs to a member only if it matches the member's region and
//! the name in its first certificate. The entry that removes a member also denies it; if the deny-list is full, the
//! tombstone alone blocks it.

use serde::{Deserialize, Serialize};

use crate::id::MemberId;
use crate::state::base::configuration::Configuration;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, Effected, Fault, Refusal, Thing, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::{Address, Name, Subject};
use crate::state::identity::denials::shut_out;
use crate::state::identity::subject as spiffe;

/// Most members that are not removed: groups are small, and each one costs the leader a copy of the log.
pub const MEMBERS_MAX: u64 = 64;

/// Rows of members that are read at once, where all of them are.
const STRANGERS_AT_ONCE: usize = 256;

tables! {
    /// Members, the removed ones too.
    Members = MEMBERS: MemberId => MemberRow;
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// What is known of it; nothing if it was removed before it was registered.
    pub details: Option<MemberDetails>,
    /// The number of its newest boot.
    pub boot: u64,
    /// What it does.
    pub state: MemberState,
    /// The name in its certificates; nothing before the first.
    pub subject: Option<Subject>,
}

/// Where a member is and listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDetails {
    /// Its name.
    pub name: Name,
    /// The region that it lies in.
    pub region: Name,
    /// Where its peers reach it.
    pub peer_address: Address,
    /// Where clients reach it.
    pub api_address: Address,
}

/// What a member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// It is known, and not part of the group yet.
    Registered,
    /// It receives the log.
    Learner,
    /// It receives the log and votes.
    Voter,
    /// It was part of the group and never will be again.
    Removed,
}

/// Registers a member, or changes where it listens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutMember {
    /// The member.
    pub member: MemberId,
    /// Where it is and listens.
    pub details: MemberDetails,
}

/// Takes out a registered member that is not part of the group. Its id is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireMember {
    /// The member.
    pub member: MemberId,
}

/// A member says that it booted, before it takes part in anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberBooted {
    /// The member.
    pub member: MemberId,
    /// The boot's number, counted in the data folder.
    pub boot: u64,
}

impl MemberRow {
    /// Whether a name is this member's: one of its region, and that of its first certificate.
    pub(in crate::state) fn is_named(&self, subject: &Subject) -> bool {
        let is_here = |it: &MemberDetails| spiffe::region(subject) == Some(it.region.as_str());
        self.details.as_ref().is_none_or(is_here) && self.subject.as_ref().is_none_or(|known| known == subject)
    }

    /// A member that is known somewhere never moves: its name bears its region.
    fn may_lie_in(&self, region: &Name) -> bool {
        let is_named_so = |subject| spiffe::region(subject) == Some(region.as_str());
        self.details.as_ref().is_none_or(|it| it.region == *region) && self.subject.as_ref().is_none_or(is_named_so)
    }
}

/// Whether these rows know that a name is no member's: it was removed, or bears another name. A name without a row may be
/// that of a member whose registration these rows lack.
pub fn is_shut_out(rows: &Rows, subject: &Subject) -> Result<bool, Unreadable> {
    let Some(member) = spiffe::member(subject) else { return Ok(true) };
    let row = rows.get::<Members>(&member)?;
    Ok(row.is_some_and(|row| row.state == MemberState::Removed || !row.is_named(subject)))
}

/// Remembers the name of a member that gets its first certificate; of anybody else, nothing.
pub(crate) fn name(cx: &mut Context<'_>, subject: &Subject) -> Result<(), Fault> {
    let Some(member) = spiffe::member(subject) else { return Ok(()) };
    let row = cx.need::<Members>(&member, Thing::Member)?;
    if row.subject.is_some() {
        return Ok(());
    }
    cx.put::<Members>(&member, &MemberRow { subject: Some(subject.clone()), ..row })
}

impl PutMember {
    /// Registers the member, or changes where it listens.
    pub(in crate::state) fn register(&self, cx: &mut Context<'_>) -> Result<(), Fault> {
        let old = cx.change.get::<Members>(&self.member)?;
        if let Some(MemberRow { state: MemberState::Removed, .. }) = old {
            return Err(Refusal::Retired(Thing::Member).into());
        }
        require(old.as_ref().is_none_or(|row| row.may_lie_in(&self.details.region)), Refusal::RegionFixed)?;
        if old.is_none() {
            require(cx.count(Counter::Members)? < MEMBERS_MAX, Refusal::TooMany(Thing::Member))?;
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

/// Registers a member that joins by a token. Its id must be new, so that nobody is put in the place of a member that
/// lives: neither of one that is registered nor of one that the configuration names.
pub(crate) fn join(cx: &mut Context<'_>, member: MemberId, details: &MemberDetails) -> Result<(), Fault> {
    let is_known = cx.configuration.has(member) || cx.change.get::<Members>(&member)?.is_some();
    require(!is_known, Refusal::Exists(Thing::Member))?;
    for other in cx.configuration.members() {
        let row = cx.change.get::<Members>(&other)?;
        let is_named_so = row.and_then(|row| row.details).is_some_and(|other| other.name == details.name);
        require(!is_named_so, Refusal::Exists(Thing::Member))?;
    }
    PutMember { member, details: details.clone() }.register(cx)
}

impl Effect for PutMember {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.put", &self.member))
    }

    fn retry(&self) -> Retry {
        // It says the same again, and the change of the members that it comes with happens once.
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        self.register(cx)?;
        Ok(Answer::Applied)
    }
}

impl Effect for RetireMember {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.retire", &self.member))
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        let row = cx.need::<Members>(&self.member, Thing::Member)?;
        require(row.state != MemberState::Removed, Refusal::Retired(Thing::Member))?;
        require(!cx.configuration.has(self.member), Refusal::Referenced(Thing::Member))?;
        remove(cx, self.member, row)
    }
}

impl Effect for MemberBooted {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("member.boot", &self.member))
    }

    fn retry(&self) -> Retry {
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        let row = cx.need::<Members>(&self.member, Thing::Member)?;
        require(row.state != MemberState::Removed, Refusal::Retired(Thing::Member))?;
        require(self.boot > row.boot, Refusal::StaleBoot(row.boot))?;
        cx.put::<Members>(&self.member, &MemberRow { boot: self.boot, ..row })?;
        Ok(Answer::Applied)
    }
}

/// Brings the registry in line with a new configuration. Who is no longer part of the group is removed for good.
pub(crate) fn follow(cx: &mut Context<'_>, new: &Configuration) -> Result<(), Fault> {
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

/// Takes out all members that are registered and no part of the group, so that none of them becomes one by an order that
/// was given before. Their ids are never used again.
pub(crate) fn retire_strangers(cx: &mut Context<'_>) -> Result<(), Fault> {
    let mut after = None;
    loop {
        let page = cx.change.list_before::<Members>(&[], after.as_ref(), STRANGERS_AT_ONCE)?;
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

fn remove(cx: &mut Context<'_>, member: MemberId, row: MemberRow) -> Effected {
    if let Some(details) = &row.details {
        cx.release_region(&details.region)?;
    }
    cx.count_down(Counter::Members)?;
    if let Some(subject) = &row.subject {
        shut_out(cx, subject)?;
    }
    cx.put::<Members>(&member, &MemberRow { state: MemberState::Removed, ..row })?;
    Ok(Answer::Applied)
}
