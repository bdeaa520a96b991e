//! One world: its shares and all around them, its faults, its requests, and the loop over events.

use handfast_core::share::BLOCKS;
use handfast_log::Log as _;

use super::{
    Mistake, Situation,
    invariants::Facts,
    locks::{self, Table},
    network::{CALM_MS, Event, LATE_MS, Network, Reply, Request, ToShare},
    owner::Owner,
    resources::{Claim, Resources},
    share::{NO_ERROR, Share},
    store::{Statement, Store},
    work::Gid,
};
use crate::sorted::SortedMap;

const TICK_MS: u64 = 50;
/// A request gets no answer after this time.
const REQUEST_MS: u64 = 1_500;
/// By then the last late message has arrived, and the last pause is over.
const QUIET_MS: u64 = CALM_MS + LATE_MS + 1_000;
/// By then everything must have ended.
const END_MS: u64 = CALM_MS + 60_000;
/// When all has ended, so many more transactions must commit.
const PROBES: usize = 8;
/// How far the store's clock is ahead at first. Those of the nodes are up to two minutes off.
const STORE_AHEAD_MS: u64 = 120_000;

/// All that is outside of the shares.
pub struct Outside {
    pub net: Network,
    pub store: Store,
    pub resources: Resources,
    pub locks: Table,
}

pub struct World {
    out: Outside,
    /// The processes, by epoch. Some of these epochs have ended.
    shares: SortedMap<u32, Share>,
    /// So many are kept running.
    nodes: usize,
    owner: Owner,
    /// The requests that have no answer, each with the time when it was sent.
    requests: SortedMap<u64, (Gid, u64)>,
    is_probing: bool,
}

