//! A share: its turns, its callers, and its calls of resources.

use std::{collections::VecDeque, mem, rc::Rc, sync::Arc};

use handfast_core::{
    id::{RequestId, RunId},
    machine::Machine as _,
    orphans::Listed,
    plan::{Kind, Verb},
    share::{self, Blocks, Map, block, first_run},
    transaction::{Answer, Effect, Input, Live, Saved, Transaction},
};
use handfast_runtime::{Addressed, Effects, Partition, Staged};

use super::{
    Mistake, Situation,
    locks::Tries,
    moves::Moves,
    network::{Event, Network, Polled, Reply, Request, ToShare},
    owner::Search,
    resources::{Call, Claim},
    store::{Append, Remote, Statement},
    work::Gid,
    world::Outside,
};
use crate::{
    cluster::{Order, branch_of},
    sorted::SortedMap,
    world::State,
};

const TICK_MS: u64 = 50;
/// A call is given up after this time.
pub const CALL_MS: u64 = 600;
pub const NO_ERROR: &str = "the model's log takes every batch, and damages no record";

pub struct Share {
    pub number: u8,
    pub epoch: u32,
    pub partition: Partition<Transaction, Remote>,
    /// As it was last polled.
    pub map: Map,
    pub moves: Moves,
    pub tries: Tries,
    pub callers: SortedMap<RequestId, Request>,
    /// The calls that are under way, each with the time when it left.
    pub calls: SortedMap<u64, (Gid, Call, u64)>,
    /// The calls that wait for their turn in the queue, or for their block to stay.
    pub parked: SortedMap<Gid, Vec<Call>>,
    /// What is sent when the store has acknowledged the turn.
    pub then: Vec<Event>,
    /// Whether the store has confirmed the claim at the resources.
    pub is_checked: bool,
    pub is_closed: bool,
    pub paused_until: u64,
    /// The effects of the turn that waits for the store.
    held: Option<Effects<Transaction>>,
    inbox: VecDeque<ToShare>,
    runs: u64,
    /// How far the node's own clock is ahead of the true time, and how far that of the share is.
    own_ahead_ms: u64,
    ahead_ms: u64,
}

/// The run that is active in a machine.
pub fn active(saved: &Saved, live: &Live) -> Option<RunId> {
    let recorded = saved.known.as_ref().filter(|_| Transaction::is_open(saved));
    live.voting.as_ref().map(|voting| voting.run).or(recorded.map(|known| known.run))
}

impl Share {
    pub fn join(out: &mut Outside) -> Self {
        let Outside { net, store, .. } = out;
        let share::Share { number, epoch, .. } = store.join(net.now);
        let log = Remote { stored: Rc::clone(&store.log), epoch, batch: None };
        let (mut partition, ..) = Partition::open_only(log, &[]).expect(NO_ERROR);
        partition.give_up(Blocks::ALL, 0).expect(NO_ERROR);
        net.note(epoch, Situation::Joined);
        net.facts.joined(epoch);
        net.deliver(Event::Share(epoch, ToShare::Tick));
        Self {
            number,
            epoch,
            partition,
            map: store.map.clone(),
            moves: Moves::default(),
            tries: Tries::default(),
            callers: SortedMap::new(),
            calls: SortedMap::new(),
            parked: SortedMap::new(),
            then: Vec::new(),
            is_checked: net.makes(Mistake::CallsUnchecked),
            is_closed: false,
            paused_until: 0,
            held: None,
            inbox: VecDeque::new(),
            runs: first_run(number),
            own_ahead_ms: net.between(0, 240_000),
            ahead_ms: 0,
        }
    }

    /// Whether the answer to its append would let effects leave.
    pub fn has_effects(&self) -> bool {
        self.held.as_ref().is_some_and(|effects| !effects.is_empty())
    }

    pub fn handle(&mut self, event: ToShare, out: &mut Outside) {
        match event {
            ToShare::Deposed => {
                out.net.note(self.epoch, Situation::Deposed);
                self.is_closed = true;
            }
            ToShare::Appended => self.end_turn(out),
            other => self.inbox.push_back(other),
        }
        while self.held.is_none()
            && !self.is_closed
            && let Some(event) = self.inbox.pop_front()
        {
            self.held = Some(self.turn(event, out));
            let net = &mut out.net;
            let own_ms = net.now + self.own_ahead_ms;
            let at_ms = if net.makes(Mistake::OwnClock) { own_ms } else { net.now + self.ahead_ms };
            match self.partition.log().batch.take() {
                Some(batch) => {
                    let slow_ms = if batch.changes().is_empty() { 5 } else { 100 };
                    let append = Append { batch, at_ms, position: net.id(), own_ms };
                    let append = Event::Store(self.epoch, Statement::Append(append));
                    net.deliver_slowly(append, slow_ms);
                }
                None => self.end_turn(out),
            }
        }
    }

    pub fn ask(&self, statement: Statement, net: &mut Network) {
        net.deliver(Event::Store(self.epoch, statement));
    }

