//! Searches for one leaf or node among the full and delta forms that are stored under its hint (id prefix).
//!
//! This module enforces the limits of a search. The search is depth-first: it loads a form, searches for the form's
//! base in the same way, passes the result up, and releases it before it loads the next form.
//!
//! ```text
//!   id ──► places ──► form ── full ─────────────────────────────► part ──► its id? ──► found
//!                       └─── delta ──► places of its base ──► … ──► part ──apply──┘
//! ```

use std::collections::VecDeque;
use std::sync::Arc;

use crate::codec::Reader;
use crate::digest::IdFunctions;
use crate::id::{Hint, LeafId};
use crate::limits::{CHAIN_FORMS_MAX, FRAME_BYTES_TARGET, PART_FORMS_MAX, PART_OPENED_BYTES_MAX};
use crate::record::KeyError;

use super::{Form, PartSource, ReadError};
use crate::tree::delta::{DeltaHead, apply_delta};
use crate::tree::leaf::{Leaf, LeafContext};
use crate::tree::lineage::base_generation;
use crate::tree::node::Node;
use crate::tree::params::PartId;

/// A leaf or an inner node. Either is stored in full or as a delta.
pub(super) trait Part: Sized {
    /// Whether it is a node above the leaves.
    const INNER: bool;
    /// The kind's name in messages.
    const KIND_NAME: &'static str;

    fn of_full(context: &LeafContext, body: &[u8]) -> Result<Self, KeyError>;
    fn of_delta(context: &LeafContext, base: &Self, body: &[u8]) -> Result<Self, KeyError>;
    fn part_id(&self, ids: &IdFunctions) -> PartId;
    /// A cached part with this hint.
    fn cached(recent: &VecDeque<(LeafId, Arc<Leaf>)>, hint: Hint) -> Option<Arc<Self>>;
}

impl Part for Leaf {
    const INNER: bool = false;
    const KIND_NAME: &'static str = "leaf";

    fn of_full(context: &LeafContext, body: &[u8]) -> Result<Self, KeyError> {
        Self::read_full(context, body)
    }

    fn of_delta(context: &LeafContext, base: &Self, body: &[u8]) -> Result<Self, KeyError> {
        apply_delta(context, base, body)
    }

    fn part_id(&self, ids: &IdFunctions) -> PartId {
        self.id(ids).into()
    }

    fn cached(recent: &VecDeque<(LeafId, Arc<Self>)>, hint: Hint) -> Option<Arc<Self>> {
        let found = recent.iter().find(|(id, _)| PartId::from(*id).hint() == hint);
        found.map(|(_, leaf)| Arc::clone(leaf))
    }
}

impl Part for Node {
    const INNER: bool = true;
    const KIND_NAME: &'static str = "node";

    fn of_full(_: &LeafContext, body: &[u8]) -> Result<Self, KeyError> {
        Ok(Self::read_full(body)?)
    }

    fn of_delta(_: &LeafContext, base: &Self, body: &[u8]) -> Result<Self, KeyError> {
        Ok(Self::apply_delta(base, body)?)
    }

    fn part_id(&self, ids: &IdFunctions) -> PartId {
        self.id(ids).into()
    }

    fn cached(_: &VecDeque<(LeafId, Arc<Leaf>)>, _: Hint) -> Option<Arc<Self>> {
        None
    }
}

/// Receives the part that a form yields. Returning true ends the search; otherwise the part is dropped and the next
/// form is tried.
type Visit<'v, E, P> = &'v mut dyn FnMut(&mut SearchState<E>, Arc<P>) -> bool;

/// The search for one part.
pub(super) struct Search<'s, S: PartSource> {
    source: &'s S,
    context: &'s LeafContext,
    recent: &'s VecDeque<(LeafId, Arc<Leaf>)>,
}

/// The resources that a search has used, and why it has found nothing so far.
struct SearchState<E> {
    reason: String,
    failed: Option<E>,
    applied: usize,
    opened_bytes: u64,
}

impl<'s, S: PartSource> Search<'s, S> {
    pub(super) const fn new(
        source: &'s S,
        context: &'s LeafContext,
        recent: &'s VecDeque<(LeafId, Arc<Leaf>)>,
    ) -> Self {
        Self { source, context, recent }
    }

