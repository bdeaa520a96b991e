//! The node: turns of the production machine, its calls, and the way of commits through the gates.

use std::{fmt, mem, sync::Arc};

use handfast_core::{
    gate::{Gate, Key, Ticket},
    id::{RequestId, RunId},
    machine::{Machine, Output},
    transaction::{
        AckWhen, Answer, Begin, Branch, Decision, Effect, Fate, Index, Input, Live, Saved,
        Transaction,
    },
    vote::{Ack, Cause, Proof, Refusal, Vote},
    work::{Sql, Statement, Work},
};

use super::{
    Mistake, Situation,
    database::{Op, Said, Verb},
    locking::Locks,
    world::{DATABASES, Event, World},
};
use crate::{mutants::Functions, sorted::SortedSet};

const CALL_MS: u64 = 1_500;
const VOTES_MS: u64 = 4_000;

/// A transaction: its request, and its machine.
#[derive(Default)]
pub(super) struct Run {
    pub owner: usize,
    pub is_serializable: bool,
    /// Each with its database.
    pub branches: Vec<(usize, Op)>,
    pub saved: Saved,
    /// What a crash leaves of `saved`.
    durable: Saved,
    live: Live,
    /// Whether its caller waits for an answer.
    is_asked: bool,
    /// The step in which its caller was told that it has committed.
    pub answered_in: Option<usize>,
}

impl Run {
    pub fn new(owner: usize, is_serializable: bool, branches: Vec<(usize, Op)>) -> Self {
        Self { owner, is_serializable, branches, ..Self::default() }
    }

    /// The run that has committed.
    pub fn committed(&self) -> Option<RunId> {
        let known = self.saved.known.as_ref()?;
        (known.decision == Some(Decision::Commit)).then_some(known.run)
    }
}

/// One call of a branch.
#[derive(Clone, Copy)]
pub(super) struct Call {
    number: u64,
    /// The epoch of the node that made it.
    pub epoch: u32,
    pub transaction: usize,
    pub key: Key,
    pub verb: Verb,
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { transaction, key: (run, branch), verb, .. } = self;
        write!(f, "{verb:?} of t{transaction} #{branch} in run {run}")
    }
}

/// The owner of a partition: it decides its transactions, and has gates of its own.
#[derive(Default)]
pub(super) struct Owner {
    pub gates: [Gate; DATABASES],
    /// The cuts that it has taken, and that another owner may not have. It takes no turn meanwhile.
    pub paused_by: SortedSet<usize>,
    inbox: Vec<(usize, Input)>,
}

/// All that a crash loses.
pub(super) struct Node {
    pub epoch: u32,
    pub owners: Vec<Owner>,
    pub locks: Locks,
    /// Commits that have entered their gates and are not sent, each with the time of that.
    pub held: Vec<(Call, Ticket, u64)>,
    calls: u64,
    unanswered: SortedSet<u64>,
}

impl Node {
    pub fn new(owners: usize, epoch: u32) -> Self {
        let (locks, held, unanswered) = Default::default();
        let owners = (0..owners).map(|_| Owner::default()).collect();
        Self { epoch, owners, locks, held, calls: 0, unanswered }
    }
}

impl World {
    pub fn begin(&mut self, at: usize) {
        self.runs[at].is_asked = true;
        let branch = |(index, (database, _)): (usize, &(usize, Op))| {
            let work = Work::Sql(Sql { statements: vec![Statement::default()], ..Sql::default() });
            Branch { name: index.to_string(), resource: database.to_string(), planned: work.into() }
        };
        let begin = Begin {
            request: RequestId(0),
            run: RunId { epoch: self.node.epoch, number: at as u64 * RunId::RESERVED },
            fingerprint: String::new(),
            branches: self.runs[at].branches.iter().enumerate().map(branch).collect(),
            one_phase: true,
            timeout_ms: VOTES_MS,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: None,
        };
        self.turn(at, Input::Begin(begin));
    }

