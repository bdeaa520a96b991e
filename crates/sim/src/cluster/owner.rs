//! An owner: its turns, its appends, and its end.

use std::{mem, rc::Rc, sync::Arc};

use handfast_core::{
    id::{RequestId, RunId},
    lock,
    time::Now,
    transaction::{self, Answer, Command},
};
use handfast_log::Batch;

use super::{
    Mistake, Situation,
    calls::Calls,
    clients::{self, Asked, Reply, Request},
    network::{Event, Network, Timer, ToNode},
    node::Connection,
    remote::{Need, Turns},
    resources::Returned,
    rows::{Append, Fence, Numbered, Part, Refusal, Tables},
    store::{Purpose, Statement},
};
use crate::{
    mutants::{Lock, Transaction},
    sorted::SortedMap,
};

/// The lease gets a batch so often.
const HEARTBEAT_MS: u64 = 250;
/// A hand-over waits so long for undecided runs.
const GRACE_MS: u64 = 300;
/// Where the clock for leases begins. Nothing may depend on it.
const UPTIME_MS: u64 = 1_000_000;

/// Why a node is no owner any more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    LostRace,
    Released,
    Deposed,
    /// The store has lost an acknowledged batch.
    Lost,
    /// A resource has an epoch that the store lacks.
    Foreign,
}

pub struct Owner {
    node: usize,
    pub epoch: Numbered,
    /// The last acknowledged batch of each partition.
    last: [Numbered; 3],
    transactions: Turns<Transaction>,
    locks: Turns<Lock>,
    calls: Calls,
    callers: SortedMap<RequestId, Request>,
    runs: u64,
    since: u64,
    first_stamp: u64,
    /// Whether the first batch of the locks forgets those that are free.
    prunes: bool,
    /// When the last batch of the lease was made, and whether it still waits.
    heartbeat: (u64, bool),
    /// When it first saw an epoch at a resource that may be a successor's or a copy's.
    doubted_at: Option<u64>,
    /// When it began to hand over.
    pub leaves_at: Option<u64>,
    /// The thread of the transactions takes no more turns.
    pub is_hung: bool,
    end: Option<End>,
}

impl Owner {
    pub fn new(
        node: usize,
        epoch: Numbered,
        tables: &Tables,
        skew_ms: u64,
        net: &mut Network,
    ) -> Self {
        let transactions = Turns::<Transaction>::open(Part::Transactions, tables);
        let open = transactions.partition.machines();
        let active = open.filter_map(|(gid, saved, _)| Some((saved.known.as_ref()?.run, gid)));
        let active = active.map(|(run, gid)| (run, Arc::clone(gid))).collect();
        let time_of_day = (net.now + skew_ms) * 1_000;
        let after_last = tables.rows(Part::Locks).stamp + 1_000;
        let continues = !net.makes(Mistake::StampsFromClock);
        Self {
            node,
            epoch,
            last: [Part::Transactions, Part::Locks, Part::Lease].map(|p| tables.rows(p).last()),
            transactions,
            locks: Turns::open(Part::Locks, tables),
            calls: Calls::new(node, epoch, tables.clone(), active),
            callers: SortedMap::new(),
            runs: 0,
            since: net.now,
            first_stamp: if continues { time_of_day.max(after_last) } else { time_of_day },
            prunes: net.random.one_in(2),
            heartbeat: (0, false),
            doubted_at: None,
            leaves_at: None,
            is_hung: false,
            end: None,
        }
    }

    fn now(&self, net: &Network) -> Now {
        let elapsed_ms = net.now - self.since;
        Now { ms: UPTIME_MS + elapsed_ms, stamp: self.first_stamp + elapsed_ms * 1_000 }
    }

    fn fence(&self, part: Part) -> Fence {
        Fence { epoch: self.epoch, part, last: self.last[part as usize] }
    }

    pub fn request(&mut self, asked: Request, net: &mut Network) {
        if self.leaves_at.is_some() {
            return asked.reply(Reply::Unknown, net);
        }
        let (request, now) = (RequestId(net.id()), self.now(net));
        let stream = asked.stream();
        match asked.what {
            Asked::Begin(gid) => {
                self.runs += RunId::RESERVED;
                let run = RunId { epoch: self.epoch.number, number: self.runs };
                self.calls.active.insert(run, Arc::clone(&stream));
                net.facts.began(gid, run);
                self.transactions.push(stream, clients::begin(gid, request, run));
            }
            // For a transaction that is not held, this only asks for the outcome.
            Asked::Show(_) => {
                let (command, reason) = (Command::Commit, String::new());
                let input = transaction::Input::Command { request, command, reason };
                self.transactions.push(stream, input);
            }
            Asked::Lock(_, ask) => self.locks.push(stream, ask.input(request, now)),
        }
        self.callers.insert(request, asked);
    }

