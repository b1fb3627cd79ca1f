//! What a member does about a state that is damaged.
//!
//! ```text
//!   a row is read that is not as it was written ──┐
//!   the engine finds its file damaged ────────────┼─► quarantine: the others have the state, and this member says no more
//!   rows are counted, and are not those kept ─────┘
//! ```
//!
//! Owns the rule that a damaged state is never gone on with, nor sent, nor opened again and again; and the count of its
//! rows, a few at a time, which finds what nobody reads. What only hinders (a right, a full disk, a medium that refuses at
//! the moment) is no damage, and ends the member as ever.
//!
//! **A copy** that was damaged says nothing certain of the state: it may have rotted by itself. All rows are counted anew
//! then, without a pause. If that finds nothing, the next copy decides: the engine holds what it has read in memory, and
//! the count may never have seen the file.
//!
//! **A sole voter** is not quarantined for rows that it can still live with: nobody has better ones. It says so in its log
//! once, counts no more, sends its state to nobody, gives nobody a vote, and takes no request that needs such a row: once in
//! the log, that would end each start.

use std::sync::Arc;

use super::event::Outbox;
use super::hindrance::is_hindrance;
use super::job::{CountJob, Job};
use super::{Core, Member, MemberError};
use crate::state::Unreadable;
use crate::store::{Counted, StoreError};

/// How much longer than between two steps of a count it takes until the next one begins: a minute where a step is due each
/// second, so that small states are not read over and over.
const REST: u32 = 60;

/// How much shorter than usual the pauses of a member's first count are: what rotted while nobody ran is found within
/// minutes in a state of millions of rows, and until then hides whoever needs it.
const HASTE: u32 = 20;

/// How far the rows of a member have been counted since it was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counting {
    /// Not all of them yet.
    First,
    /// All, and now once more.
    Again,
    /// All, a moment ago.
    Resting,
}

/// What is thought of the rows of the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Trust {
    /// They are as they were written, as far as is known.
    #[default]
    Sound,
    /// A copy of them was not. Whether they are counted anew already.
    Doubted { is_counted: bool },
    /// A copy of them was not, and counting them found nothing.
    Vouched,
    /// They are not, and nobody has better ones.
    Lost,
}

/// Whether an error tells that the state's file is damaged.
pub(super) fn is_damage(error: &MemberError) -> bool {
    match error {
        MemberError::Rotten => true,
        MemberError::Store(StoreError::NoSpace) => false,
        MemberError::Store(_) | MemberError::Unreadable(Unreadable::Base(_)) => !is_hindrance(error),
        // A row that is as it was written and can't be read is another version's.
        _ => false,
    }
}

impl Member {
    /// Has some more rows counted, when it is time.
    pub(super) fn watch_rows(&mut self, out: &mut dyn Outbox) {
        self.count_ticks = self.count_ticks.saturating_add(1);
        let pause = match self.counting {
            Counting::First => self.config.count_ticks / HASTE,
            Counting::Again => self.config.count_ticks,
            Counting::Resting => self.config.count_ticks.saturating_mul(REST),
        };
        let is_due = match self.core.trust {
            Trust::Sound | Trust::Vouched => self.count_ticks >= pause,
            Trust::Doubted { .. } => true,
            // Whoever votes by now may have better ones.
            Trust::Lost => self.count_ticks >= self.config.count_ticks && !self.core.is_sole_voter(),
        };
        if self.core.is_counting || !is_due {
            return;
        }
        if self.counting == Counting::Resting {
            self.counting = Counting::Again;
        }
        (self.core.is_counting, self.count_ticks) = (true, 0);
        let core = &mut self.core;
        let is_anew = core.trust == Trust::Doubted { is_counted: false };
        if is_anew {
            core.trust = Trust::Doubted { is_counted: true };
        }
        let (store, lock) = (Arc::clone(&core.store), core.lock.clone());
        out.work(Job::Count(CountJob { store, generation: core.generation, is_anew, lock }));
    }

    pub(super) fn counted(
        &mut self,
        generation: u64,
        result: Result<Option<Counted>, Unreadable>,
    ) -> Result<(), MemberError> {
        self.core.is_counting = false;
        if generation != self.core.generation {
            return Ok(());
        }
        match result.map_err(MemberError::from) {
            Ok(None) => Ok(()),
            Ok(Some(counted)) if counted.is_right() => {
                self.counting = Counting::Resting;
                self.core.trust = match self.core.trust {
                    // A count that began before the doubt does not end it.
                    doubted @ Trust::Doubted { is_counted: false } => doubted,
                    Trust::Doubted { is_counted: true } | Trust::Vouched => Trust::Vouched,
                    Trust::Sound | Trust::Lost => Trust::Sound,
                };
                Ok(())
            }
            Ok(Some(_)) => self.core.give_rows_up(MemberError::Rotten),
            Err(error) if is_damage(&error) => self.core.give_rows_up(error),
            Err(error) => Err(error),
        }
    }
}

impl Core {
    /// The rows are not those that were written.
    fn give_rows_up(&mut self, error: MemberError) -> Result<(), MemberError> {
        if !self.is_sole_voter() {
            return Err(self.quarantine(error));
        }
        if self.trust != Trust::Lost {
            tracing::error!(
                %error,
                until_restart = true,
                "rows of this member's state are corrupt, and no other member has them: recover the \
                 cluster from a backup"
            );
            self.trust = Trust::Lost;
        }
        Ok(())
    }

    /// A copy of the rows was what was written, or was not.
    pub(super) fn judge_copy(&mut self, is_sound: bool) -> Result<(), MemberError> {
        self.trust = match self.trust {
            Trust::Vouched if !is_sound => return self.give_rows_up(MemberError::Rotten),
            Trust::Vouched => Trust::Sound,
            Trust::Sound if !is_sound => Trust::Doubted { is_counted: false },
            trust => trust,
        };
        Ok(())
    }

    /// What ends the member, which is quarantined if it is damage.
    pub(super) fn judge(&self, error: MemberError) -> MemberError {
        if is_damage(&error) && !self.is_sole_voter() { self.quarantine(error) } else { error }
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        self.machine.configuration().has_no_voter_but(self.identity.member)
    }
}
