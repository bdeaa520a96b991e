//! Drives the machine through one run.

use std::collections::{BTreeMap, BTreeSet};

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    transaction::{
        self, AckWhen, Command, Decision, Effect, Fate, Index, Input, Known, Live, Record, Saved,
        Timer, Transaction, WaitsFor,
    },
    vote::Proof,
};
use handfast_saga::{signals::accepts, span};
use handfast_wire::Branch;

use super::{
    GID, Report, ReportLine, RunEnd, SagaTest, Signal, StepResult, StuckBranch, examples,
    scenario::{Script, Target, name_of},
};
use crate::coordinator::{Begin, Filling, abort_reason, verdict};

pub(super) const RUN: RunId = RunId { epoch: 1, number: 0 };
/// A call that is not stuck after so many attempts would be tried for ever.
const ATTEMPTS_MAX: u32 = 1_000;

enum PlannedEvent {
    Input(Box<Input>),
    Signal(Signal),
}

/// A run under way.
pub(super) struct Run<'a> {
    pub(super) test: &'a SagaTest,
    pub(super) script: &'a Script,
    pub(super) saved: Saved,
    live: Live,
    pub(super) now_ms: u64,
    /// By their times, and then in the order in which they were planned.
    events: BTreeMap<(u64, usize), PlannedEvent>,
    planned: usize,
    /// The signals that are sent when a wait wants them.
    unsent: Vec<Signal>,
    pub(super) report: Report,
    /// The place of each call among the entries.
    pub(super) entries: BTreeMap<(Target, &'static str), usize>,
    /// The work that services have done, and not undone.
    pub(super) effects: BTreeSet<Target>,
    /// The steps, items and waits for signals that have begun, in their order.
    pub(super) begun: Vec<Target>,
}

impl<'a> Run<'a> {
    pub(super) fn new(test: &'a SagaTest, script: &'a Script) -> Self {
        let mut run = Self {
            test,
            script,
            saved: Saved::default(),
            live: Live::default(),
            now_ms: test.start_ms,
            events: BTreeMap::new(),
            planned: 0,
            unsent: Vec::new(),
            report: Report::default(),
            entries: BTreeMap::new(),
            effects: BTreeSet::new(),
            begun: Vec::new(),
        };
        for (after_ms, signal) in script.signals.iter().cloned() {
            match after_ms {
                Some(after_ms) => run.plan(after_ms, PlannedEvent::Signal(signal)),
                None => run.unsent.push(signal),
            }
        }
        run
    }