impl World {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let (net, mut store) = (Network::new(seed, mistake), Store::default());
        store.ahead_ms = STORE_AHEAD_MS;
        let mut out = Outside { net, store, resources: Resources::default(), locks: Table::new() };
        let owner = Owner::elect(&mut out, 0);
        out.resources.claim = owner.claim;
        out.net.after(0, Event::Tick);
        let (nodes, (shares, requests)) = (out.net.random.between(2, 4), Default::default());
        Self { out, shares, nodes, owner, requests, is_probing: false }
    }

    /// Runs until all has ended or an invariant is violated. Returns the number of steps.
    pub fn run(mut self) -> (u64, Facts) {
        let mut steps = 0;
        while self.out.net.facts.violation.is_none() {
            steps += 1;
            let (event, out) = (self.out.net.advance(), &mut self.out);
            match event {
                Event::Share(epoch, event) => self.tell(epoch, event),
                Event::Store(epoch, statement) => out.store.handle(epoch, statement, &mut out.net),
                Event::Resource(call) => {
                    out.net.facts.holders = out.locks.values().map(|lease| lease.gid).collect();
                    out.resources.handle(call, &mut out.net);
                }
                Event::Locks(_) if out.net.now < self.owner.away_until => {}
                Event::Locks(call) => locks::handle(&mut out.locks, call, &mut out.net),
                Event::Search(by, search) => self.owner.search(by, search, out),
                Event::Route(gid) => self.route(gid),
                Event::Answer(request, reply) => self.answer(request, reply),
                Event::Tick if out.net.now >= QUIET_MS && self.has_ended() => break,
                Event::Tick => self.tick(),
            }
        }
        (steps, self.out.net.facts)
    }

    fn tell(&mut self, epoch: u32, event: ToShare) {
        let net = &mut self.out.net;
        let ends_turn = matches!(event, ToShare::Appended)
            && self.shares.get(&epoch).is_some_and(Share::has_effects);
        if ends_turn && net.happens(net.weather.torn) {
            net.note(epoch, Situation::StoppedBeforeEffects);
            self.stop(epoch);
        }
        let net = &mut self.out.net;
        let Some(share) = self.shares.get_mut(&epoch) else {
            if let ToShare::Request(request) = event {
                // The connection is refused.
                net.send(Event::Answer(request, Reply::Stopping));
            }
            return;
        };
        if share.paused_until > net.now {
            // Its threads wake up in any order.
            let after_ms = share.paused_until - net.now + net.between(0, 20);
            return net.after(after_ms, Event::Share(epoch, event));
        }
        share.handle(event, &mut self.out);
        if share.is_closed {
            self.shares.remove(&epoch);
            self.out.resources.sessions.retain(|_, of| *of != epoch);
        }
    }

    /// Pauses a share, or kills its machine, whose sessions stay.
    fn stop(&mut self, epoch: u32) {
        let net = &mut self.out.net;
        if net.random.one_in(2) {
            net.note(epoch, Situation::Killed);
            self.shares.remove(&epoch);
        } else if let Some(share) = self.shares.get_mut(&epoch) {
            net.note(epoch, Situation::Paused);
            share.paused_until = net.now + net.between(100, LATE_MS);
        }
    }

    fn any_share(&mut self) -> Option<u32> {
        let at = self.out.net.random.below(self.shares.len().max(1));
        self.shares.keys().nth(at).copied()
    }

    fn tick(&mut self) {
        self.out.net.after(TICK_MS, Event::Tick);
        let has_epoch_ended = self.out.store.end_silent(&mut self.out.net);
        self.owner.tick(has_epoch_ended, &mut self.out);
        if self.shares.len() < self.nodes && self.out.net.random.one_in(4) {
            let share = Share::join(&mut self.out);
            self.shares.insert(share.epoch, share);
        }
        let staying = self.out.store.map.shares.iter().filter(|share| !share.is_leaving).count();
        let leaves = staying > 1 && self.out.net.happens(self.out.net.weather.leaves);
        if let Some(epoch) = self.any_share().filter(|_| leaves) {
            self.out.net.deliver(Event::Store(epoch, Statement::Leave));
        }
        if !self.out.net.facts.is_planned {
            self.suffer();
        }
        let net = &mut self.out.net;
        let begins = if net.happens(150) { net.between(1, 8) } else { 0 };
        for _ in 0..begins {
            let (after_ms, gid) = (net.between(0, TICK_MS), net.facts.new_gid(false));
            net.after(after_ms, Event::Route(gid));
        }
        let late = self.requests.iter().filter(|(_, (_, at))| at + REQUEST_MS <= net.now);
        let late: Vec<_> = late.map(|(id, (gid, _))| Request { gid: *gid, id: *id }).collect();
        late.into_iter().for_each(|request| self.answer(request, Reply::Unknown));
    }

    fn suffer(&mut self) {
        if let Some(epoch) = self.any_share().filter(|_| self.out.net.happens(12)) {
            self.stop(epoch);
        }
        if self.out.net.happens(8) {
            let away_until = self.out.net.now + self.out.net.between(0, 1_000);
            self.owner = Owner::elect(&mut self.out, away_until);
            self.out.net.note(self.owner.claim.epoch, Situation::NewOwner);
        }
        let Outside { net, store, resources, .. } = &mut self.out;
        if net.happens(4) {
            net.note(0, Situation::ClockBack);
            store.ahead_ms = net.between(0, store.ahead_ms);
        }
        if net.now > CALM_MS / 2 && net.happens(1) {
            net.note(0, Situation::Copied);
            net.facts.is_copied = true;
            resources.claim = Claim { epoch: self.owner.claim.epoch, id: net.id() };
        }
    }

    /// Any node sends the request to the holder in the map that it has polled.
    fn route(&mut self, gid: Gid) {
        let map = self.any_share().map(|epoch| &self.shares[&epoch].map);
        let net = &mut self.out.net;
        let Some(holder) = map.and_then(|map| map.holder(gid.block())) else {
            return net.after(2 * TICK_MS, Event::Route(gid));
        };
        let request = Request { gid, id: net.id() };
        self.requests.insert(request.id, (gid, net.now));
        net.send(Event::Share(holder.epoch, ToShare::Request(request)));
    }

    /// The node repeats what was refused or cut short, and the client repeats what has failed.
    fn answer(&mut self, request: Request, reply: Reply) {
        let (Some((gid, _)), net) = (self.requests.remove(&request.id), &mut self.out.net) else {
            return;
        };
        match reply {
            Reply::Outcome { committed } => return net.facts.told(gid, committed),
            Reply::Stopping if net.makes(Mistake::RefusalFails) => net.facts.failed(gid),
            Reply::Moved if net.makes(Mistake::NotAttached) => net.facts.failed(gid),
            Reply::Moved => net.note(0, Situation::Attached),
            Reply::Stopping | Reply::Locked => {}
            Reply::Unknown if net.makes(Mistake::LostIsAborted) => {
                return net.facts.told(gid, false);
            }
            Reply::Unknown => {
                net.note(0, Situation::LostAnswer);
                net.facts.failed(gid);
            }
        }
        let after_ms = net.between(10, 200);
        net.after(after_ms, Event::Route(gid));
    }

    fn has_ended(&mut self) -> bool {
        if self.out.net.facts.is_copied {
            return true;
        }
        let (left, net) = (self.left(), &mut self.out.net);
        match left {
            Some(left) if net.now >= END_MS => net.facts.never_ended(left),
            Some(_) => {}
            None if self.is_probing => return true,
            None => {
                self.is_probing = true;
                for _ in 0..PROBES {
                    let gid = net.facts.new_gid(true);
                    net.after(0, Event::Route(gid));
                }
            }
        }
        false
    }

    /// Something that has not ended.
    fn left(&self) -> Option<String> {
        let Outside { net, store, resources, locks } = &self.out;
        let shares = &store.map.shares;
        let is_even = shares.len() == self.nodes
            && store.map.free().is_empty()
            && shares.iter().all(|it| it.blocks.len().abs_diff(BLOCKS / self.nodes) <= 1);
        let open = || store.log.borrow_mut().open_streams().expect(NO_ERROR).pop();
        (!is_even)
            .then(|| "the blocks are not divided evenly".into())
            .or_else(|| resources.prepared.first().map(|branch| format!("{branch} is prepared")))
            .or_else(|| locks.values().next().map(|lease| format!("{} has a lock", lease.gid)))
            .or_else(|| store.lane.keys().next().map(|gid| format!("{gid} is queued")))
            .or_else(|| open().map(|gid| format!("{gid} is open")))
            .or_else(|| net.facts.left())
    }
}