    fn turn(&mut self, event: ToShare, out: &mut Outside) -> Effects<Transaction> {
        let (mut inputs, net) = (Vec::new(), &mut out.net);
        match event {
            ToShare::Tick => inputs = self.tick(out),
            ToShare::Move => return self.step(out),
            ToShare::Moved(blocks, polled) => return self.moved(blocks, polled, net),
            ToShare::Polled(polled) => self.follow(polled, net),
            ToShare::Turn(gid) if self.moves.serves(gid) => self.unpark(gid, out),
            ToShare::Claim(claim) => self.check(claim, out),
            ToShare::Request(request) => inputs.extend(self.request(request, net)),
            ToShare::Timer(id, gid, timer) if !self.moves.has_left_since(block(&gid), id) => {
                inputs.push((Gid::of(&gid), timer.into()));
            }
            ToShare::Returned(id, state) => inputs.extend(self.returned(id, Some(state), out)),
            ToShare::Listed(search) => self.suspect(search, out),
            ToShare::Granted(lease, is_granted) => {
                inputs.extend(self.granted(lease, is_granted, net));
            }
            ToShare::Closed(gid) => self.release(gid, net),
            ToShare::Leases(leases) => self.sweep(leases, net),
            ToShare::Turn(_) | ToShare::Timer(..) | ToShare::Appended | ToShare::Deposed => {}
        }
        let says_new = out.net.makes(Mistake::RepeatIsNew);
        let inputs = inputs.into_iter().map(|(gid, input): (Gid, Input)| {
            let fresh = says_new && matches!(input, Input::Begin(_));
            Addressed { stream: gid.stream(), input, fresh }
        });
        let staged = self.partition.stage(inputs).expect(NO_ERROR);
        self.commit(staged)
    }

    pub fn commit(&mut self, staged: Staged<Transaction>) -> Effects<Transaction> {
        self.partition.commit(staged, 0).expect(NO_ERROR)
    }

    fn tick(&mut self, out: &mut Outside) -> Vec<(Gid, Input)> {
        let Outside { net, resources, .. } = out;
        net.after(TICK_MS, Event::Share(self.epoch, ToShare::Tick));
        self.inbox.push_back(ToShare::Move);
        self.ask(Statement::Heartbeat, net);
        if self.parked.keys().any(|gid| gid.kind() == Kind::Deliver) {
            self.ask(Statement::GiveTurn, net);
        }
        if (!self.is_checked || net.random.one_in(8)) && !net.makes(Mistake::CallsUnchecked) {
            net.send(Event::Share(self.epoch, ToShare::Claim(resources.claim)));
        }
        if !resources.prepared.is_empty() && net.random.one_in(3) {
            let listed = Search::Listed(resources.prepared.clone());
            net.send(Event::Share(self.epoch, ToShare::Listed(listed)));
        }
        if self.partition.has_notes() && net.random.one_in(2) {
            self.partition.flush(0).expect(NO_ERROR);
        }
        self.look_at_locks(out);
        let late = self.calls.iter().filter(|(_, (.., at))| at + CALL_MS <= out.net.now);
        let late: Vec<_> = late.map(|(id, _)| *id).collect();
        late.into_iter().filter_map(|id| self.returned(id, None, out)).collect()
    }

    pub fn follow(&mut self, polled: Polled, net: &Network) {
        let newest_ms = if net.makes(Mistake::IgnoresRecords) { 0 } else { polled.newest_ms };
        self.ahead_ms = self.ahead_ms.max(polled.store_ms.max(newest_ms).saturating_sub(net.now));
        if polled.map.version > self.map.version {
            self.map = polled.map;
        }
    }

    fn check(&mut self, claim: Claim, out: &mut Outside) {
        let (net, owners) = (&mut out.net, &out.store.owners);
        let is_known = match net.makes(Mistake::ClaimByNumber) {
            true => owners.iter().any(|owner| owner.epoch == claim.epoch),
            false => owners.contains(&claim),
        };
        if is_known && !(net.makes(Mistake::LaterClaimIsForeign) && claim.epoch > self.epoch) {
            self.is_checked = true;
        } else {
            self.fence(net);
        }
    }

    fn fence(&mut self, net: &mut Network) {
        net.note(self.epoch, Situation::CopyNoticed);
        net.facts.fenced(self.epoch);
        self.is_closed = true;
    }

    fn suspect(&mut self, search: Search, out: &mut Outside) {
        let (Search::Listed(prepared), net) = (search, &mut out.net) else { return };
        let map = if net.makes(Mistake::LaterBranchIsForeign) { &self.map } else { &out.store.map };
        if prepared.iter().any(|branch| branch.run.epoch > map.last_epoch) {
            return self.fence(net);
        }
        let runs = self.partition.machines().filter_map(|(_, saved, live)| active(saved, live));
        let runs: Vec<_> = runs.filter(|_| !net.makes(Mistake::JudgesActive)).collect();
        let is_own = |run: RunId| run.epoch == self.epoch || net.makes(Mistake::JudgesOthers);
        let listed = Listed::new(prepared.iter().map(|branch| (*branch, branch.run)));
        let suspects = listed.suspects_among(|run| is_own(run) && !runs.contains(&run));
        if !suspects.is_empty() && !net.makes(Mistake::ShareLeavesOrphans) {
            net.deliver(Event::Search(Some(self.epoch), Search::Suspects(suspects)));
        }
    }