    pub fn fired(&mut self, epoch: u64, stream: Arc<str>, timer: Timer) {
        match timer {
            _ if epoch != self.epoch.id => {}
            Timer::Transaction(timer) => self.transactions.push(stream, timer.into()),
            Timer::Lock(input) => self.locks.push(stream, input),
        }
    }

    /// A resource has answered.
    pub fn returned(&mut self, id: u64, what: Returned, store: &mut Connection, net: &mut Network) {
        self.calls.returned(id, what, net);
        for resource in mem::take(&mut self.calls.to_judge) {
            let fence = self.fence(Part::Transactions);
            store.send(Statement::Read(fence, Purpose::Search(resource)), net);
        }
        let Some(strange) = self.calls.strange.take() else { return };
        if strange.number < self.epoch.number || net.makes(Mistake::LaterIsForeign) {
            self.end = Some(End::Foreign);
        } else if net.makes(Mistake::LaterIsLookedUp) && strange.id != 0 {
            let fence = self.fence(Part::Transactions);
            store.send(Statement::Read(fence, Purpose::LookUp(strange)), net);
        } else {
            // No read can tell a successor from a copy, as a deposed primary knows neither. The
            // next append can: it is refused if there is a successor.
            net.note(Some(self.node), Situation::SawLater);
            self.doubted_at.get_or_insert(net.now);
        }
    }

    /// The store has answered without a warning.
    pub fn selected(
        &mut self,
        statement: Statement,
        tables: Result<Tables, Refusal>,
        store: &mut Connection,
        net: &mut Network,
    ) {
        match (statement, tables) {
            // Its own later appends may have pruned the batch that the search asked for.
            (Statement::Read(old, search @ Purpose::Search(_)), Err(Refusal::Missing))
                if old.last != self.fence(old.part).last =>
            {
                store.send(Statement::Read(self.fence(old.part), search), net);
            }
            (_, Err(Refusal::Missing)) => self.end = Some(End::Lost),
            (statement, Err(Refusal::Deposed)) => {
                let decides = |append: &Append| append.fence.part == Part::Transactions;
                let is_unknown = matches!(statement, Statement::Append(one) if decides(&one));
                self.deposed(is_unknown || store.appends(Part::Transactions), net);
            }
            (Statement::Append(append), Ok(tables)) => self.appended(&append, &tables, net),
            (Statement::Read(Fence { part, .. }, purpose), Ok(tables)) => match purpose {
                Purpose::Turn => {
                    let need = match part {
                        Part::Locks => self.locks.read(tables),
                        _ => self.transactions.read(tables),
                    };
                    self.provide(part, need, store, net);
                }
                Purpose::Search(resource) => self.calls.judge(resource, &tables, net),
                Purpose::ReadBack(append) if tables.rows(part).has(append.numbered()) => {
                    self.appended(&append, &tables, net);
                }
                Purpose::ReadBack(append) => store.send(Statement::Append(append), net),
                Purpose::Confirm => self.end_turn(part, net),
                Purpose::LookUp(epoch) if tables.epochs.contains(&epoch) => {
                    self.deposed(false, net)
                }
                Purpose::LookUp(_) => self.end = Some(End::Foreign),
            },
            _ => unreachable!("an owner only reads and appends"),
        }
    }

    /// It drops everything: a batch that is not acknowledged may be in the log or not.
    fn deposed(&mut self, is_unknown: bool, net: &mut Network) {
        self.end = Some(End::Deposed);
        if !is_unknown {
            return;
        }
        net.note(Some(self.node), Situation::UnknownAppend);
        if net.makes(Mistake::RollsBackUnknown) {
            self.calls.roll_back_all(net);
        }
        if net.makes(Mistake::UnknownIsAborted) {
            let callers = mem::take(&mut self.callers).into_values();
            callers.for_each(|caller| caller.reply(Reply::Aborted, net));
        }
    }

    fn appended(&mut self, append: &Append, tables: &Tables, net: &mut Network) {
        let part = append.fence.part;
        net.facts.acknowledged(append, tables);
        self.last[part as usize] = append.numbered();
        if part != Part::Lease {
            return self.end_turn(part, net);
        }
        self.heartbeat.1 = false;
        self.calls.progress = append.numbered().number;
        if self.doubted_at.is_some_and(|at| at < self.heartbeat.0) {
            self.end = Some(End::Foreign);
        } else if append.releases {
            self.end = Some(End::Released);
        }
    }

