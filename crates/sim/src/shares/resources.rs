//! The resources. Branch 0 of a two-phase commit is at a shard, which forgets old branches. Branch
//! 1 is at a database that binds a prepared branch to its session.

use std::collections::{BTreeSet, VecDeque};

use handfast_core::{id::RunId, plan::Kind, share::share_of};

use super::{
    Mistake, Situation,
    network::{Event, Network, ToShare},
};
use crate::{
    cluster::Order,
    sorted::SortedMap,
    world::{Branch, Cast, Database, State},
};

/// The shard raises a floor so long after it has finished a branch.
const REMEMBERS_MS: u64 = 500;

/// The epoch of an owner. Only the id tells it from that of a copy.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Claim {
    pub epoch: u32,
    pub id: u64,
}

#[derive(Clone, Copy)]
pub struct Call {
    /// The caller's epoch; 0 for the owner.
    pub epoch: u32,
    pub id: u64,
    pub branch: Branch,
    pub order: Order,
}

#[derive(Default)]
pub struct Resources {
    pub claim: Claim,
    pub prepared: BTreeSet<Branch>,
    /// The epoch that has a session for each branch. No other can finish it.
    pub sessions: SortedMap<Branch, u32>,
    database: Database,
    finished: VecDeque<(u64, RunId)>,
    floors: SortedMap<u8, RunId>,
}

impl Resources {
    pub fn handle(&mut self, call: Call, net: &mut Network) {
        let Call { epoch, id, branch, order } = call;
        if self.sessions.get(&branch).is_some_and(|bound| *bound != epoch) {
            return;
        }
        let before = self.database.state(branch);
        let may_refuse = net.facts.gid(branch.run).kind() != Kind::Deliver;
        let cast =
            if may_refuse && net.happens(net.weather.refused) { Cast::No } else { Cast::Yes };
        match order {
            Order::Prepare if before == State::Fresh && self.is_below_floor(branch, net) => {
                net.note(epoch, Situation::BelowFloor);
                self.database.prepare(branch, Cast::No, false);
            }
            Order::Prepare => _ = self.database.prepare(branch, cast, false),
            Order::Commit => _ = self.database.end(branch, State::Committed, false),
            Order::Abort => _ = self.database.end(branch, State::RolledBack, false),
            Order::Do => _ = self.database.act(branch, cast),
            Order::Undo => self.database.undo(branch, true),
        }
        let state = self.database.state(branch);
        if state == State::Prepared {
            self.prepared.insert(branch);
        } else {
            self.sessions.remove(&branch);
            if self.prepared.remove(&branch) && branch.index == 0 {
                self.finished.push_back((net.now, branch.run));
            }
        }
        net.facts.reached(branch, before, state);
        net.send(Event::Share(epoch, ToShare::Returned(id, state)));
    }

    fn is_below_floor(&mut self, branch: Branch, net: &Network) -> bool {
        let share = |run| if net.makes(Mistake::OneFloor) { 0 } else { share_of(run) };
        while let Some((_, run)) = self.finished.pop_front_if(|it| it.0 + REMEMBERS_MS < net.now) {
            let floor = self.floors.get_or_insert(share(run), run);
            *floor = run.max(*floor);
        }
        branch.index == 0 && self.floors.get(&share(branch.run)).is_some_and(|it| branch.run <= *it)
    }
}
