//! Finds the leaf or inner node with a given id, and limits the work spent on that search.
//!
//! Packs index leaves and nodes only by *hint*, a prefix of the id, so several stored forms may match. The search tries
//! them depth-first:
//!
//! 1. Load the next form that is stored under the hint.
//! 2. If it is a full form, decode it. If it is a delta, search recursively for the version that it is based on, and
//!    apply the delta to that version.
//! 3. Pass the resulting leaf or node to the caller, which ends the search if the id matches.
//! 4. Otherwise release the result, and go back to step 1.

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
    /// True for inner nodes, false for leaves.
    const INNER: bool;
    /// The word for this type (leaf or node) in error messages.
    const KIND_NAME: &'static str;

    fn of_full(context: &LeafContext, body: &[u8]) -> Result<Self, KeyError>;
    fn of_delta(context: &LeafContext, base: &Self, body: &[u8]) -> Result<Self, KeyError>;
    fn part_id(&self, ids: &IdFunctions) -> PartId;
    /// Looks in the cache `recent` for an entry whose id starts with `hint`.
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

/// A callback that receives the leaf or node decoded from a stored form. Returning true ends the search; otherwise the
/// decoded value is dropped and the next form is tried.
type Visit<'v, E, P> = &'v mut dyn FnMut(&mut SearchState<E>, Arc<P>) -> bool;

/// A search among the stored forms for one tree leaf or node.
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

    /// Finds the leaf or node with this id. If a stored form can't be read, the next form is tried. The read error is
    /// returned only if no form has the requested id.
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

    /// Decodes the forms stored under the id prefix `hint`, and visits each resulting leaf or node. If `generation` is
    /// given, deltas of other generations are skipped.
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

    /// Decodes the form stored at `place`, and visits the resulting leaf or node.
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
        // A delta of normal size stays in memory while its base is read. A large delta is dropped and reloaded
        // afterwards, because a chain of many large deltas would use too much memory.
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

    /// Parses a delta's header. Returns `None` if `depth` has reached the maximum length of a delta chain.
    fn head_of(&mut self, form: &Form, depth: usize) -> Option<DeltaHead> {
        if depth >= CHAIN_FORMS_MAX {
            "its chain of deltas is too long".clone_into(&mut self.reason);
            return None;
        }
        let head = DeltaHead::read(&mut Reader::new(&form.body, "delta form"));
        head.map_err(|error| self.reason = error.to_string()).ok()
    }
}
