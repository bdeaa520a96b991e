//! A node: production machines, and a driver that arms their timers and sends their messages.
//!
//! What a node does depends only on its state and on what happens to it. So an exhaustive check
//! takes each turn only once, see `memo`.

use std::{rc::Rc, sync::Arc};

use handfast_core::{
    id::{RequestId, RunId},
    orphans::{Judged, Listed},
    plan::Verb,
    protocol::{self, Peer},
    shard,
    transaction::{self, Answer, Effect, Input, Known, Live},
    vote::{Ack, Vote},
    work::Param,
};

use super::{
    Branch, Call, Death, Message, Packet, Place, Process, Setup, Timer, commits,
    request::{Asker, asker},
    text, transaction_of,
};
use crate::{
    explore::Violation,
    invariants::driving,
    mutants::{Outside, Shard, Transaction},
    sorted::{SortedMap, SortedSet},
};

/// The stream of a shard's machine.
pub const SHARD: &str = "shard";

/// A coordinator or a shard. Each has both kinds of machines, and uses one of them.
#[derive(Clone)]
pub struct Node {
    pub place: Place,
    pub transactions: Process<Transaction>,
    /// Its machine is in the stream [`SHARD`].
    pub shard: Process<Shard>,
    /// Armed timers, and after how many ms each fires.
    pub timers: SortedMap<Timer, u64>,
    /// How often it was started.
    pub epoch: u32,
    /// Runs that were begun or read back, and are not closed.
    pub active: SortedSet<RunId>,
    pub search: Search,
}

/// How far a search for orphans has come, see [`handfast_core::orphans`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Search {
    #[default]
    None,
    /// The prepared branches (P).
    Listed(Listed<Branch>),
    /// Those of no active run (A), and whether each is to commit, if that is recorded (T).
    Judged(Judged<Branch, bool>),
}

/// What happens to a node.
#[derive(Clone, PartialEq, Eq, Hash)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each step an allocation")]
pub enum Event {
    Transaction(usize, Input),
    Shard(shard::Input),
    Restart,
}

impl Event {
    /// A message from a peer arrives.
    pub fn received(to: Place, message: protocol::Message) -> Self {
        match to {
            Place::Shard(_) => Self::Shard(shard::Input::Received { message }),
            _ => {
                Self::Transaction(transaction_of(message.protocol.run), Input::Received { message })
            }
        }
    }
}

impl From<Timer> for Event {
    fn from(timer: Timer) -> Self {
        match timer {
            Timer::Transaction(transaction, timer) => Self::Transaction(transaction, timer.into()),
            Timer::Shard(timer) => Self::Shard(timer.into()),
        }
    }
}

/// What happens to a node between its turns.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Change {
    /// It writes the records that wait for a sync.
    Flush,
    Crash,
}

/// What leaves a node.
#[derive(Clone)]
pub enum Out {
    Send(Packet),
    /// An answer about a transaction.
    Reply(usize, RequestId, Answer),
    /// A transaction collided with others: its first run is replaced by the second.
    Again(RunId, RunId),
    /// A branch at a shard returns these values with its vote.
    Read(Branch, Vec<i64>),
    /// The driver saw that a transaction breaks a rule.
    Broken(usize, Violation),
}

impl Node {
    pub(super) fn new(setup: &Setup, place: Place) -> Self {
        let mut node = Self {
            place,
            transactions: Process::default(),
            shard: Process::default(),
            timers: SortedMap::new(),
            epoch: 1,
            active: SortedSet::new(),
            search: Search::None,
        };
        if let Place::Shard(number) = place {
            let load = shard::Input::Load { request: RequestId(0), keys: setup.keys(number) };
            node.shard.turn(&SHARD.into(), load, false, None);
        }
        node
    }

    pub fn is_up(&self) -> bool {
        self.transactions.is_up()
    }

    /// Whether records wait for a later sync.
    pub fn has_notes(&self) -> bool {
        self.transactions.has_notes() || self.shard.has_notes()
    }

    /// How many turns had to wait for a sync.
    pub fn syncs(&self) -> u32 {
        self.transactions.syncs() + self.shard.syncs()
    }

    pub(super) fn change(&mut self, change: Change) {
        match change {
            Change::Flush => {
                self.transactions.flush();
                self.shard.flush();
            }
            Change::Crash => self.crash(),
        }
    }

    fn crash(&mut self) {
        self.transactions.crash();
        self.shard.crash();
        self.active.clear();
        self.timers.clear();
        self.search = Search::None;
    }