    pub fn turn(&mut self, at: usize, input: Input) {
        let slips = self.breaks(match self.runs[at].is_serializable {
            true => Mistake::ReleasesMeanwhile,
            false => Mistake::CommitsMeanwhile,
        });
        let run = &mut self.runs[at];
        let owner = &mut self.node.owners[run.owner];
        if !owner.paused_by.is_empty() && !slips {
            owner.inbox.push((at, input));
            return self.reach_if(true, Situation::OwnerPauses);
        }
        let mut out = Output::new();
        Transaction::step(&run.saved, &mut run.live, input, &mut out);
        self.carry_out(at, out);
    }

    pub fn resume_owners(&mut self) {
        for owner in 0..self.node.owners.len() {
            let owner = &mut self.node.owners[owner];
            if owner.paused_by.is_empty() {
                mem::take(&mut owner.inbox).into_iter().for_each(|(at, it)| self.turn(at, it));
            }
        }
    }

    /// Starts the node again. Callers whose transactions have no record ask again.
    pub fn restart(&mut self) {
        self.node = Node::new(self.node.owners.len(), self.node.epoch + 1);
        for at in 0..self.runs.len() {
            let run = &mut self.runs[at];
            (run.saved, run.live) = (run.durable.clone(), Live::default());
            if mem::take(&mut run.is_asked) && run.saved.known.is_none() {
                self.deliver(Event::Begin(at));
            } else if Transaction::is_open(&run.saved) {
                let mut out = Output::new();
                Transaction::restart(&run.saved, &mut run.live, &mut out);
                self.carry_out(at, out);
                self.enter_mixed(at);
            }
        }
    }

    /// A branch that ended against the decision gets no commit again, so it enters by itself.
    fn enter_mixed(&mut self, at: usize) {
        let Some(known) = self.runs[at].saved.known.clone() else { return };
        for (index, branch) in (0..).zip(&known.branches) {
            if matches!(branch.fate, Fate::Heuristic(_)) && !self.breaks(Mistake::MixedForgotten) {
                self.keep_lock(at, index, true);
                let (gate, key) = (self.gate(at, index), (known.run, index));
                gate.enter(key, &Arc::from(""));
                gate.doubt(key);
            }
        }
    }

    fn carry_out(&mut self, at: usize, out: Output<Transaction>) {
        let (records, effects, is_forced) = out.into_parts();
        let (run, epoch) = (&mut self.runs[at], self.node.epoch);
        records.iter().for_each(|record| {
            Functions::<Transaction>::RIGHT.apply_checked(&mut run.saved, record)
        });
        if is_forced {
            run.durable = run.saved.clone();
        }
        for effect in effects {
            match effect {
                Effect::Prepare { run, branch, one_phase, .. } => {
                    self.call(at, (run, branch), Verb::Prepare { one_phase });
                }
                Effect::Commit { run, branch, one_phase, .. } => {
                    self.call(at, (run, branch), Verb::Commit { one_phase });
                }
                Effect::Abort { run, branch, .. } => self.call(at, (run, branch), Verb::Abort),
                Effect::Arm { timer, after_ms } => {
                    self.after(after_ms, Event::Fire(at, epoch, timer));
                }
                Effect::Reply { answer, .. } => {
                    let step = (answer == Answer::Committed).then_some(self.steps.len());
                    (self.runs[at].is_asked, self.runs[at].answered_in) = (false, step);
                }
                Effect::Again { .. } => self.runs_again(at),
                _ => {}
            }
        }
        self.release_after_turn(at);
    }

