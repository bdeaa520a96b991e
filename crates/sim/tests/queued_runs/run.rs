//! One queued run on the production machine, with its log and the calls that have left.

use std::{collections::BTreeSet, sync::Arc};

use handfast_core::{
    id::RequestId,
    machine::{Machine, Output, Summary},
    plan::Verb,
    rules::Verdict,
    transaction::{
        Begin, Command, Effect, Index, Input, Known, Live, Record, Saved, Timer, Transaction,
    },
    vote::{Ack, Proof, Reply, Vote},
};

use super::world::{FITS, Mistake, NOT_EARLY};

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Run {
    saved: Saved,
    /// The state in the log, while that lacks lazy records.
    pub behind: Option<Saved>,
    live: Live,
    /// The responses to the calls under way, and the timers of delayed deliveries.
    pub pending: BTreeSet<Input>,
    /// Whether `LeftQueue` is durable. The invariants do not rely on the machine's own flag.
    pub has_begun: bool,
    pub violated: Option<&'static str>,
}

impl Run {
    /// With `is_cut`, the write ends after `Begun`, and the caller must restart the run.
    pub fn start(begin: Begin, is_cut: bool) -> Self {
        let mut run = Self::default();
        let mut out = run.step(Input::Begin(begin));
        if is_cut {
            let begun = std::mem::take(&mut out).into_parts().0.remove(0);
            out.force(begun);
        }
        run.carry_out(out);
        run
    }

    pub fn known(&self) -> &Known {
        self.saved.known.as_ref().unwrap()
    }

    pub fn stored(&self) -> &Known {
        self.behind.as_ref().unwrap_or(&self.saved).known.as_ref().unwrap()
    }

    pub fn summary(&self) -> Summary {
        self.saved.summary()
    }

    /// Whether the log's index lists it as queued.
    pub fn is_listed_as_queued(&self) -> bool {
        self.summary().state == Known::QUEUED
    }

    pub fn input(&mut self, input: Input) {
        let out = self.step(input);
        self.carry_out(out);
    }

    pub fn command(&mut self, command: Command) {
        self.input(Input::Command { request: RequestId(1), command, reason: String::new() });
    }

    pub fn leave_queue(&mut self, mistake: Option<Mistake>) {
        let mut out = self.step(Input::LeaveQueue { run: self.known().run, now_ms: 0 });
        if mistake == Some(Mistake::LazyLeftQueue) {
            let (records, effects, _) = std::mem::take(&mut out).into_parts();
            records.into_iter().for_each(|record| out.note(record));
            effects.into_iter().for_each(|effect| out.effect(effect));
        }
        self.carry_out(out);
    }

    /// Continues from the log, without the records that were not synced.
    pub fn restart(&mut self, mistake: Option<Mistake>) {
        if let Some(stored) = self.behind.take() {
            self.saved = stored;
        }
        self.live = Live::default();
        self.pending.clear();
        let mut saved = self.saved.clone();
        if mistake == Some(Mistake::RestartBegins) {
            let plan = saved.known.as_mut().unwrap().plan.as_mut().unwrap();
            Arc::make_mut(plan).terms.queue = None;
        }
        let mut out = Output::new();
        Transaction::restart(&saved, &mut self.live, &mut out);
        if mistake == Some(Mistake::RestartAssumesCall) && self.known().is_queued() {
            self.live.progress[0].may_be_done = true;
        }
        self.carry_out(out);
    }

    fn step(&mut self, input: Input) -> Output<Transaction> {
        let mut out = Output::new();
        Transaction::step(&self.saved, &mut self.live, input, &mut out);
        out
    }

    fn carry_out(&mut self, out: Output<Transaction>) {
        let (records, effects, is_forced) = out.into_parts();
        if is_forced {
            self.behind = None;
        } else if !records.is_empty() && self.behind.is_none() {
            self.behind = Some(self.saved.clone());
        }
        for record in &records {
            if Transaction::check(&self.saved, record).is_err() {
                self.violated = Some(FITS);
                return;
            }
            self.saved.apply(record);
            self.has_begun |= is_forced && matches!(record, Record::LeftQueue { .. });
        }
        for effect in effects {
            if !self.has_begun && !self.is_allowed_without_lock(&effect) {
                self.violated = Some(NOT_EARLY);
            }
            self.send(effect);
        }
    }

    fn is_allowed_without_lock(&self, effect: &Effect) -> bool {
        let announces_abort = |branch: Index| {
            let plan = self.known().plan.as_ref().unwrap();
            self.stored().decision.is_some()
                && plan.terms.rules.iter().any(|(at, rules)| *at == branch && rules.on_abort)
        };
        match effect {
            Effect::Reply { .. } | Effect::Close { .. } => true,
            Effect::Call { branch, verb: Verb::Deliver, .. } => announces_abort(*branch),
            Effect::HandOver { .. } => self.stored().decision.is_some(),
            _ => false,
        }
    }

    fn send(&mut self, effect: Effect) {
        let response = match effect {
            Effect::Call { run, branch, verb: Verb::Do, .. } => {
                Input::Answered { run, branch, reply: Reply::Done(Proof::default()), took_ms: 0 }
            }
            Effect::Call { run, branch, .. }
            | Effect::HandOver { run, branch }
            | Effect::Commit { run, branch, .. }
            | Effect::Abort { run, branch, .. } => {
                Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 }
            }
            Effect::Prepare { run, branch, .. } => {
                Input::Voted { run, branch, vote: Vote::Yes(Proof::default()), tried: None }
            }
            Effect::Check { run, branch, .. } => {
                let is_delayed = self.known().rules(branch).is_some_and(|it| it.time.is_some());
                let verdict = Verdict::Go { now_ms: 0, until_ms: is_delayed.then_some(1) };
                Input::Checked { run, branch, verdict }
            }
            Effect::ArmAt { timer: timer @ Timer::Due(..), .. } => timer.into(),
            _ => return,
        };
        self.pending.insert(response);
    }
}