    /// Returns the report, and what has begun.
    pub(super) fn play(mut self, begin: Begin) -> (Report, Vec<Target>) {
        let Begin { branches, terms, timeout_ms, fingerprint, .. } = begin;
        self.step(Input::Begin(transaction::Begin {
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
        while !self.saved.known.as_ref().is_some_and(|known| known.finished) {
            let next_ms = self.events.keys().next().map(|(at_ms, _)| *at_ms);
            if next_ms.is_none_or(|at_ms| at_ms > self.now_ms) && self.end_a_wait() {
                continue;
            }
            let Some(((at_ms, _), event)) = self.events.pop_first() else { break };
            if let PlannedEvent::Input(input) = &event
                && matches!(**input, Input::Fired(Timer::Retry(_, at)) if self.is_stuck(at))
            {
                continue;
            }
            self.now_ms = at_ms;
            match event {
                PlannedEvent::Input(input) => self.step(*input),
                PlannedEvent::Signal(signal) => self.send(signal, false),
            }
        }
        self.conclude();
        (self.report, self.begun)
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

    pub(super) fn note(&mut self, action: &'static str, branch: String, result: String) {
        let after_ms = self.now_ms - self.test.start_ms;
        self.report.entries.push(ReportLine {
            after_ms,
            action,
            branch,
            result,
            ..ReportLine::default()
        });
    }

    fn step(&mut self, input: Input) {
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
                Effect::Check { run, branch, context } => {
                    let known = self.saved.known.as_ref();
                    let filling = Filling::of(GID, known, context).at(known, branch, None);
                    let verdict = verdict(&filling, branch, self.now_ms);
                    self.answer(0, Input::Checked { run, branch, verdict });
                }
                call => self.respond(call),
            }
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
                self.begun.extend((!signals.is_empty()).then_some((*branch, None)));
                self.note("wait", name(branch), awaited);
            }
            Record::TimedOut { branch } => self.note("wait", name(branch), "timed out".into()),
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
            let (signal, is_accepted) = match (self.script.result((at, None)), given) {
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
        let (_, wait) = wait.expect("the name is checked");
        let data = data.unwrap_or_else(|| examples::output(branches, wait, &name, self.now_ms));
        let plan =
            self.saved.known.as_ref().and_then(|known| known.plan.clone()).unwrap_or_default();
        let judge = |accept: &String| accepts(accept, &name, &data.to_string(), &plan.terms.input);
        let judged = wait.accept.as_ref().filter(|_| !is_accepted).map_or(Ok(true), judge);
        let result = match &judged {
            Ok(true) => name.clone(),
            Ok(false) => format!("{name} is ignored"),
            Err(why) => format!("{name} is refused: `accept` fails: {why}"),
        };
        self.note("signal", wait.name.clone(), result);
        let text = Proof(data.to_string());
        self.report.entries.last_mut().expect("it was just added").body = Some(data);
        if judged == Ok(true) {
            let command = Command::Signal { name, data: text, now_ms: self.now_ms };
            self.step(Input::Command { request: RequestId(1), command, reason: String::new() });
        }
    }

    fn is_stuck(&self, at: Index) -> bool {
        let fate = self.saved.known.as_ref().map(|known| &known.branches[usize::from(at)].fate);
        let attempts = self.live.progress.get(usize::from(at)).map_or(0, |it| it.calls());
        matches!(fate, Some(Fate::Stuck(_))) || attempts >= ATTEMPTS_MAX
    }

    fn conclude(&mut self) {
        let unsent = self.unsent.iter().map(|it| format!("No wait wanted the signal {}.", it.name));
        self.report.notes.extend(unsent);
        let reached = || self.begun.iter().chain(self.entries.keys().map(|(target, _)| target));
        let is_reached = |(at, item): &Target| {
            reached().any(|it| it.0 == *at && (item.is_none() || it.1 == *item))
        };
        let failures =
            self.script.results.iter().filter(|(_, it)| !matches!(it, StepResult::Output(_)));
        let missed = failures.map(|(target, _)| target).filter(|target| !is_reached(target));
        self.report.not_reached = missed.map(|target| name_of(self.branches(), *target)).collect();
        let Some(known) = self.saved.known.clone() else {
            // Only reads were prepared, or the first vote was no: nothing is recorded then.
            let is_refused =
                self.script.results.values().any(|it| !matches!(it, StepResult::Output(_)));
            self.report.outcome = if is_refused { RunEnd::Aborted } else { RunEnd::Committed };
            return;
        };
        let stuck =
            (0..).take(known.branches.len()).filter(|at| !known.finished && self.is_stuck(*at));
        let stuck = Vec::from_iter(stuck);
        self.report.stuck = stuck.iter().map(|at| self.stuck_branch(&known, *at)).collect();
        if let Some(Decision::Abort(_)) = known.decision {
            let left = self.effects.iter().filter(|(at, _)| !stuck.contains(at));
            self.report.not_undone = left.map(|it| name_of(self.branches(), *it)).collect();
        }
        self.report.outcome = match known.decision {
            _ if !stuck.is_empty() => RunEnd::Stuck,
            Some(Decision::Commit) => RunEnd::Committed,
            Some(Decision::Abort(_)) => RunEnd::Aborted,
            None => RunEnd::Waiting,
        };
    }

    fn stuck_branch(&self, known: &Known, at: Index) -> StuckBranch {
        let given = self.script.results.iter().find(|((branch, _), _)| *branch == at);
        let is_silent = matches!(given, Some((_, StepResult::Timeout | StepResult::LostResponse)));
        let must_succeed = known.decision.is_none() && known.is_past_no_return();
        StuckBranch {
            branch: name_of(self.branches(), (at, None)),
            why: known.last_answer(&self.live, at).unwrap_or_default().into(),
            is_accepted: known.is_passed_over(at)
                || is_silent && must_succeed && !known.is_wait(at),
        }
    }
}
