//! Generates random histories from correct objects, and mutates them.
//!
//! Every operation takes effect at one random instant after its invocation, so a history is linearizable by
//! construction until it is mutated.

use std::collections::BTreeMap;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::oracle::spec::{
    AppendList, Claim, ClaimAction, ClaimAnswer, Claimant, Counter, CounterAction, CounterAnswer, Keyed, ListAction,
    ListAnswer, ObjectKey, Register, RegisterAction, RegisterAnswer, Spec, Value,
};
use crate::oracle::{ClientId, History, Recorder, RunTime};

/// A seeded random generator.
pub(super) struct SeededRng(ChaCha12Rng);

impl SeededRng {
    pub(super) fn from_seed(seed: u64) -> Self {
        Self(ChaCha12Rng::seed_from_u64(seed))
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end.max(1)
    }

    pub(super) fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap()
    }

    pub(super) fn chance_percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// An executable, correct implementation of a specification.
pub(super) trait Object: Spec<Key = ObjectKey, Input = Keyed<Self::Action>, Output: Clone> {
    type Action: Clone + PartialEq;

    /// Generates a random action. `fresh` is a number that has not been used before.
    fn draw_action(&self, rng: &mut SeededRng, fresh: u64) -> Self::Action;

    /// Applies an action, and returns the new state and the response.
    fn apply(&self, state: &Self::State, action: &Self::Action, rng: &mut SeededRng) -> (Self::State, Self::Output);

    /// Generates a plausible response to `action`, which may be incorrect.
    fn draw_answer(&self, action: &Self::Action, rng: &mut SeededRng) -> Self::Output;
}

/// The parameters of a generated workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    pub(super) clients: usize,
    pub(super) operations: usize,
    pub(super) in_flight_max: usize,
    pub(super) keys: usize,
    pub(super) lost_percent: u64,
}

/// An event reported by a client.
#[derive(Clone)]
pub(super) enum Report<I, O> {
    Invoked { client: usize, operation: usize, input: I },
    Responded { operation: usize, output: O },
    TimedOut { operation: usize },
}

pub(super) type Reports<S> = Vec<Report<<S as Spec>::Input, <S as Spec>::Output>>;

/// An operation in flight. `client` is `None` once the client has timed out.
struct InFlight<S: Spec> {
    operation: usize,
    input: S::Input,
    client: Option<usize>,
    output: Option<S::Output>,
}

/// Simulates clients that use an object, and returns their events.
pub(super) fn run<S: Object>(spec: &S, workload: Workload, rng: &mut SeededRng) -> Reports<S> {
    let mut states: BTreeMap<ObjectKey, S::State> = BTreeMap::new();
    let mut flights: Vec<InFlight<S>> = Vec::new();
    let mut reports = Vec::new();
    let mut asked = 0;
    while asked < workload.operations || flights.iter().any(|flight| flight.client.is_some()) {
        let client = rng.index(workload.clients);
        let waiting = flights.iter().filter(|flight| flight.client.is_some()).count();
        let own = flights.iter().position(|flight| flight.client == Some(client));
        // An operation whose client timed out still makes progress occasionally.
        let given_up = flights.iter().position(|flight| flight.client.is_none()).filter(|_| rng.chance_percent(10));
        let Some(at) = given_up.or(own) else {
            if asked < workload.operations && waiting < workload.in_flight_max {
                let key = ObjectKey::new(&format!("k{}", rng.index(workload.keys)));
                let input = Keyed { key, action: spec.draw_action(rng, asked as u64 + 1) };
                reports.push(Report::Invoked { client, operation: asked, input: input.clone() });
                flights.push(InFlight { operation: asked, input, client: Some(client), output: None });
                asked += 1;
            }
            continue;
        };
        let flight = &mut flights[at];
        if flight.client.is_some() && rng.chance_percent(workload.lost_percent) {
            flight.client = None;
            reports.push(Report::TimedOut { operation: flight.operation });
        } else if let Some(output) = flight.output.take() {
            if flight.client.is_some() {
                reports.push(Report::Responded { operation: flight.operation, output });
            }
            flights.swap_remove(at);
        } else {
            let key = &flight.input.key;
            let state = states.get(key).cloned().unwrap_or_else(|| spec.initial(key, &[]));
            let (state, output) = spec.apply(&state, &flight.input.action, rng);
            states.insert(key.clone(), state);
            flight.output = Some(output);
        }
    }
    reports
}

/// Applies one random mutation: replaces a response, or swaps two adjacent events.
pub(super) fn mutate<S: Object>(spec: &S, reports: &mut Reports<S>, rng: &mut SeededRng) {
    let at = rng.index(reports.len());
    if rng.chance_percent(30) {
        let is_swappable = match (&reports[at], reports.get(at + 1)) {
            (Report::Invoked { .. }, Some(Report::Responded { operation, .. })) => {
                !is_invocation_of(&reports[at], *operation)
            }
            _ => false,
        };
        if is_swappable {
            reports.swap(at, at + 1);
        }
        return;
    }
    let Report::Responded { operation, .. } = reports[at] else { return };
    let action = reports.iter().find_map(|report| match report {
        Report::Invoked { operation: asked, input, .. } if *asked == operation => Some(input.action.clone()),
        _ => None,
    });
    let output = spec.draw_answer(&action.unwrap(), rng);
    reports[at] = Report::Responded { operation, output };
}

