//! Exhaustive search: every state that a model can reach, breadth first.
//!
//! States are compared completely; a hash only finds candidates. So a verdict covers every state,
//! and the first counterexample is a shortest one.
//!
//! A model can merge states that differ only in names (see [`Model::canonical`]). The search then
//! visits one state of each group, and a counterexample is translated back to steps that can
//! happen.

mod sampling;
mod settling;

use std::{
    fmt::{self, Debug},
    hash::Hash,
    ops::ControlFlow,
};

use foldhash::fast::FixedState;
use indexmap::IndexMap;

pub use self::sampling::sample;
use self::settling::Edges;

/// What can be searched: states, what can happen in them, and what must hold.
pub trait Model {
    /// Everything that decides what can happen next, and nothing else.
    type State: Clone + Eq + Hash;
    /// One thing that can happen.
    type Action: Clone + Debug;

    /// The states to begin with; at least one.
    fn init(&self) -> Vec<Self::State>;

    /// What can happen in `state`.
    fn actions(&self, state: &Self::State) -> Vec<Self::Action>;

    /// The state after `action`. It must depend on nothing but the two arguments.
    fn next(&self, state: &Self::State, action: &Self::Action) -> Self::State;

    /// The representative of all states that differ from `state` in names only. The same actions,
    /// invariants and settled states must apply to all of them.
    fn canonical(&self, state: Self::State) -> Self::State {
        state
    }

    /// Checks one step.
    ///
    /// # Errors
    /// Says what does not hold.
    fn check(
        &self,
        _before: &Self::State,
        _action: &Self::Action,
        _after: &Self::State,
    ) -> Result<(), Violation> {
        Ok(())
    }

    /// Checks one state; called once for each.
    ///
    /// # Errors
    /// Says what does not hold.
    fn check_state(&self, _state: &Self::State) -> Result<(), Violation> {
        Ok(())
    }

    /// Whether nothing is left to do in `state`. Called only if [`Options::settles`] is set.
    fn is_settled(&self, _state: &Self::State) -> bool {
        true
    }

    /// Called for a state from which the search found no way to a settled one. Succeeds if there is
    /// a way that the search itself was not allowed to take.
    ///
    /// # Errors
    /// There is no such way.
    fn settles_beyond(&self, _state: &Self::State) -> Result<(), Violation> {
        let detail = "from here nothing but a fault leads to where nothing is left to do";
        Err(Violation::new(Violation::SETTLES, detail))
    }

    /// Whether `action` may never happen, so that no state may need it to become settled: a crash,
    /// a lost message, a caller who changes its mind.
    fn is_fault(&self, _action: &Self::Action) -> bool {
        false
    }
}

/// Checks that a step is also a step of a simpler model, its specification, or changes nothing
/// there. This is refinement by a function from states to states (Abadi and Lamport 1991, section
/// 2.3), for safety only.
///
/// # Errors
/// The specification does not allow the step.
pub fn refines<S: Model>(
    specification: &S,
    action: &impl Debug,
    before: &S::State,
    after: &S::State,
) -> Result<(), Violation> {
    if before == after {
        return Ok(());
    }
    let mut steps = specification.actions(before).into_iter();
    match steps.find(|step| specification.next(before, step) == *after) {
        Some(step) => specification.check(before, &step, after),
        None => {
            let detail = format!("{action:?} is no step of the specification");
            Err(Violation::new("refinement", detail))
        }
    }
}

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// What was found instead.
    pub detail: String,
}

impl Violation {
    /// The violation of [`Options::settles`].
    pub const SETTLES: &str = "settles";

