//! Tries every failure of a definition.
//!
//! A path is copied at each turn, once for each way in which that turn can end. `coverage` keeps
//! paths from repeating each other.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

use handfast_core::transaction::Index;
use handfast_wire::{Branch, BranchKind};
use serde::Serialize;

use super::{
    DetailedScenario, Report, SagaTest, Scenario, StartValues,
    conditions::{Conditions, Variant},
    coverage::{Coverage, Differences, hash_of},
    endings::{Ending, Sequel},
    run::{Run, Stage, Turn},
    scenario::{Script, Target},
};

/// The most paths that are tried.
const PATHS_MAX: usize = 10_000;
/// The most of them that continue after a fallback, a wait or a condition. These are the long ones,
/// and they multiply if one expression after another reads them.
const CONTINUING_PATHS_MAX: usize = 2_500;

/// What has come of all failures.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailureReport {
    /// How many paths were tried.
    pub tried: usize,
    /// False if there are more paths than the limit.
    pub is_complete: bool,
    /// The paths that end stuck, or leave an effect without its undo.
    pub flawed: Vec<FailurePath>,
    /// The paths that need an operator in a way that the definition accepts.
    pub accepted: Vec<FailurePath>,
    /// The branches that no path has reached, so that their failures are not tried.
    pub not_reached: Vec<String>,
    /// What was made up.
    pub notes: Vec<String>,
}

/// One way through a definition.
#[derive(Clone, Debug, Serialize)]
pub struct FailurePath {
    /// The flags of `saga test` that play it.
    pub flags: Vec<String>,
    /// How it ends. Its entries are left out.
    #[serde(flatten)]
    pub report: Report,
}

/// How far the search for flaws has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchProgress {
    /// The paths that were tried.
    pub tried: usize,
    /// The paths that are known so far, with those that were tried.
    pub known: usize,
    /// The inputs that the state machine has taken, which measure the work.
    pub inputs: usize,
}

/// A path that is still to be played.
struct UnplayedPath<'a> {
    /// The run at the turn at which this path leaves it, or at its beginning.
    run: Rc<Run<'a>>,
    ending: Option<(Target, Ending)>,
    history: PathHistory<'a>,
}

/// What a path has inherited from the path that it leaves.
#[derive(Clone)]
struct PathHistory<'a> {
    sequel: Sequel,
    /// The run before each branch whose output is read, from where that output can be changed.
    checkpoints: BTreeMap<Index, Rc<Run<'a>>>,
    /// A path with other values repeats these turns, whose endings were tried.
    passed: Rc<BTreeSet<Turn>>,
    /// The conditions for which values were changed, each as its branch and field.
    varied: BTreeSet<(Index, &'static str)>,
}

struct FailureSearch<'a> {
    scenario: &'a Scenario,
    /// The run with only what the user gave, at its beginning.
    first: Rc<Run<'a>>,
    coverage: Coverage,
    /// Short paths are played first, which frees their copies of runs.
    stopping: VecDeque<UnplayedPath<'a>>,
    continuing: VecDeque<UnplayedPath<'a>>,
    continuing_count: usize,
    /// Hashes of the scripts and inputs of the paths with other values.
    variants: BTreeSet<u64>,
    reached: BTreeSet<Index>,
    /// Each branch with the results that its `if` has had.
    if_results: BTreeSet<(Index, bool)>,
    progress: SearchProgress,
    found: FailureReport,
}

impl SagaTest {
    /// Tries each way in which a step, poll, wait or condition that the scenario reaches can end,
    /// and the deadline during each. Of a list, it takes the first and the last item.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub fn every_failure(&self, scenario: &Scenario) -> Result<FailureReport, String> {
        self.every_failure_with_progress(&scenario.clone().into(), &mut |_| {})
    }

    /// As [`Self::every_failure`]. It calls `on_progress` after each path.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub fn every_failure_with_progress(
        &self,
        scenario: &DetailedScenario,
        on_progress: &mut dyn FnMut(SearchProgress),
    ) -> Result<FailureReport, String> {
        let script = Script { ends_waits: true, ..Script::of(scenario, &self.definition)? };
        let (values, notes) = self.start_values(&scenario.basic)?;
        let first = self.start_without_entries(script, values)?;
        let mut search = FailureSearch {
            scenario: &scenario.basic,
            first: Rc::clone(&first),
            coverage: Coverage::new(&self.definition.branches),
            stopping: VecDeque::new(),
            continuing: VecDeque::new(),
            continuing_count: 0,
            variants: BTreeSet::new(),
            reached: BTreeSet::new(),
            if_results: BTreeSet::new(),
            progress: SearchProgress::default(),
            found: FailureReport { notes, is_complete: true, ..FailureReport::default() },
        };
        let history = PathHistory {
            sequel: Sequel::Continues,
            checkpoints: BTreeMap::new(),
            passed: Rc::default(),
            varied: BTreeSet::new(),
        };
        search.add(UnplayedPath { run: first, ending: None, history });
        while let Some(path) = search.stopping.pop_front().or_else(|| search.continuing.pop_front())
        {
            search.play(path);
            on_progress(search.progress);
        }
        Ok(search.into_report())
    }

    fn start_without_entries(
        &self,
        script: Script,
        values: StartValues,
    ) -> Result<Rc<Run<'_>>, String> {
        let mut run = self.start(script, values)?;
        run.has_entries = false;
        run.report.entries.clear();
        Ok(Rc::new(run))
    }
}

