//! The production machine, its log, and its calls. The model of sessions has the faults of calls.

use handfast_core::{
    id::{RequestId, RunId},
    lease::{LeaseId, LeasedName},
    machine::{Machine, Output},
    plan::{Kind, Planned, Terms},
    transaction::{
        AckWhen, Begin, Branch, Case, CaseBranch, Command, Decision, Effect, Input, LeasedDecision,
        Live, Reason, Saved, Timer, Transaction, Voted,
    },
    vote::{Ack, Cause, Proof, Refusal, Vote},
    work,
};

use super::{Check, State, Way, Work};
use crate::{mutants::Functions, world::commits};

const REQUEST: RequestId = RequestId(1);

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub saved: Saved,
    pub live: Live,
    /// What a crash leaves of `saved`.
    durable: Saved,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Call {
    Vote,
    Commit,
    Abort,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Event {
    Leased {
        commits: bool,
        has_second: bool,
        is_applied: bool,
    },
    Open,
    Commit,
    Deadline,
    /// Whether the branch is prepared.
    Voted(u8, bool),
    /// Whether the branch has ended as it was told.
    Acked(u8, bool),
    Restart,
}

impl Node {
    pub fn commits(&self) -> Option<bool> {
        self.saved.known.as_ref().and_then(commits)
    }

    pub fn commits_durably(&self) -> bool {
        self.durable.known.as_ref().and_then(commits) == Some(true)
    }

    pub fn is_undecided(&self) -> bool {
        self.saved.known.is_some() && self.commits().is_none()
    }

    /// How many branches its record names.
    pub fn branches(&self) -> usize {
        self.saved.known.as_ref().map_or(0, |known| known.branches.len())
    }

    fn turn(&mut self, run: RunId, event: Event) -> Vec<(usize, Call)> {
        let mut out = Output::new();
        if let Some(input) = input(run, event) {
            Transaction::step(&self.saved, &mut self.live, input, &mut out);
        } else {
            (self.saved, self.live) = (self.durable.clone(), Live::default());
            if Transaction::is_open(&self.saved) {
                Transaction::restart(&self.saved, &mut self.live, &mut out);
            }
        }
        let (records, effects, is_forced) = out.into_parts();
        records.iter().for_each(|record| {
            Functions::<Transaction>::RIGHT.apply_checked(&mut self.saved, record)
        });
        if is_forced {
            self.durable = self.saved.clone();
        }
        // Reasons and repeated requests decide nothing.
        for known in [&mut self.saved.known, &mut self.durable.known].into_iter().flatten() {
            if let Some(decision @ Decision::Abort(_)) = &mut known.decision {
                *decision = abort();
            }
        }
        self.live.waiters.dedup();
        let call = |effect: &Effect| match *effect {
            Effect::Prepare { branch, .. } => Some((branch.into(), Call::Vote)),
            Effect::Commit { branch, .. } => Some((branch.into(), Call::Commit)),
            Effect::Abort { branch, .. } => Some((branch.into(), Call::Abort)),
            _ => None,
        };
        effects.iter().filter_map(call).collect()
    }
}

impl Check {
    pub(super) fn turn(&self, state: &mut State, event: Event) {
        let turn = |node: &mut Node, event: &Event| node.turn(self.run(), *event);
        for (at, call) in self.turns.take(&mut state.node, event, turn).iter() {
            state.calls[*at] = Some(*call);
            state.cut.is_first |= *call == Call::Commit && state.cut.closed != [false; 2];
        }
    }

    pub(super) fn answer(&self, state: &mut State, at: usize) {
        let (database, index) = (&mut state.databases[at], u8::from(at > 0));
        let event = match state.calls[at].take() {
            Some(Call::Vote) => Event::Voted(index, database.work == Work::Prepared),
            call => Event::Acked(index, database.finish(call == Some(Call::Commit))),
        };
        self.turn(state, event);
    }

    fn run(&self) -> RunId {
        let lease = LeaseId { epoch: 1, count: 0 };
        match self.case.way {
            Way::Opened => RunId { epoch: 1, number: 1 },
            _ => LeasedName { lease, number: 1_000, first: Some(0) }.run(),
        }
    }
}

fn refusal() -> Refusal {
    Refusal { code: String::new(), message: String::new(), cause: Cause::Business }
}

fn abort() -> Decision {
    Decision::Abort(Reason { branch: None, refusal: refusal() })
}

fn input(run: RunId, event: Event) -> Option<Input> {
    Some(match event {
        Event::Leased { commits, has_second, is_applied } => {
            let (decision, vote) =
                if commits { (Decision::Commit, Voted::Yes) } else { (abort(), Voted::Unknown) };
            let branch = |at: u8| {
                let (name, resource, proof) = (at.to_string(), at.to_string(), Proof::default());
                CaseBranch { name, resource, vote, proof, sql: None, tried: None }
            };
            let branches = (0..=u8::from(has_second)).map(branch).collect();
            let case = Case { run, fingerprint: "leased".into(), branches };
            Input::Leased(LeasedDecision { request: REQUEST, case, decision, is_applied }.into())
        }
        Event::Open => Input::Begin(opening(run)),
        Event::Commit => {
            Input::Command { request: REQUEST, command: Command::Commit, reason: String::new() }
        }
        Event::Deadline => Input::Fired(Timer::Deadline(run)),
        Event::Voted(branch, is_prepared) => {
            let vote = if is_prepared { Vote::Yes(Proof::default()) } else { Vote::No(refusal()) };
            Input::Voted { run, branch, vote, tried: None }
        }
        Event::Acked(branch, is_as_told) => {
            let ack = if is_as_told { Ack::Finished } else { Ack::Heuristic(String::new()) };
            Input::Acked { run, branch, ack, took_ms: 0 }
        }
        Event::Restart => return None,
    })
}

fn opening(run: RunId) -> Begin {
    let session = |name: &str| {
        let planned = Planned { kind: Kind::Prepare, ..work::Work::session().into() };
        Branch { name: name.into(), resource: name.into(), planned }
    };
    Begin {
        request: REQUEST,
        run,
        fingerprint: String::new(),
        branches: vec![session("0"), session("1")],
        one_phase: false,
        timeout_ms: 1,
        ack: AckWhen::Decided,
        hold: false,
        in_order: false,
        protocol: None,
        terms: Some(Terms { open: true, deadline_ms: Some(1), ..Terms::default() }),
    }
}
