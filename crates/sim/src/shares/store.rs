//! The store: one server, which does each statement at once. [`crate::cluster`] has its replicas.

use std::{cell::RefCell, ops::Range, rc::Rc, sync::Arc};

use handfast_core::{
    id::RunId,
    plan::Kind,
    share::{Blocks, Map, Share},
    transaction::{Known, Saved},
};
use handfast_log::{Batch, Entry, Log, LogError, Memory, Position};

use super::{
    Mistake, Situation,
    network::{Event, Network, Polled, ToShare},
    resources::Claim,
    work::Gid,
};
use crate::sorted::SortedMap;

/// A share that is silent for so long is ended.
const LEASE_MS: u64 = 700;
/// The number of the row that has its turn.
const TURN: u64 = 0;

pub enum Statement {
    Heartbeat,
    Append(Append),
    Take(Blocks),
    Give(Blocks),
    Leave,
    End,
    /// Gives the first of the queue its turn, if it is in the share's blocks.
    GiveTurn,
}

pub struct Append {
    pub batch: Batch,
    pub at_ms: u64,
    /// From the sequence, when the append began. It becomes visible later.
    pub position: u64,
    /// By the node's own clock.
    pub own_ms: u64,
}

#[derive(Default)]
pub struct Store {
    pub map: Map,
    pub log: Rc<RefCell<Memory>>,
    /// The claims of all its owners.
    pub owners: Vec<Claim>,
    /// How far its clock is ahead of the true time.
    pub ahead_ms: u64,
    /// The numbers of the deliveries in the queue.
    pub lane: SortedMap<Gid, u64>,
    newest_ms: u64,
    heartbeats: SortedMap<u32, u64>,
}

impl Store {
    pub fn next_epoch(&mut self) -> u32 {
        self.map.version += 1;
        self.map.last_epoch += 1;
        self.map.last_epoch
    }

    pub fn join(&mut self, now: u64) -> Share {
        let number = (1..).find(|number| self.map.share(*number).is_none()).expect("few shares");
        let epoch = self.next_epoch();
        let share = Share { number, epoch, blocks: Blocks::NONE, is_leaving: false };
        self.map.shares.insert(usize::from(number) - 1, share);
        self.heartbeats.insert(epoch, now);
        share
    }

    /// Returns whether there was one.
    pub fn end_silent(&mut self, net: &mut Network) -> bool {
        let version = self.map.version;
        while let Some(epoch) = self.silent(net.now) {
            net.note(epoch, Situation::Ended);
            self.end(epoch);
        }
        version != self.map.version
    }

    fn silent(&self, now: u64) -> Option<u32> {
        self.heartbeats.iter().find(|(_, at)| **at + LEASE_MS < now).map(|(epoch, _)| *epoch)
    }

    fn end(&mut self, epoch: u32) {
        self.heartbeats.remove(&epoch);
        self.map.shares.retain(|share| share.epoch != epoch);
        self.map.version += 1;
    }

    pub fn poll(&self, now: u64) -> Polled {
        Polled { map: self.map.clone(), store_ms: now + self.ahead_ms, newest_ms: self.newest_ms }
    }

    pub fn handle(&mut self, epoch: u32, statement: Statement, net: &mut Network) {
        let at = self.map.shares.iter().position(|share| share.epoch == epoch);
        let is_lost = matches!(statement, Statement::Heartbeat) && net.happens(net.weather.stale);
        let answer = match (statement, at) {
            (Statement::Append(append), _) if at.is_some() || net.makes(Mistake::NoFence) => {
                self.append(epoch, &append, net);
                ToShare::Appended
            }
            (_, None) | (Statement::Append(_), _) => ToShare::Deposed,
            (Statement::Heartbeat, _) => {
                self.heartbeats.insert(epoch, net.now);
                ToShare::Polled(self.poll(net.now))
            }
            (Statement::Take(wanted), Some(at)) => {
                let held = Blocks::ALL.without(self.map.free());
                let got = if net.makes(Mistake::TakesHeld) { wanted } else { wanted.without(held) };
                if got != wanted {
                    net.note(epoch, Situation::LostRace);
                }
                self.change(at, |share| share.blocks = share.blocks.with(got));
                ToShare::Moved(got, self.poll(net.now))
            }
            (Statement::Give(blocks), Some(at)) => {
                self.change(at, |share| share.blocks = share.blocks.without(blocks));
                ToShare::Moved(Blocks::NONE, self.poll(net.now))
            }
            (Statement::Leave, Some(at)) => return self.change(at, |it| it.is_leaving = true),
            (Statement::End, _) => return self.end(epoch),
            (Statement::GiveTurn, Some(at)) => match self.give_turn(at, net) {
                Some(gid) => ToShare::Turn(gid),
                None => return,
            },
        };
        if !is_lost {
            net.deliver(Event::Share(epoch, answer));
        }
    }