fn is_invocation_of<I, O>(report: &Report<I, O>, wanted: usize) -> bool {
    matches!(report, Report::Invoked { operation, .. } if *operation == wanted)
}

/// Builds a history from the events.
pub(super) fn record<S: Object>(reports: &Reports<S>) -> History<S::Input, S::Output> {
    let mut recorder = Recorder::new();
    let mut ids = BTreeMap::new();
    for (at, report) in reports.iter().enumerate() {
        let at = RunTime(at as u64);
        match report {
            Report::Invoked { client, operation, input } => {
                let client = ClientId(u32::try_from(*client).unwrap());
                ids.insert(*operation, recorder.invoke(client, at, input.clone()).unwrap());
            }
            Report::Responded { operation, output } => recorder.answered(ids[operation], at, output.clone()).unwrap(),
            Report::TimedOut { operation } => recorder.lost(ids[operation], at).unwrap(),
        }
    }
    recorder.finish()
}

/// Returns one of only three values, so that incorrect responses are often nearly correct.
fn small(rng: &mut SeededRng) -> Value {
    Value(1 + rng.below(3))
}

impl Object for Register {
    type Action = RegisterAction;

    fn draw_action(&self, rng: &mut SeededRng, _fresh: u64) -> RegisterAction {
        match rng.below(5) {
            0 | 1 => RegisterAction::Read,
            2 | 3 => RegisterAction::Write(small(rng)),
            _ => RegisterAction::CompareAndSet {
                expected: Some(small(rng)).filter(|value| *value != Value(3)),
                new: small(rng),
            },
        }
    }

    fn apply(
        &self,
        state: &Option<Value>,
        action: &RegisterAction,
        _: &mut SeededRng,
    ) -> (Option<Value>, RegisterAnswer) {
        match *action {
            RegisterAction::Read => (*state, RegisterAnswer::Holds(*state)),
            RegisterAction::Write(new) => (Some(new), RegisterAnswer::Written),
            RegisterAction::CompareAndSet { expected, new } if expected == *state => (Some(new), RegisterAnswer::Set),
            RegisterAction::CompareAndSet { .. } => (*state, RegisterAnswer::Differs),
        }
    }

    fn draw_answer(&self, action: &RegisterAction, rng: &mut SeededRng) -> RegisterAnswer {
        match action {
            RegisterAction::Read => RegisterAnswer::Holds((!rng.chance_percent(20)).then(|| small(rng))),
            RegisterAction::Write(_) => RegisterAnswer::Written,
            RegisterAction::CompareAndSet { .. } if rng.chance_percent(50) => RegisterAnswer::Set,
            RegisterAction::CompareAndSet { .. } => RegisterAnswer::Differs,
        }
    }
}

impl Object for Counter {
    type Action = CounterAction;

    fn draw_action(&self, rng: &mut SeededRng, _fresh: u64) -> CounterAction {
        if rng.chance_percent(50) { CounterAction::Read } else { CounterAction::Add(1 + rng.below(2)) }
    }

    fn apply(&self, state: &u64, action: &CounterAction, _: &mut SeededRng) -> (u64, CounterAnswer) {
        match action {
            CounterAction::Read => (*state, CounterAnswer::Sum(*state)),
            CounterAction::Add(more) => (state + more, CounterAnswer::Added),
        }
    }

    fn draw_answer(&self, action: &CounterAction, rng: &mut SeededRng) -> CounterAnswer {
        match action {
            CounterAction::Read => CounterAnswer::Sum(rng.below(6)),
            CounterAction::Add(_) => CounterAnswer::Added,
        }
    }
}

/// A list specification whose state holds all values, whereas the state of `AppendList` is only a length.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlainList;

impl Spec for PlainList {
    type Key = ObjectKey;
    type State = Vec<Value>;
    type Input = Keyed<ListAction>;
    type Output = ListAnswer;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, _answers: &[&ListAnswer]) -> Vec<Value> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Value>, input: &Self::Input, output: &ListAnswer) -> Option<Vec<Value>> {
        match (input.action, output) {
            (ListAction::Read, ListAnswer::Holds(seen)) => (seen == state).then(|| state.clone()),
            (ListAction::Append(value), ListAnswer::Appended) => Some([state.as_slice(), &[value]].concat()),
            _ => None,
        }
    }

    fn step_unseen(&self, state: &Vec<Value>, input: &Self::Input) -> Vec<Vec<Value>> {
        match input.action {
            ListAction::Read => vec![state.clone()],
            ListAction::Append(value) => vec![[state.as_slice(), &[value]].concat()],
        }
    }

    fn is_read(&self, input: &Self::Input, output: Option<&ListAnswer>) -> bool {
        AppendList.is_read(input, output)
    }

    fn describe(&self, input: &Self::Input, output: Option<&ListAnswer>) -> String {
        AppendList.describe(input, output)
    }
}