    /// Names the invariant and what was found instead.
    pub fn new(invariant: &'static str, detail: impl Into<String>) -> Self {
        Self { invariant, detail: detail.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// How far to search, and for what.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The search stops, not finished, when it has more states than this.
    pub states_max: usize,
    /// Whether to check also that every state has a way without faults to a settled one.
    pub settles: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { states_max: 50_000_000, settles: false }
    }
}

/// How far a search has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Different states.
    pub distinct: usize,
    /// Steps taken, and initial states.
    pub generated: u64,
    /// States on the longest of all shortest ways, counted as TLC does: 1 for a model in which
    /// nothing can happen.
    pub depth: usize,
    /// States whose steps are not taken yet.
    pub waiting: usize,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Explored<A> {
    /// How far it came.
    pub progress: Progress,
    /// What it found.
    pub verdict: Verdict<A>,
}

/// What a search found.
#[derive(Clone, Debug)]
pub enum Verdict<A> {
    /// Everything holds in every state.
    Holds,
    /// Something does not hold.
    Violated(Counterexample<A>),
    /// Everything holds in the states that were seen, and there are more.
    NotFinished,
}

/// A shortest way to a violation.
#[derive(Clone, Debug)]
pub struct Counterexample<A> {
    /// What does not hold.
    pub violation: Violation,
    /// The steps that lead there from an initial state.
    pub actions: Vec<A>,
}

/// States between two calls of the progress callback.
const REPORT_STATES: usize = 4096;

/// Searches `model` to its end, to the first violation, or to a limit. `watch` is told the progress
/// again and again, and can end the search.
pub fn explore<M: Model>(
    model: &M,
    options: Options,
    mut watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> Explored<M::Action> {
    let mut search = Search::new(model, options);
    let mut at = 0;
    let mut level_end = 0;
    while at < search.states.len() {
        if at == level_end {
            level_end = search.states.len();
            search.progress.depth += 1;
        }
        if let Err(violation) = search.expand(at) {
            let actions = search.path(at, Some(&violation));
            return search.ended(at, Verdict::Violated(Counterexample { violation, actions }));
        }
        at += 1;
        let stop = at.is_multiple_of(REPORT_STATES) && watch(&search.now(at)).is_break();
        if stop || search.states.len() > options.states_max {
            return search.ended(at, Verdict::NotFinished);
        }
    }
    let verdict = search.unsettled().map_or(Verdict::Holds, Verdict::Violated);
    search.ended(at, verdict)
}

struct Search<'a, M: Model> {
    model: &'a M,
    /// Each state with the number of the one from which it was first reached. States are numbered
    /// in the order in which they were found.
    states: IndexMap<M::State, Option<u32>, FixedState>,
    /// The steps that are no faults, if [`Options::settles`] is set.
    edges: Option<Edges>,
    progress: Progress,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(model: &'a M, options: Options) -> Self {
        let init = model.init();
        let generated = init.len() as u64;
        let states = init.into_iter().map(|state| (model.canonical(state), None)).collect();
        let edges = options.settles.then(Edges::default);
        Self { model, states, edges, progress: Progress { generated, ..Progress::default() } }
    }

    fn state(&self, at: usize) -> &M::State {
        self.states.get_index(at).expect("states are numbered from 0").0
    }

    /// Takes every step from a state.
    fn expand(&mut self, at: usize) -> Result<(), Violation> {
        for action in self.model.actions(self.state(at)) {
            self.progress.generated += 1;
            let before = self.state(at);
            let after = self.model.next(before, &action);
            self.model.check(before, &action, &after)?;
            let known = self.states.len();
            // Many steps change nothing, and to compare two states is faster than to hash one.
            let mut to = at;
            if after != *before {
                let entry = self.states.entry(self.model.canonical(after));
                to = entry.index();
                entry.or_insert(Some(number(at)));
            }
            if to == known {
                self.model.check_state(self.state(to))?;
            }
            if let Some(edges) = &mut self.edges
                && !self.model.is_fault(&action)
            {
                edges.push(number(to));
            }
        }
        if let Some(edges) = &mut self.edges {
            edges.end_of_state();
        }
        Ok(())
    }

    fn unsettled(&self) -> Option<Counterexample<M::Action>> {
        let at = self.edges.as_ref()?.first_unsettled(
            |at| self.model.is_settled(self.state(at)),
            |at| self.model.settles_beyond(self.state(at)).is_ok(),
        )?;
        let violation = self.model.settles_beyond(self.state(at)).err()?;
        Some(Counterexample { violation, actions: self.path(at, None) })
    }

    /// A shortest way to a state, and from there the step that causes `violation`.
    ///
    /// Neither the actions nor the names that were exchanged are kept. Both are found again: at
    /// each state of the way, by trying which action leads to the next one.
    fn path(&self, at: usize, violation: Option<&Violation>) -> Vec<M::Action> {
        let parent = |at: &usize| self.states[*at].map(|parent| parent as usize);
        let mut way: Vec<_> = std::iter::successors(Some(at), parent).collect();
        let start = way.pop().expect("a way holds at least the state that it leads to");
        let is_at =
            |state: &M::State, at: usize| self.model.canonical(state.clone()) == *self.state(at);
        let mut init = self.model.init().into_iter();
        let mut state = init.find(|state| is_at(state, start)).expect("ways begin at such states");
        let mut actions = Vec::new();
        for at in way.into_iter().rev() {
            let (action, after) = self.step(&state, |_, after| is_at(after, at));
            actions.push(action);
            state = after;
        }
        if let Some(violation) = violation {
            let breaks = |action: &M::Action, after: &M::State| {
                let found = self.model.check(&state, action, after);
                let found = found.and_then(|()| self.model.check_state(after));
                found.is_err_and(|found| found.invariant == violation.invariant)
            };
            actions.push(self.step(&state, breaks).0);
        }
        actions
    }

    /// The first step from `state` that is as wanted.
    fn step(
        &self,
        state: &M::State,
        wanted: impl Fn(&M::Action, &M::State) -> bool,
    ) -> (M::Action, M::State) {
        let actions = self.model.actions(state).into_iter();
        actions
            .map(|action| (action.clone(), self.model.next(state, &action)))
            .find(|(action, after)| wanted(action, after))
            .expect("the search took such a step, and a model depends on nothing else")
    }

    /// The progress when the steps of all states before `at` are taken.
    fn now(&self, at: usize) -> Progress {
        let distinct = self.states.len();
        Progress { distinct, waiting: distinct - at, ..self.progress }
    }

    fn ended(&self, at: usize, verdict: Verdict<M::Action>) -> Explored<M::Action> {
        Explored { progress: self.now(at), verdict }
    }
}

fn number(at: usize) -> u32 {
    u32::try_from(at).expect("memory is full long before there are four billion states")
}