    /// Does what is due after an event. Returns why it ends, if it does.
    pub fn go_on(
        &mut self,
        is_tick: bool,
        store: &mut Connection,
        net: &mut Network,
    ) -> Option<End> {
        if self.end.is_some() {
            return self.end;
        }
        if net.makes(Mistake::SearchesUnknown) {
            for (_, effect) in &self.transactions.held {
                if let transaction::Effect::Commit { run, .. } = effect {
                    self.calls.active.remove(run);
                }
            }
        }
        if is_tick {
            self.calls.tick(net);
            self.keep_lease(store, net);
        }
        for (gid, input) in mem::take(&mut self.calls.inputs) {
            self.transactions.push(gid, input);
        }
        while !self.is_hung
            && self.calls.is_settled(net)
            && let Some(need) = self.transactions.begin(is_tick)
        {
            self.provide(Part::Transactions, need, store, net);
        }
        while let Some(need) = self.locks.begin(is_tick) {
            self.provide(Part::Locks, need, store, net);
        }
        None
    }

    fn keep_lease(&mut self, store: &mut Connection, net: &mut Network) {
        let (made_at, is_waiting) = self.heartbeat;
        let is_decided = |at| self.calls.active.is_empty() || at + GRACE_MS <= net.now;
        let releases = self.leaves_at.is_some_and(is_decided);
        let is_due = made_at + HEARTBEAT_MS <= net.now
            && !net.makes(Mistake::NoHeartbeat)
            && (!self.is_hung || net.makes(Mistake::HeartbeatWhileHung));
        if !is_waiting && (is_due || releases || self.doubted_at.is_some()) {
            self.heartbeat = (net.now, true);
            let append = Append { releases, ..self.next(Part::Lease, Batch::default(), net) };
            store.send(Statement::Append(Rc::new(append)), net);
        }
    }

    fn next(&mut self, part: Part, batch: Batch, net: &mut Network) -> Append {
        let (fence, stamp) = (self.fence(part), self.now(net).stamp);
        Append { fence, id: net.id(), batch, stamp, prunes: false, releases: false }
    }

    fn provide(&mut self, part: Part, need: Need, store: &mut Connection, net: &mut Network) {
        let fence = self.fence(part);
        // Only in the turn that loads the locks: later ones may have read a free lock.
        let prunes = part == Part::Locks && mem::take(&mut self.prunes);
        let batch = match need {
            Need::Append(batch) => batch,
            Need::Read => return store.send(Statement::Read(fence, Purpose::Turn), net),
            _ if prunes => Batch::default(),
            Need::Nothing => return self.end_turn(part, net),
            Need::Confirm if net.makes(Mistake::AnswersFromMemory) => {
                return self.end_turn(part, net);
            }
            Need::Confirm if net.makes(Mistake::ConfirmsByRead) => {
                return store.send(Statement::Read(fence, Purpose::Confirm), net);
            }
            Need::Confirm => Batch::default(),
        };
        let append = Append { prunes, ..self.next(part, batch, net) };
        store.send(Statement::Append(Rc::new(append)), net);
        if part == Part::Transactions && net.makes(Mistake::EffectsBeforeAnswer) {
            for (gid, effect) in mem::take(&mut self.transactions.held) {
                self.carry_out(gid, effect, net);
            }
        }
    }

    fn end_turn(&mut self, part: Part, net: &mut Network) {
        if part == Part::Transactions {
            let effects = self.transactions.end().into_iter();
            return effects.for_each(|(gid, effect)| self.carry_out(gid, effect, net));
        }
        for (name, effect) in self.locks.end() {
            match effect {
                lock::Effect::Reply { request, answer } => {
                    self.reply(request, Reply::Lock(answer, self.epoch.number), net);
                }
                lock::Effect::Arm { timer, after_ms } => {
                    self.arm(name, Timer::Lock(timer.into()), after_ms, net);
                }
                lock::Effect::TellTime => {
                    let now = self.now(net);
                    let ms = if net.makes(Mistake::LeasesEnd) { 0 } else { now.ms };
                    self.locks.push(name, lock::Input::Time(Now { ms, ..now }));
                }
                lock::Effect::Waits(_) | lock::Effect::Left(_) | lock::Effect::Lost(_) => {}
            }
        }
    }

    fn carry_out(&mut self, gid: Arc<str>, effect: transaction::Effect, net: &mut Network) {
        match effect {
            transaction::Effect::Arm { timer, after_ms } => {
                self.arm(gid, Timer::Transaction(timer), after_ms, net);
            }
            transaction::Effect::Reply { request, answer } => {
                let reply = match answer {
                    Answer::Committed => Reply::Committed,
                    Answer::Aborted(_) => Reply::Aborted,
                    Answer::NoSuchTransaction => Reply::NotFound,
                    _ => Reply::Unknown,
                };
                self.reply(request, reply, net);
            }
            other => self.calls.carry_out(gid, other, net),
        }
    }

    fn arm(&self, stream: Arc<str>, timer: Timer, after_ms: u64, net: &mut Network) {
        net.after(after_ms, Event::Node(self.node, ToNode::Timer(self.epoch.id, stream, timer)));
    }

    fn reply(&mut self, request: RequestId, reply: Reply, net: &mut Network) {
        if let Some(caller) = self.callers.remove(&request) {
            caller.reply(reply, net);
        }
    }
}