    /// What leaves because of an event, until the node dies if it is to die.
    pub fn turn(&mut self, setup: &Setup, event: Event, death: Option<Death>) -> Vec<Out> {
        let (mut out, mut effects, mut of_shard) = (Vec::new(), Vec::new(), Vec::new());
        match event {
            Event::Transaction(transaction, input) => {
                effects = self.coordinate(setup, transaction, input, death, &mut out);
            }
            Event::Shard(input) => {
                if let shard::Input::Fired(timer) = &input {
                    self.timers.remove(&Timer::Shard(timer.clone()));
                }
                of_shard = self.shard.turn(&SHARD.into(), input, false, death);
            }
            Event::Restart => {
                self.epoch += 1;
                effects = self.transactions.restart(death);
                of_shard = self.shard.restart(death);
                let known = self.transactions.in_memory();
                let known = known.filter_map(|(_, saved, _)| saved.known.as_ref());
                self.active = known.filter(|known| !known.finished).map(|k| k.run).collect();
            }
        }
        for (gid, effect) in effects {
            let transaction = setup.gids.iter().position(|one| *one == gid);
            self.release(setup, transaction.expect("the setup has all gids"), effect, &mut out);
        }
        for (_, effect) in of_shard {
            self.release_of_shard(effect, &mut out);
        }
        if let Some(death) = death {
            self.crash();
            keep_some(death, &mut out);
        }
        if setup.prunes {
            self.prune_timers(setup);
        }
        out
    }

    fn coordinate(
        &mut self,
        setup: &Setup,
        transaction: usize,
        input: Input,
        death: Option<Death>,
        out: &mut Vec<Out>,
    ) -> Vec<(Arc<str>, Effect)> {
        match &input {
            Input::Begin(begin) => _ = self.active.insert(begin.run),
            Input::Fired(timer) => _ = self.timers.remove(&Timer::Transaction(transaction, *timer)),
            _ => {}
        }
        let gid = &setup.gids[transaction];
        let fresh = setup.is_wrong(Outside::TakenForNew) && self.live(gid).is_none();
        let (has_cause, before) = (driving::may_abort(&input), self.known(gid).and_then(commits));
        let effects = self.transactions.turn(gid, input, fresh, death);
        let after = self.known(gid).and_then(commits);
        // A turn in which the node dies is also taken without its death.
        if death.is_none() && after.is_some() == before.is_some() {
            let broken = driving::called_early(self, setup, transaction, &effects);
            out.extend(broken.map(|found| Out::Broken(transaction, found)));
        }
        if !has_cause && after == Some(false) && before != after {
            out.push(Out::Broken(transaction, driving::aborted(transaction)));
        }
        effects
    }

    /// What is recorded of a transaction, durably or not.
    pub fn known(&self, gid: &str) -> Option<&Known> {
        self.transactions.saved(gid)?.known.as_ref()
    }

    pub fn live(&self, gid: &str) -> Option<&Live> {
        self.transactions.live(gid)
    }

    fn release(&mut self, setup: &Setup, transaction: usize, effect: Effect, out: &mut Vec<Out>) {
        let coordinator = setup.transactions[transaction].coordinator;
        let branch = |run, index| Branch { coordinator, run, index };
        let message = match effect {
            Effect::Prepare { run, branch: index, one_phase, .. } => {
                Message::Call(branch(run, index), Call::Prepare { one_phase })
            }
            Effect::Commit { run, branch: index, one_phase, .. } => {
                Message::Call(branch(run, index), Call::Commit { one_phase })
            }
            Effect::Abort { run, branch: index, .. } => {
                Message::Call(branch(run, index), Call::Abort)
            }
            Effect::Call { run, branch: index, verb, .. } => {
                let branch = branch(run, index);
                let broken = driving::called_amiss(self, setup, transaction, index, verb);
                out.extend(broken.map(|found| Out::Broken(transaction, found)));
                let call = match verb {
                    Verb::Do => Call::Do,
                    Verb::Undo => Call::Undo,
                    _ => Call::Take,
                };
                Message::Call(branch, call)
            }
            Effect::Ask { run, .. } => Message::Ask(branch(run, 0)),
            Effect::Send { to, message } => peer_message(self.place, &to, message),
            Effect::Arm { timer, after_ms } | Effect::ArmAt { timer, at_ms: after_ms } => {
                self.timers.insert(Timer::Transaction(transaction, timer), after_ms);
                return;
            }
            Effect::Reply { request, answer } => {
                return out.push(Out::Reply(transaction, request, answer));
            }
            Effect::Again { run, next } => {
                self.active.remove(&run);
                self.active.insert(next);
                return out.push(Out::Again(run, next));
            }
            Effect::Close { run } => {
                if !self.active.remove(&run) {
                    out.push(Out::Broken(transaction, driving::closed_amiss(transaction)));
                }
                return;
            }
            // Calls have left already, and these databases lose nothing.
            Effect::Alarm { .. } | Effect::Recall { .. } | Effect::Rerun { .. } => return,
            Effect::KeepPlace { .. } => unreachable!("ordered deliveries have their own model"),
            Effect::Check { .. } | Effect::CallItem { .. } | Effect::HandOver { .. } => {
                unreachable!("branches with rules have their own model")
            }
        };
        out.push(Out::Send(Rc::new(message)));
    }