impl<'a> FailureSearch<'a> {
    fn add(&mut self, path: UnplayedPath<'a>) {
        let is_long = path.history.sequel == Sequel::Continues || path.ending.is_none();
        if self.progress.known == PATHS_MAX
            || is_long && self.continuing_count == CONTINUING_PATHS_MAX
        {
            self.found.is_complete = false;
            return;
        }
        self.progress.known += 1;
        self.continuing_count += usize::from(is_long);
        if is_long { &mut self.continuing } else { &mut self.stopping }.push_back(path);
    }

    fn play(&mut self, UnplayedPath { run, ending, mut history }: UnplayedPath<'a>) {
        let mut run = Rc::unwrap_or_clone(run);
        if let Some((target, ending)) = ending {
            ending.add_to(&mut run.script, target);
        }
        let (inputs_before, mut is_repeating) = (run.inputs, false);
        while !is_repeating && let Some(turn) = run.advance() {
            if let Turn { target: (at, None), stage: Stage::Action | Stage::Wait } = turn
                && self.coverage.is_read(at)
            {
                history.checkpoints.insert(at, Rc::new(run.clone()));
            }
            match turn.stage {
                Stage::Undo => self.skip_known_undos(&mut run),
                _ if history.passed.contains(&turn) => {}
                Stage::Check => self.add_other_results(turn, &run, &history),
                _ if history.sequel == Sequel::Stops => {}
                _ => is_repeating = self.add_other_endings(turn, &run, &history),
            }
        }
        self.progress.tried += 1;
        self.progress.inputs += run.inputs - inputs_before;
        self.reached.extend(run.begun.iter().map(|(at, _)| *at));
        for note in &run.notes {
            if !self.found.notes.contains(note) {
                self.found.notes.push(note.clone());
            }
        }
        if !is_repeating {
            self.judge(run);
        }
    }

    fn judge(&mut self, mut run: Run<'a>) {
        let report = Report { notes: Vec::new(), ..run.conclude() };
        if report.reason.is_some() {
            self.coverage.add_undos(&run, &Differences::between(&run, &self.first));
        }
        if report.has_flaw() || !report.stuck.is_empty() {
            let found = &mut self.found;
            let list = if report.has_flaw() { &mut found.flawed } else { &mut found.accepted };
            list.push(FailurePath { flags: run.flags(&self.first), report });
        }
    }

    /// One undo that fails holds up others, so they are skipped only if all are known to work.
    fn skip_known_undos(&self, run: &mut Run<'a>) {
        let (steps, differences) = (run.steps_to_undo(), Differences::between(run, &self.first));
        if steps.iter().rev().all(|at| self.coverage.has_undone(*at, run, &differences)) {
            run.skip_undos(&steps);
        }
    }

    /// Adds a path for each other ending of a turn. Returns whether the rest of this path would
    /// only repeat another.
    fn add_other_endings(&mut self, turn: Turn, run: &Run<'a>, history: &PathHistory<'a>) -> bool {
        let endings = run.endings(turn, &self.first.script);
        if endings.is_empty() {
            return false;
        }
        let differences = Differences::between(run, &self.first);
        let can_stop = endings.iter().any(|(_, sequel)| *sequel == Sequel::Stops);
        let has_new_step =
            can_stop && !run.is_past_no_return() && self.coverage.add_abort(run, &differences);
        let is_new_future = self.coverage.is_new_future(turn, run, &differences);
        let is_new_turn = self.coverage.is_new_turn(turn, run, &differences);
        let mut copy = None;
        for (ending, sequel) in endings {
            if has_new_step || if sequel == Sequel::Stops { is_new_turn } else { is_new_future } {
                let run = Rc::clone(copy.get_or_insert_with(|| Rc::new(run.clone())));
                let history = PathHistory { sequel, ..history.clone() };
                self.add(UnplayedPath { run, ending: Some((turn.target, ending)), history });
            }
        }
        can_stop && !is_new_future
    }

