//! Drives the machine through one run.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
    sync::Arc,
};

use handfast_core::{
    id::{RequestId, RunId},
    limits::OUTPUT_BYTES_MAX,
    machine::{Machine, Output},
    plan::{CallContext, Kind, Verb},
    transaction::{
        self, AckWhen, Activity, Command, Decision, Effect, Fate, Index, Input, Known, Live,
        Record, Saved, Timer, Transaction, WaitsFor,
    },
    vote::Proof,
};
use handfast_node_coordinator::{Begin, Filling, abort_reason, verdict};
use handfast_saga::{signals::accepts, span};
use handfast_wire::Branch;

use super::{
    GID, Report, ReportLine, RunEnd, SagaTest, Signal, StartValues, StepResult, StuckBranch,
    scenario::{CallRole, Script, Target, name_of},
};

pub(super) const RUN: RunId = RunId { epoch: 1, number: 0 };
/// A call that is not stuck after so many attempts would be tried for ever.
const ATTEMPTS_MAX: u32 = 1_000;

#[derive(Clone)]
enum PlannedEvent {
    Input(Box<Input>),
    Signal(Signal),
}

/// What is done before the next event.
#[derive(Clone)]
enum PendingWork {
    Effect(Box<Effect>),
    WaitBegins(Index),
}

/// The moment before a branch or item first does something. A run can go several ways from there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Turn {
    pub(super) target: Target,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Stage {
    /// Its conditions are evaluated.
    Check,
    /// Its do, try or prepare.
    Action,
    Poll,
    Wait,
    Undo,
}

/// What the simulation remembers of a branch.
#[derive(Clone, Default)]
pub(super) struct BranchState {
    /// The length of its list.
    pub(super) items: usize,
    /// Whether its last call got no result, because the service is away or still works.
    pub(super) is_silent: bool,
    /// Whether the script has further responses for its last call.
    pub(super) has_more_responses: bool,
    /// The signal that a wait was sent.
    pub(super) signal: Option<String>,
}

