//! One try on the production machine: it charges, may wait for a signal, and announces its abort.
//! Each try has a log of its own, because in a spread cluster another node may hold it.

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::{Call, Calls, Kind, Patience, Planned, Terms, Verb},
    rules::{Rules, Verdict},
    transaction::{
        AckWhen, Answer, Begin, Branch, Command, Effect, Index, Input, Known, Live, NextTry,
        Record, Saved, Transaction,
    },
    vote::Ack,
    work::Work,
};

use super::world::Mistake;

pub const CHARGE: Index = 0;
pub const NOTICE: Index = 1;
const WAIT: Index = 2;
pub const SIGNAL: &str = "approved";

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Run {
    saved: Saved,
    /// The state in the log, while that lacks lazy records.
    pub behind: Option<Saved>,
    pub live: Live,
    pub call: Option<Verb>,
}

fn branch(at: Index, planned: Planned) -> Branch {
    Branch { name: at.to_string(), resource: String::new(), planned }
}

fn calls(kind: Kind, undo: Option<Call>) -> Planned {
    let patience = Patience { attempts: Some(1), ..Patience::STEP };
    Planned { kind, patience, ..Work::Calls(Calls { undo, ..Calls::default() }.into()).into() }
}

fn command(command: Command) -> Input {
    Input::Command { request: RequestId(1), command, reason: String::new() }
}

impl Run {
    pub fn begin(id: RunId, waits: bool) -> Self {
        let mut branches = vec![
            branch(CHARGE, calls(Kind::Step, Some(Call::default()))),
            branch(NOTICE, calls(Kind::Deliver, None)),
        ];
        let mut terms = Terms { saga: Some("order@1".into()), ..Terms::default() };
        terms.rules.push((CHARGE, Rules { reply_within_ms: Some(1), ..Rules::default() }));
        terms.rules.push((NOTICE, Rules { on_abort: true, ..Rules::default() }));
        if waits {
            branches.push(branch(WAIT, Planned { after: vec![CHARGE], ..Planned::wait() }));
            let wait = Rules { wait: true, signal: Some(SIGNAL.into()), ..Rules::default() };
            terms.rules.push((WAIT, wait));
        }
        let mut run = Self::default();
        run.input(Input::Begin(Begin {
            request: RequestId(1),
            run: id,
            fingerprint: String::new(),
            branches,
            one_phase: false,
            timeout_ms: 0,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(terms),
        }));
        // The model's callers look at the state instead of waiting.
        run.live.waiters.clear();
        run
    }

    pub fn known(&self) -> &Known {
        self.saved.known.as_ref().unwrap()
    }

    pub fn stored(&self) -> &Known {
        self.behind.as_ref().unwrap_or(&self.saved).known.as_ref().unwrap()
    }

    pub fn input(&mut self, input: Input) -> Option<Answer> {
        let mut out = Output::new();
        Transaction::step(&self.saved, &mut self.live, input, &mut out);
        self.carry_out(out)
    }

    pub fn command(&mut self, given: Command) -> Option<Answer> {
        self.input(command(given))
    }

    /// Returns whether a next try is recorded now.
    pub fn record_restart(&mut self, mistake: Option<Mistake>) -> bool {
        let next = Box::new(NextTry { gid: String::new(), version: 1, at_ms: 0 });
        let restarted = Record::Restarted { next: next.clone(), reason: String::new() };
        let mut out = Output::new();
        match mistake.filter(|_| self.known().next_try().is_none()) {
            Some(Mistake::UndosNotAwaited) if self.call == Some(Verb::Undo) => {
                out.force(Record::Skipped { branch: NOTICE, cancelled: Some(String::new()) });
                out.force(restarted);
            }
            Some(Mistake::DeliveriesKept) => out.force(restarted),
            Some(Mistake::LazyRecord) => {
                let mut right = Output::new();
                let input = command(Command::Restart(next));
                Transaction::step(&self.saved, &mut self.live, input, &mut right);
                right.into_parts().0.into_iter().for_each(|record| out.note(record));
            }
            _ => return self.command(Command::Restart(next)) == Some(Answer::Taken),
        }
        self.carry_out(out);
        self.known().next_try().is_some()
    }

    pub fn crash(&mut self) {
        let saved = self.behind.take().unwrap_or_else(|| self.saved.clone());
        *self = Self { saved, ..Self::default() };
        let mut out = Output::new();
        Transaction::restart(&self.saved, &mut self.live, &mut out);
        self.carry_out(out);
    }

    fn carry_out(&mut self, out: Output<Transaction>) -> Option<Answer> {
        let (records, effects, is_forced) = out.into_parts();
        if is_forced {
            self.behind = None;
        } else if !records.is_empty() && self.behind.is_none() {
            self.behind = Some(self.saved.clone());
        }
        for record in &records {
            assert_eq!(Transaction::check(&self.saved, record), Ok(()), "{record}");
            self.saved.apply(record);
        }
        let mut last_answer = None;
        for effect in effects {
            match effect {
                Effect::Call { verb, .. } => self.call = Some(verb),
                Effect::Reply { answer, .. } => last_answer = Some(answer),
                Effect::Check { run, branch, .. } => {
                    let verdict = Verdict::Go { now_ms: 0, until_ms: None };
                    self.input(Input::Checked { run, branch, verdict });
                }
                Effect::HandOver { run, branch } => {
                    self.input(Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 });
                }
                _ => {}
            }
        }
        last_answer
    }
}
