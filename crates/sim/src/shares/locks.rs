//! The locks of transactions: a table at the owner, which outlasts it, and the tries and sweeps of
//! shares.

use handfast_core::{share::Blocks, transaction::Input};
use handfast_log::Log as _;

use super::{
    Mistake, Situation,
    network::{Event, Network, Reply, Request, ToShare},
    share::{CALL_MS, NO_ERROR, Share, active},
    work::Gid,
    world::Outside,
};
use crate::sorted::SortedMap;

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    pub gid: Gid,
    pub epoch: u32,
    /// Names the try, too.
    pub token: u64,
}

pub enum ToLocks {
    Acquire(Lease),
    Release(Lease),
}

/// The holder of each lock.
pub type Table = SortedMap<usize, Lease>;

pub fn handle(table: &mut Table, call: ToLocks, net: &mut Network) {
    match call {
        ToLocks::Acquire(lease) => {
            let lock = lease.gid.lock().expect("only those with a lock ask");
            let is_granted = *table.get_or_insert(lock, lease) == lease;
            net.send(Event::Share(lease.epoch, ToShare::Granted(lease, is_granted)));
        }
        ToLocks::Release(lease) if net.makes(Mistake::ReleasesByGid) => {
            table.retain(|_, held| held.gid != lease.gid);
        }
        ToLocks::Release(lease) => table.retain(|_, held| *held != lease),
    }
}

#[derive(Default)]
pub struct Tries {
    /// By token, each with the time when it was sent.
    asked: SortedMap<u64, (Request, u64)>,
    /// The leases of open transactions.
    held: SortedMap<Gid, Lease>,
}

impl Tries {
    pub fn forget(&mut self, blocks: Blocks, net: &mut Network) {
        self.held.retain(|gid, _| !blocks.contains(gid.block()));
        for (_, (asked, _)) in self.asked.extract_if(|_, it| blocks.contains(it.0.gid.block())) {
            net.send(Event::Answer(asked, Reply::Stopping));
        }
    }
}

impl Share {
    pub fn try_lock(&mut self, request: Request, net: &mut Network) {
        let lease = Lease { gid: request.gid, epoch: self.epoch, token: net.id() };
        self.tries.asked.insert(lease.token, (request, net.now));
        net.send(Event::Locks(ToLocks::Acquire(lease)));
    }

    pub fn granted(
        &mut self,
        lease: Lease,
        is_granted: bool,
        net: &mut Network,
    ) -> Option<(Gid, Input)> {
        let (request, _) = self.tries.asked.remove(&lease.token)?;
        if !is_granted || !self.moves.serves(lease.gid) {
            net.send(Event::Answer(request, Reply::Locked));
            return None;
        }
        if !self.exists(lease.gid) {
            self.tries.held.insert(lease.gid, lease);
        }
        Some(self.begin(request, net))
    }

    pub fn release(&mut self, gid: Gid, net: &Network) {
        let Some(lease) = self.tries.held.get(&gid).copied() else { return };
        if !self.is_open(gid) || net.makes(Mistake::ReleasesOnRepeat) {
            self.tries.held.remove(&gid);
            self.partition.flush(0).expect(NO_ERROR);
            self.then.push(Event::Locks(ToLocks::Release(lease)));
        }
    }

    fn is_open(&mut self, gid: Gid) -> bool {
        let seen = self.partition.look(&gid.stream()).expect(NO_ERROR);
        seen.is_some_and(|(saved, live)| active(&saved, &live).is_some())
    }

    /// Gives up old tries, and begins a sweep now and then.
    pub fn look_at_locks(&mut self, out: &mut Outside) {
        let net = &mut out.net;
        self.tries.asked.retain(|_, (_, at)| *at + CALL_MS > net.now);
        if !out.locks.is_empty() && net.random.one_in(2) && !net.makes(Mistake::NoSweep) {
            let leases = ToShare::Leases(out.locks.values().copied().collect());
            net.send(Event::Share(self.epoch, leases));
        }
    }

    /// Adopts the leases of open transactions, and releases those that no try can use any more.
    pub fn sweep(&mut self, leases: Vec<Lease>, net: &mut Network) {
        let held = self.moves.held;
        for lease in leases.into_iter().filter(|it| held.contains(it.gid.block())) {
            if self.tries.asked.contains_key(&lease.token) && !net.makes(Mistake::SweepsTries) {
                continue;
            }
            if self.is_open(lease.gid) {
                self.tries.held.get_or_insert(lease.gid, lease);
                continue;
            }
            net.note(self.epoch, Situation::Swept);
            self.partition.flush(0).expect(NO_ERROR);
            self.partition.log().confirm().expect(NO_ERROR);
            self.then.push(Event::Locks(ToLocks::Release(lease)));
        }
    }
}
