//! How a share takes blocks, and how it drains and gives them.

use handfast_core::{
    plan::Kind,
    share::{Blocks, Step, block},
    transaction::Transaction,
};
use handfast_log::Log as _;
use handfast_runtime::Effects;

use super::{
    Mistake, Situation,
    network::{Event, Network, Polled, Reply},
    share::{NO_ERROR, Share},
    store::Statement,
    work::Gid,
    world::Outside,
};
use crate::sorted::SortedMap;

#[derive(Default)]
pub struct Moves {
    /// The blocks that are loaded, and have not been dropped.
    pub held: Blocks,
    draining: Blocks,
    /// A take or a give has no answer yet.
    is_waiting: bool,
    /// An id from when each block left last.
    left_at: SortedMap<u8, u64>,
}

impl Moves {
    pub fn serves(&self, gid: Gid) -> bool {
        self.held.without(self.draining).contains(gid.block())
    }

    pub fn has_left_since(&self, block: u8, id: u64) -> bool {
        self.left_at.get(&block).is_some_and(|at| *at > id)
    }
}

impl Share {
    pub fn step(&mut self, out: &mut Outside) -> Effects<Transaction> {
        let own = self.map.share(self.number).filter(|own| own.epoch == self.epoch);
        let Some(own) = own.filter(|_| self.is_checked && !self.moves.is_waiting) else {
            return Vec::new();
        };
        if own.is_leaving && own.blocks.is_empty() {
            out.net.note(self.epoch, Situation::Left);
            self.ask(Statement::End, &mut out.net);
            self.is_closed = true;
            return Vec::new();
        }
        let step = self.map.step(self.number);
        let wanted = if let Step::Give(blocks) = step { blocks } else { Blocks::NONE };
        let stay = self.moves.draining.without(wanted);
        self.moves.draining = wanted;
        if !stay.is_empty() {
            out.net.note(self.epoch, Situation::ServedAgain);
            let steps = self.parked.keys().copied().filter(|gid| gid.kind() == Kind::Step);
            let steps: Vec<_> = steps.filter(|gid| stay.contains(gid.block())).collect();
            steps.into_iter().for_each(|gid| self.unpark(gid, out));
        }
        match step {
            Step::Stay => {}
            Step::Give(blocks) => self.give(blocks, &mut out.net),
            Step::Take(blocks) => {
                self.moves.is_waiting = true;
                self.ask(Statement::Take(blocks), &mut out.net);
                if out.net.makes(Mistake::LoadsBeforeTake) {
                    return self.load(blocks, &mut out.net);
                }
            }
        }
        Vec::new()
    }

    pub fn moved(
        &mut self,
        taken: Blocks,
        polled: Polled,
        net: &mut Network,
    ) -> Effects<Transaction> {
        self.moves.is_waiting = false;
        self.follow(polled, net);
        self.load(taken, net)
    }

    fn load(&mut self, blocks: Blocks, net: &mut Network) -> Effects<Transaction> {
        self.moves.held = self.moves.held.with(blocks);
        // Only by a mistake does the partition have any of them.
        let blocks = blocks.without(self.partition.blocks());
        let mut open = self.partition.log().open_streams().expect(NO_ERROR);
        open.retain(|gid| blocks.holds(gid) && !net.makes(Mistake::LoadsNothing));
        if !open.is_empty() {
            net.note(self.epoch, Situation::Adopted);
        }
        let (staged, misfits) = self.partition.adopt(blocks, &open).expect(NO_ERROR);
        assert!(misfits.is_empty(), "{misfits:?}");
        self.commit(staged)
    }

    /// Gives away those of the draining blocks that can leave now.
    fn give(&mut self, draining: Blocks, net: &mut Network) {
        let machines = self.partition.machines();
        let needed =
            machines.filter(|(_, saved, live)| saved.known.is_none() && live.voting.is_some());
        let mut needed: Blocks = needed.map(|(gid, ..)| block(gid)).collect();
        if draining.without(needed) != draining {
            net.note(self.epoch, Situation::KeptForRun);
        }
        let mut busy: Blocks = self.calls.values().map(|(gid, ..)| gid.block()).collect();
        if net.makes(Mistake::GivesUndecided) {
            (busy, needed) = (busy.without(needed), Blocks::NONE);
        } else if net.makes(Mistake::GivesWhileCalling) {
            busy = Blocks::NONE;
        }
        let idle = draining.without(needed).without(busy);
        if idle.is_empty() {
            return;
        }
        net.note(self.epoch, Situation::Gave);
        self.drop_blocks(idle, net);
        self.moves.is_waiting = true;
        match net.makes(Mistake::GivesBeforeNotes) {
            true => self.ask(Statement::Give(idle), net),
            false => self.then.push(Event::Store(self.epoch, Statement::Give(idle))),
        }
    }

    fn drop_blocks(&mut self, blocks: Blocks, net: &mut Network) {
        self.moves.held = self.moves.held.without(blocks);
        self.moves.draining = self.moves.draining.without(blocks);
        let is_gone = |gid: Gid| blocks.contains(gid.block());
        if net.makes(Mistake::KeepsMachines) {
            self.partition.flush(0).expect(NO_ERROR);
        } else {
            self.partition.give_up(blocks, 0).expect(NO_ERROR);
            let id = net.id();
            self.moves.left_at.extend(blocks.iter().map(|block| (block, id)));
        }
        self.parked.retain(|gid, _| !is_gone(*gid));
        self.calls.retain(|_, (gid, ..)| !is_gone(*gid));
        self.tries.forget(blocks, net);
        for (_, caller) in self.callers.extract_if(|_, caller| is_gone(caller.gid)) {
            net.send(Event::Answer(caller, Reply::Moved));
        }
    }
}
