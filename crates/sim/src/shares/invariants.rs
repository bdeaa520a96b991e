//! What must hold in a spread cluster. The facts are those of an observer who sees everything.

use std::ops::Range;

use handfast_core::{id::RunId, plan::Kind, share::Map};

use super::{Situation, work::Gid};
use crate::{
    explore::Violation,
    sorted::{SortedMap, SortedSet},
    world::{Branch, State},
};

const ATOMIC: &str = "all branches of a run end alike";
const ONCE: &str = "a gid runs at most once";
const TRUE: &str = "no answer is contradicted";
const HOLDER: &str = "only a block's holder writes its streams";
const FORWARD: &str = "a stream never goes back in time";
const SMOOTH: &str = "without a fault nothing fails or is repeated";
const UNFENCED: &str = "no share stops without a copy";
const NOTICED: &str = "a copy is noticed";
const SESSIONS: &str = "a living share keeps its sessions";
const LOCKED: &str = "a transaction takes effect under its lock";
const ORDERED: &str = "deliveries go one by one, in order";
const SETTLED: &str = "in the end nothing is in doubt";

/// The names of all invariants.
pub const INVARIANTS: &[&str] = &[
    ATOMIC, ONCE, TRUE, HOLDER, FORWARD, SMOOTH, UNFENCED, NOTICED, SESSIONS, LOCKED, ORDERED,
    SETTLED,
];

#[derive(Default)]
struct Seen {
    /// The states of the branches of each run that has reached a resource.
    runs: SortedMap<RunId, [Option<State>; 2]>,
    /// Whether it committed, as its client heard.
    told: Option<bool>,
    /// The time of its last record.
    written_ms: u64,
    /// It began when all faults were over.
    is_probe: bool,
}

#[derive(Default)]
pub struct Facts {
    pub violation: Option<Violation>,
    pub history: Vec<(u64, u32, Situation)>,
    /// Shares only join and leave in this world.
    pub is_planned: bool,
    /// A copy of the store has claimed the resources.
    pub is_copied: bool,
    /// The transactions that have a lock, when a call arrives.
    pub holders: Vec<Gid>,
    gids: Vec<Seen>,
    gid_of: SortedMap<RunId, Gid>,
    joined_after_copy: SortedSet<u32>,
    /// The deliveries in the queue: when the append of each began, and when it was committed.
    queue: SortedMap<Gid, Range<u64>>,
    /// The one of them that has been called.
    delivering: Option<Gid>,
}

impl Facts {
    fn require(&mut self, holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) {
        if !holds {
            self.violation.get_or_insert_with(|| Violation::new(invariant, detail()));
        }
    }

    pub fn new_gid(&mut self, is_probe: bool) -> Gid {
        self.gids.push(Seen { is_probe, ..Seen::default() });
        Gid(self.gids.len() - 1)
    }

    pub fn began(&mut self, gid: Gid, run: RunId) {
        self.gid_of.insert(run, gid);
    }

    /// The transaction of a run, which its records and calls name as well.
    pub fn gid(&self, run: RunId) -> Gid {
        self.gid_of[&run]
    }

    fn is_undisturbed(&self, gid: Gid) -> bool {
        self.is_planned || self.gids[gid.0].is_probe
    }

    pub fn reached(&mut self, branch: Branch, before: State, state: State) {
        let gid = self.gid(branch.run);
        let states = self.gids[gid.0].runs.get_or_default(branch.run);
        states[usize::from(branch.index)] = Some(state);
        self.check(gid);
        let is_smooth = before != state && !state.is_aborted() || !self.is_undisturbed(gid);
        self.require(is_smooth, SMOOTH, || format!("{gid} is aborted, or called again"));
        if before != state && matches!(state, State::Committed | State::Done) {
            let is_locked = gid.lock().is_none() || self.holders.contains(&gid);
            self.require(is_locked, LOCKED, || format!("{gid} has lost its lock"));
        }
    }

    pub fn told(&mut self, gid: Gid, committed: bool) {
        self.gids[gid.0].told = Some(committed);
        self.check(gid);
        if !committed {
            self.failed(gid);
        }
    }

    pub fn failed(&mut self, gid: Gid) {
        self.require(!self.is_undisturbed(gid), SMOOTH, || format!("a request for {gid} fails"));
    }