    /// Adds the paths in which the conditions of a branch have their other result.
    fn add_other_results(&mut self, turn: Turn, run: &Run<'a>, history: &PathHistory<'a>) {
        let (at, branch) = (turn.target.0, run.branch(turn.target.0));
        let has_conditions =
            branch.only_if.is_some() || branch.require.is_some() || branch.for_each.is_some();
        if !has_conditions {
            return;
        }
        let differences = Differences::between(run, &self.first);
        let is_new_turn = self.coverage.is_new_turn(turn, run, &differences);
        let goes_on = history.sequel == Sequel::Continues && run.live.voting.is_some();
        let is_new_future = goes_on && self.coverage.is_new_future(turn, run, &differences);
        let conditions = (is_new_turn || is_new_future).then(|| run.next_conditions());
        let Some(conditions) = conditions.flatten() else { return };
        if let Some(text) = &branch.only_if {
            let result = conditions.result(text);
            self.if_results.extend(result.map(|result| (at, result)));
            self.add_variant((turn, "if"), (text, result != Some(true)), &conditions, history);
            if result != Some(true) {
                return;
            }
        }
        if let Some(list) = &branch.for_each {
            let text = format!("size({list}) > 0");
            let wanted = conditions.result(&text) != Some(true);
            self.add_variant((turn, "for_each"), (&text, wanted), &conditions, history);
        }
        let Some(require) = &branch.require else { return };
        if conditions.result(&require.that) != Some(true) {
            self.add_variant((turn, "require"), (&require.that, true), &conditions, history);
        } else if is_new_turn && goes_on && conditions.has_requirement_on_data() {
            let (run, ending) =
                (Rc::new(run.clone()), Some((turn.target, Ending::UnmetRequirement)));
            let history = PathHistory { sequel: Sequel::Stops, ..history.clone() };
            self.add(UnplayedPath { run, ending, history });
        }
    }

    /// Adds a path with other values, in which the condition in this `field` has the wanted result.
    fn add_variant(
        &mut self,
        (turn, field): (Turn, &'static str),
        condition: (&str, bool),
        conditions: &Conditions<'_, 'a>,
        history: &PathHistory<'a>,
    ) {
        let mut history = history.clone();
        if !history.varied.insert((turn.target.0, field)) {
            return;
        }
        let varied = conditions.varied(condition, (self.scenario, &self.first.script));
        let Some(Variant { script, values, changed }) = varied else { return };
        if !self.variants.insert(hash_of(format!("{script:?}{}", values.input))) {
            return;
        }
        let checkpoints = changed.iter().map(|at| history.checkpoints.get(at.as_ref()?));
        let checkpoints = checkpoints.collect::<Option<Vec<_>>>().unwrap_or_default();
        let run = match checkpoints.into_iter().min_by_key(|run| run.turns.len()) {
            Some(checkpoint) => {
                let mut run = Run::clone(checkpoint);
                run.script = script;
                Ok(Rc::new(run))
            }
            None => self.first.test.start_without_entries(script, values),
        };
        if let Ok(run) = run {
            history.passed = Rc::new(&conditions.run.turns - &BTreeSet::from([turn]));
            self.add(UnplayedPath { run, ending: None, history });
        }
    }

    fn into_report(mut self) -> FailureReport {
        let all = || (0..).zip(self.first.branches());
        let may_fail = |it: &Branch| !it.wait && it.kind != Some(BranchKind::Deliver);
        let missed = all().filter(|(at, it)| may_fail(it) && !self.reached.contains(at));
        self.found.not_reached = missed.map(|(_, branch)| branch.name.clone()).collect();
        for (at, Branch { name, .. }) in all() {
            let result = match [true, false].map(|it| self.if_results.contains(&(at, it))) {
                [true, false] => true,
                [false, true] if !self.found.not_reached.contains(name) => false,
                _ => continue,
            };
            self.found.notes.push(format!(
                "The `if` of {name} is {result} in every path. To try the other way, give --input, \
                 --output or --signal."
            ));
        }
        FailureReport { tried: self.progress.tried, ..self.found }
    }
}