/// A run under way.
#[derive(Clone)]
pub(super) struct Run<'a> {
    pub(super) test: &'a SagaTest,
    pub(super) script: Script,
    pub(super) values: Rc<StartValues>,
    pub(super) saved: Saved,
    pub(super) live: Live,
    pub(super) now_ms: u64,
    pending: VecDeque<PendingWork>,
    /// By their times, and then in the order in which they were planned.
    events: BTreeMap<(u64, usize), PlannedEvent>,
    planned: usize,
    /// How many inputs the machine has taken.
    pub(super) inputs: usize,
    /// The signals that are sent when a wait wants them.
    unsent: Vec<Signal>,
    pub(super) report: Report,
    /// Whether the report gets its entries.
    pub(super) has_entries: bool,
    pub(super) notes: BTreeSet<String>,
    /// The place of each call among the entries.
    pub(super) entries: BTreeMap<(Target, &'static str), usize>,
    pub(super) responses_used: BTreeMap<(Target, CallRole), usize>,
    pub(super) branch_states: Vec<BranchState>,
    /// The work that services have done, and not undone.
    pub(super) effects: BTreeSet<Target>,
    /// The steps, items and waits that have begun, in their order.
    pub(super) begun: Vec<Target>,
    pub(super) turns: BTreeSet<Turn>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        test: &'a SagaTest,
        script: Script,
        values: Rc<StartValues>,
        begin: Begin,
    ) -> Self {
        let mut run = Self {
            test,
            script,
            values,
            saved: Saved::default(),
            live: Live::default(),
            now_ms: test.start_ms,
            pending: VecDeque::new(),
            events: BTreeMap::new(),
            planned: 0,
            inputs: 0,
            unsent: Vec::new(),
            report: Report::default(),
            has_entries: true,
            notes: BTreeSet::new(),
            entries: BTreeMap::new(),
            responses_used: BTreeMap::new(),
            branch_states: vec![BranchState::default(); test.definition.branches.len()],
            effects: BTreeSet::new(),
            begun: Vec::new(),
            turns: BTreeSet::new(),
        };
        for (after_ms, signal) in run.script.signals.clone() {
            match after_ms {
                Some(after_ms) => run.plan(after_ms, PlannedEvent::Signal(signal)),
                None => run.unsent.push(signal),
            }
        }
        let Begin { branches, terms, timeout_ms, fingerprint, .. } = begin;
        run.step(Input::Begin(transaction::Begin {
            request: RequestId(0),
            run: RUN,
            fingerprint,
            branches,
            one_phase: false,
            timeout_ms,
            ack: AckWhen::Applied,
            hold: false,
            in_order: false,
            protocol: None,
            terms,
        }));
        run
    }

    /// Plays until the next turn; `None` if the run has ended.
    pub(super) fn advance(&mut self) -> Option<Turn> {
        while !self.saved.known.as_ref().is_some_and(|known| known.finished) {
            let turn = self.pending.front().and_then(|work| self.turn_of(work));
            if turn.is_some_and(|turn| self.turns.insert(turn)) {
                return turn;
            }
            if let Some(Turn { target, stage: Stage::Action | Stage::Wait }) = turn
                && [target, (target.0, None)].iter().any(|it| self.script.expired.contains(it))
            {
                self.answer(0, Timer::Deadline(RUN).into());
            }
            match self.pending.pop_front() {
                Some(PendingWork::Effect(effect)) => self.carry_out(*effect),
                Some(PendingWork::WaitBegins(_)) => {}
                None => self.next_event()?,
            }
        }
        None
    }

    fn turn_of(&self, work: &PendingWork) -> Option<Turn> {
        let effect = match work {
            PendingWork::WaitBegins(at) => {
                return Some(Turn { target: (*at, None), stage: Stage::Wait });
            }
            PendingWork::Effect(effect) => &**effect,
        };
        let is_polled = |at| self.saved.known.as_ref().is_some_and(|it| it.polling(at).is_some());
        let (branch, item, stage) = match *effect {
            Effect::Check { branch, .. } => (branch, None, Stage::Check),
            Effect::Call { branch, verb: Verb::Do, .. } if is_polled(branch) => {
                (branch, None, Stage::Poll)
            }
            Effect::Prepare { branch, .. }
            | Effect::Call { branch, verb: Verb::Do | Verb::Try, .. } => {
                (branch, None, Stage::Action)
            }
            Effect::CallItem { branch, ref item, verb: Verb::Do | Verb::Try, .. } => {
                (branch, Some(item.index), Stage::Action)
            }
            Effect::Call { branch, verb: Verb::Undo, .. }
            | Effect::CallItem { branch, verb: Verb::Undo, .. } => (branch, None, Stage::Undo),
            _ => return None,
        };
        Some(Turn { target: (branch, item), stage })
    }

    pub(super) fn next_effect(&self) -> Option<&Effect> {
        match self.pending.front()? {
            PendingWork::Effect(effect) => Some(effect),
            PendingWork::WaitBegins(_) => None,
        }
    }

    pub(super) fn next_check(&self) -> Option<(Index, &CallContext)> {
        let Effect::Check { branch, context, .. } = self.next_effect()? else { return None };
        Some((*branch, context))
    }

    /// `None` if there is no event left.
    fn next_event(&mut self) -> Option<()> {
        let next_ms = self.events.keys().next().map(|(at_ms, _)| *at_ms);
        if next_ms.is_none_or(|at_ms| at_ms > self.now_ms) && self.end_a_wait() {
            return Some(());
        }
        let ((at_ms, _), event) = self.events.pop_first()?;
        // A node repeats a stuck call for ever, but only another response could change anything.
        if let PlannedEvent::Input(input) = &event
            && let Input::Fired(Timer::Retry(_, at)) = **input
            && self.is_stuck(at)
            && !self.branch_states[usize::from(at)].has_more_responses
        {
            return Some(());
        }
        // The report shows the pause, and not the deadline that would end it if nobody acted.
        if let PlannedEvent::Input(input) = &event
            && let Input::Fired(Timer::Deadline(_)) = **input
            && let Some(known) = &self.saved.known
            && (0..).take(known.branches.len()).any(|at| known.is_paused(at))
        {
            return Some(());
        }
        self.now_ms = at_ms;
        match event {
            PlannedEvent::Input(input) => self.step(*input),
            PlannedEvent::Signal(signal) => self.send(signal, false),
        }
        Some(())
    }

    pub(super) fn branch(&self, at: Index) -> &'a Branch {
        &self.branches()[usize::from(at)]
    }

    pub(super) fn branches(&self) -> &'a [Branch] {
        &self.test.definition.branches
    }

    /// Gives the machine an input after this time.
    pub(super) fn answer(&mut self, after_ms: u64, input: Input) {
        self.plan(after_ms, PlannedEvent::Input(input.into()));
    }

    fn plan(&mut self, after_ms: u64, event: PlannedEvent) {
        self.planned += 1;
        self.events.insert((self.now_ms.saturating_add(after_ms), self.planned), event);
    }

    /// Returns the new entry, if the report gets any.
    pub(super) fn note(
        &mut self,
        action: &'static str,
        branch: String,
        result: String,
    ) -> Option<&mut ReportLine> {
        let after_ms = self.now_ms - self.test.start_ms;
        let entry = ReportLine { after_ms, action, branch, result, ..ReportLine::default() };
        self.report.entries.extend(self.has_entries.then_some(entry));
        self.report.entries.last_mut()
    }

    fn step(&mut self, input: Input) {
        self.inputs += 1;
        let mut out = Output::new();
        Transaction::step(&self.saved, &mut self.live, input, &mut out);
        let (records, effects, _) = out.into_parts();
        for record in records {
            Transaction::apply(&mut self.saved, &record);
            self.note_record(&record);
        }
        for effect in effects {
            match effect {
                Effect::Arm { timer, after_ms } => self.answer(after_ms, timer.into()),
                Effect::ArmAt { timer, at_ms } => {
                    self.answer(at_ms.saturating_sub(self.now_ms), timer.into());
                }
                other => self.pending.push_back(PendingWork::Effect(other.into())),
            }
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        let Effect::Check { run, branch, mut context } = effect else {
            return self.respond(effect);
        };
        if self.script.unmet.contains(&branch) {
            let rules = Arc::make_mut(&mut context.plan).terms.rules.iter_mut();
            for require in rules.filter(|(at, _)| *at == branch).flat_map(|it| &mut it.1.require) {
                let that = std::mem::replace(&mut require.that, "false".into());
                require.reason.get_or_insert_with(|| format!("`{that}` is false"));
            }
        }
        let known = self.saved.known.as_ref();
        let filling = Filling::of(GID, known, context).at(known, branch, None);
        let verdict = verdict(&filling, branch, self.now_ms);
        self.answer(0, Input::Checked { run, branch, verdict });
    }

    /// The steps that an abort has yet to undo, and that hold up those before them.
    pub(super) fn steps_to_undo(&self) -> Vec<Index> {
        let Some(known) = &self.saved.known else { return Vec::new() };
        let is_left = |at: &Index| {
            known.kind(*at) == Kind::Step && known.is_pending(*at) && !known.is_passed_over(*at)
        };
        (0..).take(known.branches.len()).filter(is_left).collect()
    }

    /// Records that these steps are undone, without their calls, unless one is under way.
    pub(super) fn skip_undos(&mut self, steps: &[Index]) {
        for &branch in steps.iter().filter(|at| self.live.activity(**at) == Activity::Idle) {
            Transaction::apply(&mut self.saved, &Record::Applied { branch, tried: None });
            self.effects.retain(|(at, _)| *at != branch);
        }
    }

    fn note_record(&mut self, record: &Record) {
        let branches = self.branches();
        let name = |at: &Index| name_of(branches, (*at, None));
        match record {
            Record::Skipped { branch, .. } => {
                self.note("skip", name(branch), "its `if` is false".into());
            }
            Record::Waiting { branch, until_ms, .. } => {
                let signals = branches[usize::from(*branch)].signal_names();
                let time = until_ms.map(|at_ms| span(at_ms.saturating_sub(self.now_ms)));
                let awaited = match (signals.join(" or "), time) {
                    (_, Some(time)) if signals.is_empty() => format!("for {time}"),
                    (signals, Some(time)) => format!("for {signals}, within {time}"),
                    (signals, None) => format!("for {signals}"),
                };
                if self.branch(*branch).wait {
                    self.begun.push((*branch, None));
                    self.pending.push_back(PendingWork::WaitBegins(*branch));
                }
                self.note("wait", name(branch), awaited);
            }
            Record::TimedOut { branch } => _ = self.note("wait", name(branch), "timed out".into()),
            Record::Listed { branch, items } => {
                self.branch_states[usize::from(*branch)].items = items.len();
            }
            Record::Decided { decision: Decision::Commit, .. } => {
                self.note("decide", String::new(), "commit".into());
            }
            Record::Decided { decision: Decision::Abort(reason), .. } => {
                self.report.reason = Some(abort_reason(reason));
                self.note("decide", String::new(), format!("abort [{}]", reason.refusal.code));
            }
            _ => {}
        }
    }

    /// Sends a signal that a wait wants now. Returns whether there was one.
    fn end_a_wait(&mut self) -> bool {
        let Some(known) = &self.saved.known else { return false };
        let waits = known.waiting().filter(|(_, wait)| wait.what == WaitsFor::Signal);
        for at in Vec::from_iter(waits.map(|(at, _)| at)) {
            let names = self.branches()[usize::from(at)].signal_names();
            let made_up = |name: &String| Signal { name: name.clone(), ..Signal::default() };
            let given = self.unsent.iter().position(|signal| names.contains(&signal.name));
            let is_sent = self.branch_states[usize::from(at)].signal.is_some();
            let (signal, is_accepted) = match (self.script.result((at, None)), given) {
                (Some(_), _) | (None, None)
                    if is_sent && self.script.signal_data.contains_key(&at) =>
                {
                    continue;
                }
                (Some(StepResult::Signal(name)), _) => (made_up(name), true),
                (Some(_), _) => continue,
                (None, Some(given)) => (self.unsent.remove(given), false),
                (None, None) if self.script.ends_waits => (made_up(&names[0]), true),
                (None, None) => continue,
            };
            self.send(signal, is_accepted);
            let still_waits = self.saved.known.as_ref().is_some_and(|it| it.waits(at).is_some());
            if !is_accepted || !still_waits {
                return true;
            }
        }
        false
    }

    fn send(&mut self, Signal { name, data, .. }: Signal, is_accepted: bool) {
        let branches = self.branches();
        let waits = (0..).zip(branches).filter(|(_, it)| it.signal_names().contains(&name));
        let is_over =
            |at: &Index| self.saved.known.as_ref().is_some_and(|it| it.output(*at).is_some());
        let wait = waits.clone().find(|(at, _)| !is_over(at)).or(waits.last());
        let (at, wait) = wait.expect("the name is checked");
        let plan =
            self.saved.known.as_ref().and_then(|known| known.plan.clone()).unwrap_or_default();
        let data = data.or_else(|| self.script.signal_data.get(&at).cloned());
        let is_accepted = is_accepted && data.is_none();
        let data = data.unwrap_or_else(|| self.signal_data(wait, &name, &plan.terms.input));
        let text = data.to_string();
        let judge = |accept: &String| {
            accepts(accept, &name, &text, &plan.terms.input)
                .map_err(|why| format!("`accept` fails: {why}"))
        };
        let judged = match text.len() {
            ..=OUTPUT_BYTES_MAX => {
                wait.accept.as_ref().filter(|_| !is_accepted).map_or(Ok(true), judge)
            }
            bytes => Err(format!("its data has {bytes} bytes; the limit is {OUTPUT_BYTES_MAX}")),
        };
        let result = match &judged {
            Ok(true) => name.clone(),
            Ok(false) => format!("{name} is ignored"),
            Err(why) => format!("{name} is refused: {why}"),
        };
        if let Some(entry) = self.note("signal", wait.name.clone(), result) {
            entry.body = Some(data);
        }
        self.branch_states[usize::from(at)].signal = Some(name.clone());
        if judged == Ok(true) {
            let command = Command::Signal { name, data: Proof(text), now_ms: self.now_ms };
            self.step(Input::Command { request: RequestId(1), command, reason: String::new() });
        }
    }

    fn is_stuck(&self, at: Index) -> bool {
        let fate = self.saved.known.as_ref().map(|known| &known.branches[usize::from(at)].fate);
        let attempts = self.live.progress.get(usize::from(at)).map_or(0, |it| it.calls());
        matches!(fate, Some(Fate::Stuck(_))) || attempts >= ATTEMPTS_MAX
    }

    /// The report of a run that has ended.
    pub(super) fn conclude(&mut self) -> Report {
        let mut report = std::mem::take(&mut self.report);
        let unsent = self.unsent.iter().map(|it| format!("No wait wanted the signal {}.", it.name));
        report.notes.extend(self.notes.iter().cloned().chain(unsent));
        report.not_reached = self.failures_not_reached();
        let Some(known) = &self.saved.known else {
            // Only reads were prepared, or the first vote was no: nothing is recorded then.
            let is_refused =
                self.script.results.values().any(|it| !matches!(it, StepResult::Output(_)));
            report.outcome = if is_refused { RunEnd::Aborted } else { RunEnd::Committed };
            return report;
        };
        let stuck =
            (0..).take(known.branches.len()).filter(|at| !known.finished && self.is_stuck(*at));
        let stuck = Vec::from_iter(stuck);
        report.stuck = stuck.iter().map(|at| self.stuck_branch(known, *at)).collect();
        if let Some(Decision::Abort(_)) = known.decision {
            let left = self.effects.iter().filter(|(at, _)| !stuck.contains(at));
            report.not_undone = left.map(|it| name_of(self.branches(), *it)).collect();
        }
        report.outcome = match known.decision {
            _ if !stuck.is_empty() => RunEnd::Stuck,
            Some(Decision::Commit) => RunEnd::Committed,
            Some(Decision::Abort(_)) => RunEnd::Aborted,
            None => RunEnd::Waiting,
        };
        report
    }

    fn failures_not_reached(&self) -> Vec<String> {
        let reached = || self.begun.iter().chain(self.entries.keys().map(|(target, _)| target));
        let is_reached = |(at, item): &Target| {
            reached().any(|it| it.0 == *at && (item.is_none() || it.1 == *item))
        };
        let failures = self.script.failures().into_iter();
        let unmet = self.script.unmet.iter().map(|at| (*at, None));
        let unmet =
            unmet.filter(|&target| !self.turns.contains(&Turn { target, stage: Stage::Check }));
        let missed = failures.filter(|target| !is_reached(target)).chain(unmet);
        missed.map(|target| name_of(self.branches(), target)).collect()
    }

    fn stuck_branch(&self, known: &Known, at: Index) -> StuckBranch {
        let is_silent = self.branch_states[usize::from(at)].is_silent;
        let must_succeed = known.decision.is_none() && known.is_past_no_return();
        StuckBranch {
            branch: name_of(self.branches(), (at, None)),
            why: known.last_answer(&self.live, at).unwrap_or_default().into(),
            is_accepted: known.is_passed_over(at)
                || is_silent && must_succeed && !known.is_wait(at),
        }
    }
}