impl Object for PlainList {
    type Action = ListAction;

    fn draw_action(&self, rng: &mut SeededRng, fresh: u64) -> ListAction {
        if rng.chance_percent(50) { ListAction::Read } else { ListAction::Append(Value(fresh)) }
    }

    fn apply(&self, state: &Vec<Value>, action: &ListAction, _: &mut SeededRng) -> (Vec<Value>, ListAnswer) {
        match action {
            ListAction::Read => (state.clone(), ListAnswer::Holds(state.clone())),
            ListAction::Append(value) => ([state.as_slice(), &[*value]].concat(), ListAnswer::Appended),
        }
    }

    fn draw_answer(&self, action: &ListAction, rng: &mut SeededRng) -> ListAnswer {
        match action {
            ListAction::Read => ListAnswer::Holds((0..rng.below(3)).map(|_| Value(1 + rng.below(6))).collect()),
            ListAction::Append(_) => ListAnswer::Appended,
        }
    }
}

impl Object for Claim {
    type Action = ClaimAction;

    fn draw_action(&self, rng: &mut SeededRng, fresh: u64) -> ClaimAction {
        if rng.chance_percent(40) { ClaimAction::ReadOwner } else { ClaimAction::Claim(Claimant(fresh)) }
    }

    fn apply(
        &self,
        state: &Option<Claimant>,
        action: &ClaimAction,
        _: &mut SeededRng,
    ) -> (Option<Claimant>, ClaimAnswer) {
        match (action, *state) {
            (ClaimAction::ReadOwner, owner) => (owner, ClaimAnswer::Owner(owner)),
            (ClaimAction::Claim(claimant), None) => (Some(*claimant), ClaimAnswer::Won),
            (ClaimAction::Claim(_), Some(owner)) => (Some(owner), ClaimAnswer::Taken(owner)),
        }
    }

    fn draw_answer(&self, action: &ClaimAction, rng: &mut SeededRng) -> ClaimAnswer {
        let someone = Claimant(1 + rng.below(6));
        match action {
            ClaimAction::ReadOwner => ClaimAnswer::Owner((!rng.chance_percent(30)).then_some(someone)),
            ClaimAction::Claim(_) if rng.chance_percent(50) => ClaimAnswer::Won,
            ClaimAction::Claim(_) => ClaimAnswer::Taken(someone),
        }
    }
}

/// The specification of a coin. A toss whose response was lost may leave either side up, so one operation can lead to
/// several states.
#[derive(Clone, Copy, Debug)]
pub(super) struct Coin;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Side {
    Heads,
    Tails,
    Edge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoinAction {
    Look,
    Toss,
}

impl Spec for Coin {
    type Key = ObjectKey;
    type State = Side;
    type Input = Keyed<CoinAction>;
    type Output = Side;

    fn key(&self, input: &Self::Input) -> ObjectKey {
        input.key.clone()
    }

    fn initial(&self, _key: &ObjectKey, _answers: &[&Side]) -> Side {
        Side::Edge
    }

    fn step(&self, state: &Side, input: &Self::Input, output: &Side) -> Option<Side> {
        match input.action {
            CoinAction::Look => (state == output).then_some(*state),
            CoinAction::Toss => (*output != Side::Edge).then_some(*output),
        }
    }

    fn step_unseen(&self, state: &Side, input: &Self::Input) -> Vec<Side> {
        match input.action {
            CoinAction::Look => vec![*state],
            CoinAction::Toss => vec![Side::Heads, Side::Tails],
        }
    }

    fn is_read(&self, input: &Self::Input, _output: Option<&Side>) -> bool {
        input.action == CoinAction::Look
    }

    fn describe(&self, input: &Self::Input, output: Option<&Side>) -> String {
        format!("{:?}: {output:?}", input.action)
    }
}

impl Object for Coin {
    type Action = CoinAction;

    fn draw_action(&self, rng: &mut SeededRng, _fresh: u64) -> CoinAction {
        if rng.chance_percent(60) { CoinAction::Look } else { CoinAction::Toss }
    }

    fn apply(&self, state: &Side, action: &CoinAction, rng: &mut SeededRng) -> (Side, Side) {
        let side = match action {
            CoinAction::Look => *state,
            CoinAction::Toss if rng.chance_percent(50) => Side::Heads,
            CoinAction::Toss => Side::Tails,
        };
        (side, side)
    }

    fn draw_answer(&self, _action: &CoinAction, rng: &mut SeededRng) -> Side {
        [Side::Heads, Side::Tails, Side::Edge][rng.index(3)]
    }
}