    /// Finds the part with this id. If a form can't be read, the next one is tried, and the error is returned only if
    /// no form yields the part.
    pub(super) fn part<P: Part>(&self, id: PartId) -> Result<Arc<P>, ReadError<S::Error>> {
        let mut state = SearchState { reason: "there is none".to_owned(), failed: None, applied: 0, opened_bytes: 0 };
        let mut found = None;
        let mut check = |state: &mut SearchState<S::Error>, part: Arc<P>| {
            if part.part_id(&self.context.ids) == id {
                found = Some(part);
                return true;
            }
            format!("another {} has the same short name", P::KIND_NAME).clone_into(&mut state.reason);
            false
        };
        self.visit_hint(id.hint(), None, 0, &mut state, &mut check);
        match (found, state.failed) {
            (Some(part), _) => Ok(part),
            (None, Some(error)) => Err(ReadError::Source(error)),
            (None, None) => {
                let id = LeafId(id.0).to_string();
                Err(ReadError::Missing { kind: P::KIND_NAME, id, reason: state.reason })
            }
        }
    }

    /// Visits the parts that the forms under a hint yield. With a `generation`, only full forms and deltas of that
    /// generation are used.
    fn visit_hint<P: Part>(
        &self,
        hint: Hint,
        generation: Option<u32>,
        depth: usize,
        state: &mut SearchState<S::Error>,
        visit: Visit<'_, S::Error, P>,
    ) -> bool {
        match self.source.places(hint, P::INNER) {
            Ok(places) => places.iter().any(|place| self.at(place, generation, depth, state, visit)),
            Err(error) => {
                state.failed.get_or_insert(error);
                false
            }
        }
    }

    /// Visits the part that the form at a location yields.
    fn at<P: Part>(
        &self,
        place: &S::Place,
        generation: Option<u32>,
        depth: usize,
        state: &mut SearchState<S::Error>,
        visit: Visit<'_, S::Error, P>,
    ) -> bool {
        let Some(form) = self.open::<P>(place, state) else { return false };
        if !form.delta {
            let Some(part) = state.record_attempt(P::of_full(self.context, &form.body)) else { return false };
            drop(form);
            return visit(state, part);
        }
        let Some(head) = state.head_of(&form, depth) else { return false };
        let Some(below) = base_generation(head.generation) else { return false };
        if generation.is_some_and(|wanted| wanted != head.generation) {
            return false;
        }
        // A form of normal size stays in memory while its base is read. A large one is reloaded, since a chain can have
        // many large forms.
        let mut waiting = Some(form).filter(|form| form.body.len() <= FRAME_BYTES_TARGET);
        let mut apply = |state: &mut SearchState<S::Error>, base: Arc<P>| {
            let Some(form) = waiting.take().or_else(|| self.open::<P>(place, state)) else { return false };
            let part = state.record_attempt(P::of_delta(self.context, &base, &form.body));
            drop(base);
            waiting = Some(form).filter(|form| form.body.len() <= FRAME_BYTES_TARGET);
            part.is_some_and(|part| visit(state, part))
        };
        if let Some(base) = P::cached(self.recent, head.base)
            && apply(state, base)
        {
            return true;
        }
        self.visit_hint(head.base, Some(below), depth + 1, state, &mut apply)
    }

    /// Loads the form at a location, unless the search has reached its limits.
    fn open<P: Part>(&self, place: &S::Place, state: &mut SearchState<S::Error>) -> Option<Form> {
        if state.opened_bytes >= PART_OPENED_BYTES_MAX || state.applied >= PART_FORMS_MAX {
            "too many stored forms share its short name".clone_into(&mut state.reason);
            return None;
        }
        match self.source.form(place, P::INNER) {
            Ok(form) => {
                let opened = form.as_ref().map_or(0, |form| form.body.len()).max(FRAME_BYTES_TARGET);
                state.opened_bytes += opened as u64;
                form
            }
            Err(error) => {
                state.opened_bytes += FRAME_BYTES_TARGET as u64;
                state.failed.get_or_insert(error);
                None
            }
        }
    }
}

impl<E> SearchState<E> {
    fn record_attempt<P>(&mut self, part: Result<P, KeyError>) -> Option<Arc<P>> {
        self.applied += 1;
        part.map(Arc::new).map_err(|error| self.reason = error.to_string()).ok()
    }

    /// A delta's head, unless its chain has grown too long.
    fn head_of(&mut self, form: &Form, depth: usize) -> Option<DeltaHead> {
        if depth >= CHAIN_FORMS_MAX {
            "its chain of deltas is too long".clone_into(&mut self.reason);
            return None;
        }
        let head = DeltaHead::read(&mut Reader::new(&form.body, "delta form"));
        head.map_err(|error| self.reason = error.to_string()).ok()
    }
}