    fn release_of_shard(&mut self, effect: shard::Effect, out: &mut Vec<Out>) {
        let message = match effect {
            shard::Effect::Reply { request, answer } => {
                out.extend(values_read(request, &answer));
                answer_to_call(request, answer)
            }
            shard::Effect::Arm { timer, after_ms } => {
                self.timers.insert(Timer::Shard(timer), after_ms);
                None
            }
            shard::Effect::Inquire { branch } => Some(Message::Inquiry(Branch::of(&branch))),
            shard::Effect::Send { to, message } => Some(peer_message(self.place, &to, message)),
        };
        out.extend(message.map(|message| Out::Send(Rc::new(message))));
    }

    /// Drops timers that would change nothing when they fire, see `prune`.
    fn prune_timers(&mut self, setup: &Setup) {
        let (transactions, shard) = (&self.transactions, self.shard.live(SHARD));
        self.timers.retain(|timer, _| match timer {
            Timer::Transaction(at, timer) => {
                let gid = &setup.gids[*at];
                let known = transactions.saved(gid).and_then(|saved| saved.known.as_ref());
                let voting = transactions.live(gid).and_then(|live| live.voting.as_ref());
                let is_voting = |run| voting.is_some_and(|voting| voting.run == run);
                match *timer {
                    transaction::Timer::Votes(run) => {
                        voting.is_some_and(|voting| voting.first_run() == run)
                    }
                    transaction::Timer::Retry(run, _) => {
                        known.is_some_and(|known| known.run == run && !known.finished)
                            || is_voting(run)
                    }
                    transaction::Timer::Deadline(run)
                    | transaction::Timer::ExtendedDeadline(run, _) => is_voting(run),
                    transaction::Timer::Lead(_) | transaction::Timer::Due(..) => true,
                }
            }
            Timer::Shard(timer) => shard.is_none_or(|live| match timer {
                shard::Timer::Inquire(id) => live.inquiries.contains_key(id),
                shard::Timer::LockWait(id) => live.waiting.contains_key(id),
                shard::Timer::Lead(_) => true,
            }),
        });
    }
}

/// Leaves only some of what a dying node was to send, if its death says so.
fn keep_some(death: Death, out: &mut Vec<Out>) {
    let Death::AfterSome(some) = death else { return };
    let mut sent = 0;
    out.retain(|out| {
        let bit = match out {
            Out::Send(_) => {
                sent += 1;
                sent
            }
            Out::Reply(..) => 0,
            Out::Again(..) | Out::Read(..) | Out::Broken(..) => return true,
        };
        some >> bit & 1 != 0
    });
}

fn peer_message(from: Place, to: &Peer, message: protocol::Message) -> Message {
    let name = match to {
        Peer::Coordinator => message.protocol.cluster.as_str(),
        Peer::Shard(name) => name,
    };
    let to = Place::parse(name).expect("all names in a world are those of places");
    Message::Peer(from, to, message)
}

fn values_read(request: RequestId, answer: &shard::Answer) -> Option<Out> {
    let shard::Answer::Voted { rows, .. } = answer else { return None };
    let value = |row: &Vec<Param>| match row[..] {
        [_, Param::Int(value)] => value,
        _ => unreachable!("all keys of a world hold numbers"),
    };
    Some(Out::Read(asker(request).1, rows.first()?.rows.iter().map(value).collect()))
}

/// The message for a shard's answer, as the production adapter reads it.
fn answer_to_call(request: RequestId, answer: shard::Answer) -> Option<Message> {
    let (Asker::Coordinator, branch) = asker(request) else { return None };
    Some(match answer {
        shard::Answer::Voted { vote: Vote::No(_), .. } => {
            Message::Vote(branch, Vote::No(text::refusal()))
        }
        shard::Answer::Voted { vote, .. } => Message::Vote(branch, vote),
        shard::Answer::Busy => Message::Vote(branch, Vote::Lost(text::refusal())),
        shard::Answer::Acked(Ack::Heuristic(_)) => {
            Message::Ack(branch, Ack::Heuristic(String::new()))
        }
        shard::Answer::Acked(ack) => Message::Ack(branch, ack),
        shard::Answer::Forgotten => Message::Ack(branch, Ack::Unknown("forgotten".into())),
        shard::Answer::Loaded(_) | shard::Answer::Locked(_) => return None,
    })
}