    fn check(&mut self, gid: Gid) {
        let Seen { runs, told, .. } = &self.gids[gid.0];
        let with = |state| runs.values().filter(move |states| states.contains(&Some(state)));
        let is_split = with(State::Committed).any(|all| all.contains(&Some(State::RolledBack)));
        let (committed, done) = (with(State::Committed).count(), with(State::Done).count());
        // A step may still be undone, but a delivery may not.
        let is_final = committed > 0 || done > 0 && gid.kind() == Kind::Deliver;
        let is_false = is_final && *told == Some(false);
        self.require(!is_split, ATOMIC, || format!("{gid} is committed and rolled back"));
        self.require(committed <= 1 && done <= 1, ONCE, || format!("{gid} took effect twice"));
        self.require(!is_false, TRUE, || format!("{gid} was reported as aborted, and commits"));
    }

    pub fn written(&mut self, gid: Gid, epoch: u32, map: &Map, at_ms: u64) {
        let mut holders = map.shares.iter().filter(|share| share.blocks.contains(gid.block()));
        let is_only = holders.next().is_some_and(|it| it.epoch == epoch) && holders.count() == 0;
        self.require(is_only, HOLDER, || format!("epoch {epoch} writes {gid}"));
        let last_ms = std::mem::replace(&mut self.gids[gid.0].written_ms, at_ms);
        self.require(last_ms <= at_ms, FORWARD, || format!("{gid} goes back to {at_ms} ms"));
    }

    pub fn joined(&mut self, epoch: u32) {
        if self.is_copied {
            self.joined_after_copy.insert(epoch);
        }
    }

    pub fn fenced(&mut self, epoch: u32) {
        self.require(self.is_copied, UNFENCED, || format!("epoch {epoch} stops"));
    }

    pub fn ended_session(&mut self, epoch: u32, map: &Map) {
        let lives = map.shares.iter().any(|share| share.epoch == epoch);
        self.require(!lives, SESSIONS, || format!("a session of epoch {epoch} is ended"));
    }

    /// Returns whether its append began before that of the delivery that is being called.
    pub fn queued(&mut self, gid: Gid, append: Range<u64>) -> bool {
        let is_lower = self.delivering.is_some_and(|it| append.start < self.queue[&it].start);
        self.queue.insert(gid, append);
        is_lower
    }

    pub fn dequeued(&mut self, gid: Gid) {
        self.queue.remove(&gid);
        self.delivering.take_if(|it| *it == gid);
    }

    pub fn called(&mut self, gid: Gid, epoch: u32) {
        let is_late = self.joined_after_copy.contains(&epoch);
        self.require(!is_late, NOTICED, || format!("epoch {epoch} calls a resource of the copy"));
        // A share that was ended may still repeat a delivery that has left the queue.
        let Some(own) = self.queue.get(&gid) else { return };
        let earlier = self.queue.iter().find(|(_, other)| other.end < own.start).map(|it| *it.0);
        let before = earlier.or(self.delivering.replace(gid).filter(|other| *other != gid));
        self.require(before.is_none(), ORDERED, || format!("{gid} is called too early"));
    }

    /// A transaction whose resources do not show what its client was told.
    pub fn left(&self) -> Option<String> {
        let has_ended = |(gid, seen): &(Gid, &Seen)| {
            let end = if gid.kind() == Kind::Prepare { State::Committed } else { State::Done };
            let applied = seen.runs.values().flatten().filter(|state| **state == Some(end)).count();
            seen.told.is_some_and(|committed| {
                applied == usize::from(gid.branches() * u8::from(committed))
            })
        };
        let (gid, _) = (0..).map(Gid).zip(&self.gids).find(|one| !has_ended(one))?;
        Some(format!("{gid} has no answer, or another outcome"))
    }

    pub fn never_ended(&mut self, left: String) {
        // By now, a step that is still done will not be undone.
        let is_done = |seen: &Seen| seen.runs.values().any(|all| *all == [Some(State::Done); 2]);
        let is_false = self.gids.iter().any(|seen| seen.told == Some(false) && is_done(seen));
        self.require(!is_false, TRUE, || "a saga was reported as aborted, and is done".into());
        self.require(false, SETTLED, || left);
    }
}
