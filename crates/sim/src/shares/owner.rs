//! The owner: its claim, the sessions and orphans of ended epochs, and the later steps of all
//! searches. A search that has begun goes on, whatever becomes of its node.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use handfast_core::{
    id::RunId,
    orphans::{Judged, Listed, Suspects},
    share::Map,
    transaction::Decision,
};

use super::{
    Mistake, Situation,
    network::{CALM_MS, Event},
    resources::{Call, Claim},
    world::Outside,
};
use crate::{cluster::Order, world::Branch};

/// How far a search has come, see [`handfast_core::orphans`].
pub enum Search {
    Listed(BTreeSet<Branch>),
    Suspects(Suspects<Branch>),
    Judged(Judged<Branch, bool>),
}

#[derive(Default)]
pub struct Owner {
    pub claim: Claim,
    /// Until then the cluster has no owner that works.
    pub away_until: u64,
    /// As it was last polled.
    map: Map,
    /// Searches that stand still until an epoch ends, which is the worst moment to go on.
    stalled: Vec<Search>,
}

impl Owner {
    pub fn elect(out: &mut Outside, away_until: u64) -> Self {
        let claim = Claim { epoch: out.store.next_epoch(), id: out.net.id() };
        out.store.owners.push(claim);
        Self { claim, away_until, map: out.store.map.clone(), stalled: Vec::new() }
    }

    pub fn tick(&mut self, has_epoch_ended: bool, out: &mut Outside) {
        let Outside { net, store, resources, locks } = out;
        if net.now < self.away_until || !store.owners.contains(&resources.claim) {
            return;
        }
        resources.claim = self.claim;
        if net.random.one_in(4) {
            self.map = store.map.clone();
        }
        let has_ended = |epoch| store.map.has_ended(RunId { epoch, number: 0 });
        let ends_older = net.makes(Mistake::EndsOlderSessions);
        let keeps = net.makes(Mistake::KeepsSessions);
        let is_over = |epoch| !keeps && has_ended(epoch) || ends_older && epoch < self.claim.epoch;
        for (_, epoch) in resources.sessions.extract_if(|_, epoch| is_over(*epoch)) {
            net.note(epoch, Situation::SessionEnded);
            net.facts.ended_session(epoch, &store.map);
        }
        if net.makes(Mistake::ReleasesEnded) {
            locks.retain(|_, lease| !has_ended(lease.epoch));
        }
        if has_epoch_ended || net.now >= CALM_MS {
            for search in mem::take(&mut self.stalled) {
                net.deliver(Event::Search(None, search));
            }
        }
        if resources.prepared.is_empty() || net.makes(Mistake::OwnerLeavesOrphans) {
            return;
        }
        let search = match net.makes(Mistake::ReadsBeforeEnd) {
            true => Search::Judged(judge(suspects(&out.resources.prepared, |_| true), out)),
            false => Search::Listed(resources.prepared.clone()),
        };
        match out.net.happens(300) {
            true => self.stalled.push(search),
            false => out.net.send(Event::Search(None, search)),
        }
    }

    /// Takes the next step of a search: that of the share with this epoch, or its own.
    pub fn search(&self, by: Option<u32>, search: Search, out: &mut Outside) {
        let next = match search {
            Search::Listed(prepared) => {
                let suspects = suspects(&prepared, |run| self.judges(run, out));
                if suspects.is_empty() {
                    return;
                }
                Search::Suspects(suspects)
            }
            Search::Suspects(suspects) => Search::Judged(judge(suspects, out)),
            Search::Judged(judged) => return self.finish(by, judged, out),
        };
        out.net.deliver(Event::Search(by, next));
    }

    fn judges(&self, run: RunId, out: &Outside) -> bool {
        out.store.map.has_ended(run)
            || out.net.makes(Mistake::JudgesOlder) && run.epoch < self.claim.epoch
            || out.net.makes(Mistake::JudgesUnknown) && run.epoch > self.map.last_epoch
    }

    fn finish(&self, by: Option<u32>, judged: Judged<Branch, bool>, out: &mut Outside) {
        let confirms_now = by.is_none() && out.net.makes(Mistake::ReadsBeforeEnd);
        for (branch, commits) in judged.orphans(&out.resources.prepared) {
            if confirms_now && !self.judges(branch.run, out) {
                continue;
            }
            let situation = if by.is_some() { Situation::OwnOrphan } else { Situation::Orphan };
            out.net.note(branch.run.epoch, situation);
            let order = if commits == Some(true) { Order::Commit } else { Order::Abort };
            out.net.send(Event::Resource(Call { epoch: by.unwrap_or(0), id: 0, branch, order }));
        }
    }
}

fn suspects(prepared: &BTreeSet<Branch>, is_left: impl Fn(RunId) -> bool) -> Suspects<Branch> {
    Listed::new(prepared.iter().map(|branch| (*branch, branch.run))).suspects_among(is_left)
}

/// Reads the log. A run whose stream is open is left to its holder.
fn judge(suspects: Suspects<Branch>, out: &Outside) -> Judged<Branch, bool> {
    let recorded = suspects.runs().into_iter().filter_map(|run| {
        let known = out.store.recorded(out.net.facts.gid(run), run)?;
        let is_closed = known.finished && !out.net.makes(Mistake::LeavesClosed);
        Some((run, is_closed.then_some(known.decision == Some(Decision::Commit))))
    });
    let recorded: BTreeMap<_, _> = recorded.collect();
    suspects.judge(&recorded)
}