    fn request(&mut self, request: Request, net: &mut Network) -> Option<(Gid, Input)> {
        let gid = request.gid;
        if net.makes(Mistake::ServesAll) && !self.partition.blocks().contains(gid.block()) {
            let blocks = [gid.block()].into_iter().collect();
            drop(self.partition.adopt(blocks, &[]).expect(NO_ERROR));
        } else if !self.moves.serves(gid) {
            net.send(Event::Answer(request, Reply::Stopping));
            return None;
        }
        if gid.lock().is_some() && !self.exists(gid) {
            self.try_lock(request, net);
            return None;
        }
        Some(self.begin(request, net))
    }

    pub fn exists(&mut self, gid: Gid) -> bool {
        let seen = self.partition.look(&gid.stream()).expect(NO_ERROR);
        seen.is_some_and(|(saved, live)| saved.known.is_some() || live.voting.is_some())
    }

    pub fn begin(&mut self, request: Request, net: &mut Network) -> (Gid, Input) {
        self.runs += RunId::RESERVED;
        let (id, run) = (RequestId(request.id), RunId { epoch: self.epoch, number: self.runs });
        net.facts.began(request.gid, run);
        self.callers.insert(id, request);
        (request.gid, request.gid.begin(id, run))
    }

    fn returned(
        &mut self,
        id: u64,
        state: Option<State>,
        out: &mut Outside,
    ) -> Option<(Gid, Input)> {
        let (gid, Call { branch, order, .. }, _) = self.calls.remove(&id)?;
        if state.is_none() && out.resources.sessions.get(&branch) == Some(&self.epoch) {
            // A call that is given up closes its connection.
            out.resources.sessions.remove(&branch);
        }
        // A delivery is answered as a commit is.
        let order = if gid.kind() == Kind::Deliver { Order::Commit } else { order };
        Some((gid, order.input(branch, state)))
    }

    fn end_turn(&mut self, out: &mut Outside) {
        self.partition.retire();
        for (gid, effect) in self.held.take().unwrap_or_default() {
            self.carry_out(gid, effect, out);
        }
        for event in mem::take(&mut self.then) {
            out.net.deliver_slowly(event, 300);
        }
    }

    fn carry_out(&mut self, stream: Arc<str>, effect: Effect, out: &mut Outside) {
        let (gid, net) = (Gid::of(&stream), &mut out.net);
        let (run, index, order) = match effect {
            Effect::Prepare { run, branch, .. } => (run, branch, Order::Prepare),
            Effect::Commit { run, branch, .. } => (run, branch, Order::Commit),
            Effect::Abort { run, branch, .. } => (run, branch, Order::Abort),
            Effect::Call { run, branch, verb: Verb::Undo, .. } => (run, branch, Order::Undo),
            Effect::Call { run, branch, .. } => (run, branch, Order::Do),
            Effect::Arm { timer, after_ms } => {
                let timer = ToShare::Timer(net.id(), stream, timer);
                return net.after(after_ms, Event::Share(self.epoch, timer));
            }
            Effect::Reply { request, answer } => {
                let reply = match answer {
                    Answer::Committed => Reply::Outcome { committed: true },
                    Answer::Aborted(_) => Reply::Outcome { committed: false },
                    _ => Reply::Unknown,
                };
                let caller = self.callers.remove(&request);
                return caller.into_iter().for_each(|it| net.send(Event::Answer(it, reply)));
            }
            Effect::Close { .. } => return self.inbox.push_back(ToShare::Closed(gid)),
            // Calls have left already, and the invariants say more than an alarm.
            Effect::Recall { .. } | Effect::Alarm { .. } | Effect::Rerun { .. } => return,
            other => unreachable!("no transaction of this model asks for {other:?}"),
        };
        let call = Call { epoch: self.epoch, id: net.id(), branch: branch_of(run, index), order };
        self.parked.get_or_default(gid).push(call);
        if gid.kind() == Kind::Deliver {
            self.ask(Statement::GiveTurn, net);
        } else if gid.kind() == Kind::Prepare || self.moves.serves(gid) {
            self.unpark(gid, out);
        }
    }

    pub fn unpark(&mut self, gid: Gid, out: &mut Outside) {
        for call in self.parked.remove(&gid).unwrap_or_default() {
            if matches!(call.order, Order::Prepare) && call.branch.index == 1 {
                out.resources.sessions.insert(call.branch, self.epoch);
            }
            out.net.facts.called(gid, self.epoch);
            self.calls.insert(call.id, (gid, call, out.net.now));
            out.net.send(Event::Resource(call));
        }
    }
}