    fn change(&mut self, at: usize, change: impl FnOnce(&mut Share)) {
        change(&mut self.map.shares[at]);
        self.map.version += 1;
    }

    fn give_turn(&mut self, at: usize, net: &Network) -> Option<Gid> {
        let blocks = self.map.shares[at].blocks;
        let is_own = |gid: &Gid| blocks.contains(gid.block());
        let sees_all = !net.makes(Mistake::QueuePerShare);
        let rows = self.lane.iter_mut().filter(|(gid, _)| sees_all || is_own(gid));
        let (gid, number) = rows.min_by_key(|(_, number)| **number).filter(|it| is_own(it.0))?;
        if !net.makes(Mistake::FirstIsEnough) {
            *number = TURN;
        }
        Some(*gid)
    }

    fn append(&mut self, epoch: u32, append: &Append, net: &mut Network) {
        self.log.borrow_mut().append(&append.batch, append.at_ms).expect("the log has no limit");
        for change in append.batch.changes() {
            self.newest_ms = self.newest_ms.max(append.at_ms);
            let gid = Gid::of(&change.stream);
            net.facts.written(gid, epoch, &self.map, append.at_ms);
            if gid.kind() != Kind::Deliver {
                continue;
            }
            let queued = self.known(gid).and_then(|known| known.queued());
            if queued.is_none_or(|places| places.is_empty()) {
                self.lane.remove(&gid);
                net.facts.dequeued(gid);
            } else if !self.lane.contains_key(&gid) {
                let by_clock = net.makes(Mistake::NumbersByClock);
                self.lane.insert(gid, if by_clock { append.own_ms } else { append.position });
                let visible = net.id();
                if net.facts.queued(gid, append.position..visible) {
                    net.note(epoch, Situation::Overtaken);
                }
            }
        }
    }

    fn known(&self, gid: Gid) -> Option<Known> {
        let mut saved = Saved::default();
        for body in self.log.borrow().texts(&gid.stream()) {
            saved.apply(&serde_json::from_str(body).expect("the model damages no record"));
        }
        saved.known
    }

    /// What the log has of a run of this transaction.
    pub fn recorded(&self, gid: Gid, run: RunId) -> Option<Known> {
        self.known(gid).filter(|known| known.run == run)
    }
}

/// The log of a share. A real partition blocks in its append. This log only keeps the batch, and
/// the share does nothing else until the store has answered.
pub struct Remote {
    pub stored: Rc<RefCell<Memory>>,
    pub epoch: u32,
    /// An empty one confirms the epoch.
    pub batch: Option<Batch>,
}

impl Log for Remote {
    fn epoch(&self) -> u32 {
        self.epoch
    }

    fn append(&mut self, batch: &Batch, _: u64) -> Result<Range<Position>, LogError> {
        let kept = self.batch.get_or_insert_default();
        batch.changes().iter().for_each(|change| kept.push(change.clone()));
        let first = self.last_position() + 1;
        Ok(first..first + batch.changes().iter().map(|one| one.records.len() as u64).sum::<u64>())
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        self.stored.borrow_mut().page(stream, after, limit)
    }

    fn tail(&mut self, _: Position, _: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        unreachable!("a partition reads only streams")
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        self.stored.borrow_mut().open_streams()
    }

    fn last_position(&self) -> Position {
        self.stored.borrow().last_position()
    }

    fn prune(&mut self, _: Position, _: usize) -> Result<usize, LogError> {
        unreachable!("a partition does not prune")
    }

    fn check(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.batch.get_or_insert_default();
        Ok(())
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}