    fn call(&mut self, transaction: usize, key: Key, verb: Verb) {
        self.node.calls += 1;
        let call = Call { number: self.node.calls, epoch: self.node.epoch, transaction, key, verb };
        let is_recovered = key.0.epoch < call.epoch;
        if let Verb::Commit { .. } = verb {
            self.keep_lock(transaction, key.1, is_recovered);
        }
        match verb {
            Verb::Prepare { .. } => self.prepare(call),
            Verb::Abort => self.leave_node(call),
            Verb::Commit { .. } if is_recovered && self.breaks(Mistake::RecoveryPasses) => {
                self.leave_node(call);
            }
            Verb::Commit { .. } if self.breaks(Mistake::EntersLater) => {
                self.deliver(Event::Enter(call));
            }
            Verb::Commit { .. } => {
                self.reach_if(is_recovered, Situation::Recovered);
                self.enter(call);
            }
        }
    }

    pub fn enter(&mut self, call: Call) {
        if call.epoch == self.node.epoch {
            let ticket = self.gate(call.transaction, call.key.1).enter(call.key, &Arc::from(""));
            self.node.held.push((call, ticket, self.now_ms));
        }
    }

    /// Sends the commits that no cut holds.
    pub fn pass_gates(&mut self) {
        for (call, ticket, since_ms) in mem::take(&mut self.node.held) {
            let is_one_phase = call.verb == Verb::Commit { one_phase: true };
            let slips = self.breaks(Mistake::NoHold)
                || is_one_phase && self.breaks(Mistake::OnePhasePasses);
            if !slips && !self.gate(call.transaction, call.key.1).may_pass(ticket) {
                self.node.held.push((call, ticket, since_ms));
                self.reach_if(true, Situation::Held);
                continue;
            }
            if self.breaks(Mistake::LeavesWhenSent) {
                self.gate(call.transaction, call.key.1).leave(call.key);
            }
            self.leave_node(call);
        }
    }

    pub fn leave_node(&mut self, call: Call) {
        self.node.unanswered.insert(call.number);
        self.send(Event::Arrive(call, 0));
        self.after(CALL_MS, Event::Answer(call, Said::Nothing));
    }

    /// Only the first answer to a call counts, and none to a call of the old node.
    pub fn hear(&mut self, call: Call, said: Said) {
        if call.epoch != self.node.epoch || !self.node.unanswered.remove(&call.number) {
            return;
        }
        let (at, (run, branch)) = (call.transaction, call.key);
        if let Verb::Prepare { .. } = call.verb {
            self.release_after_vote(call, said);
            return self.turn(at, Input::Voted { run, branch, vote: vote(said), tried: None });
        }
        if let Verb::Commit { one_phase } = call.verb {
            let is_mixed = said == Said::RolledBack && !one_phase;
            self.reach_if(is_mixed, Situation::Mixed);
            let leaves = match said {
                Said::Nothing => self.breaks(Mistake::LeavesWhenFailed),
                _ => !is_mixed || self.breaks(Mistake::MixedLeaves),
            };
            match leaves {
                true => _ = self.gate(at, branch).leave(call.key),
                false => self.gate(at, branch).doubt(call.key),
            }
            self.release_after_commit(call, said);
        }
        let ack = match said {
            Said::Finished => Ack::Finished,
            Said::RolledBack => Ack::Heuristic(String::new()),
            _ => Ack::Unknown(String::new()),
        };
        self.turn(at, Input::Acked { run, branch, ack, took_ms: 0 });
    }

    /// The gate through which a branch commits.
    fn gate(&mut self, transaction: usize, branch: Index) -> &mut Gate {
        let database = self.database_of(transaction, branch);
        &mut self.node.owners[self.runs[transaction].owner].gates[database]
    }

    pub fn database_of(&self, transaction: usize, branch: Index) -> usize {
        self.runs[transaction].branches[usize::from(branch)].0
    }
}

pub(super) fn refusal(code: &str) -> Refusal {
    Refusal { code: code.into(), message: String::new(), cause: Cause::Passing }
}

fn vote(said: Said) -> Vote {
    match said {
        Said::Yes => Vote::Yes(Proof::default()),
        Said::ReadOnly => Vote::ReadOnly,
        Said::Locked => Vote::No(refusal("lock_timeout")),
        Said::Finished | Said::RolledBack | Said::Nothing => Vote::Lost(refusal("lost")),
    }
}
