//! Decides which queued runs of one key may begin, so that at most `limit` of them have a *slot*.
//!
//! Slots are not stored: a run has one from its `LeftQueue` to its end, so they are counted from
//! the runs themselves, and no crash or move can lose one or give one twice. In a spread cluster
//! each share has a [`KeyLine`] with its own runs, and they agree in three steps:
//!
//! 1. A share [claims](KeyLine::claim) slots for its first runs.
//! 2. It asks every share, itself too, to [count](KeyLine::count) the runs ahead of each claim.
//! 3. It [admits](KeyLine::settle) the claims that have fewer than `limit` ahead.
//!
//! Of two claims at different shares, the later question sees the other one, so both cannot take
//! the same slot. A share must make the ends of its runs durable before it reports a count.
//!
//! Shares that claim more slots than there are could stand in each other's way for ever. So once a
//! claim has failed, a share still asks about its first runs, but claims only for those whose turn
//! the last count has shown. Such claims of all shares fit together.

use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

/// A queued run. Lower ones begin first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PlacedRun {
    /// See [`QueueTerms::place`](crate::plan::QueueTerms::place).
    pub place: u64,
    /// The name of the run.
    pub gid: Arc<str>,
}

/// The runs of one share that stand between a claim and its slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunsAhead {
    /// Those that have a slot, or an earlier place.
    pub certain: usize,
    /// Those with a later place that have claimed a slot, and may get it.
    pub later_claims: usize,
}

impl core::ops::AddAssign for RunsAhead {
    fn add_assign(&mut self, other: Self) {
        self.certain += other.certain;
        self.later_claims += other.later_claims;
    }
}

/// What has become of a share's claims.
#[derive(Debug, Default)]
pub struct Admitted {
    /// The runs that have got slots.
    pub runs: Vec<PlacedRun>,
    /// Whether to claim again soon. Otherwise only the end or the cancellation of a run makes room.
    pub may_have_room: bool,
}

/// The runs of one key at one share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyLine {
    /// The runs without a slot, also those that have claimed one.
    waiting: BTreeSet<PlacedRun>,
    /// In ascending order.
    claims: Vec<PlacedRun>,
    /// For how many of the first runs it may claim; `None` unless a claim has failed since the line
    /// was last without waiting runs.
    claims_max: Option<usize>,
    /// The runs that have begun, and those that are admitted and about to.
    with_slots: BTreeSet<Arc<str>>,
}

impl KeyLine {
    /// Whether it knows no run.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.with_slots.is_empty()
    }

    /// Whether a run has no slot yet.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The gids of the runs that have slots.
    pub fn with_slots(&self) -> &BTreeSet<Arc<str>> {
        &self.with_slots
    }

    /// Notes a queued run. Returns whether it is new here.
    pub fn join(&mut self, run: PlacedRun) -> bool {
        !self.with_slots.contains(&run.gid) && self.waiting.insert(run)
    }

    /// Notes a run that has begun. One that was never queued has any place.
    pub fn note_begun(&mut self, run: &PlacedRun) {
        self.stop_waiting(run);
        self.with_slots.insert(Arc::clone(&run.gid));
    }

    /// Forgets a run that has ended or was cancelled. Returns whether it was here.
    pub fn leave(&mut self, run: &PlacedRun) -> bool {
        self.stop_waiting(run) | self.with_slots.remove(&run.gid)
    }

    /// Keeps only the runs with these gids.
    pub fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        self.waiting.retain(|run| stays(&run.gid));
        self.claims.retain(|run| stays(&run.gid));
        self.with_slots.retain(|gid| stays(gid));
    }

    /// Claims slots, and returns the runs to ask about: at most `most` of the first ones.
    /// [`Self::settle`] must follow.
    pub fn claim(&mut self, limit: usize, most: usize) -> Vec<PlacedRun> {
        let room = limit.saturating_sub(self.with_slots.len());
        let asked = Vec::from_iter(self.waiting.iter().take(room.min(most)).cloned());
        self.claims = asked.iter().take(self.claims_max.unwrap_or(most)).cloned().collect();
        asked
    }

    /// Counts the runs here that are ahead of each of the ascending `claims` of any share. Counts
    /// above `limit` may be too low.
    pub fn count(&self, claims: &[PlacedRun], limit: usize) -> Vec<RunsAhead> {
        let mut earlier = self.waiting.iter().take(limit).peekable();
        let mut certain = self.with_slots.len();
        let count_one = |claim: &PlacedRun| {
            while earlier.next_if(|run| *run < claim).is_some() {
                certain += 1;
            }
            // A share's own claims are settled together, in their order.
            let later_claims = self.claims.binary_search(claim).err();
            RunsAhead { certain, later_claims: later_claims.map_or(0, |at| self.claims.len() - at) }
        };
        claims.iter().map(count_one).collect()
    }

    /// Ends the claims. `ahead` has the sums over all shares, or is empty if they are not known.
    pub fn settle(&mut self, asked: &[PlacedRun], ahead: &[RunsAhead], limit: usize) -> Admitted {
        let claims = core::mem::take(&mut self.claims);
        let in_turn = ahead.iter().take_while(|ahead| ahead.certain < limit).count();
        let mut runs = Vec::new();
        let mut deferred = 0;
        for (run, ahead) in asked.iter().zip(&ahead[..in_turn]) {
            let fits = deferred == 0 && ahead.certain + ahead.later_claims < limit;
            // It may have been cancelled, or have moved, since its claim.
            if fits && claims.binary_search(run).is_ok() {
                self.note_begun(run);
                runs.push(run.clone());
            } else if self.waiting.contains(run) {
                deferred += 1;
            }
        }
        let is_full = in_turn < ahead.len();
        if self.has_waiting() && (is_full || deferred > 0 || self.claims_max.is_some()) {
            self.claims_max = Some(deferred);
        }
        let may_have_room = deferred > 0 || !is_full && self.has_waiting();
        Admitted { runs, may_have_room: may_have_room && self.with_slots.len() < limit }
    }

    fn stop_waiting(&mut self, run: &PlacedRun) -> bool {
        if let Ok(at) = self.claims.binary_search(run) {
            self.claims.remove(at);
        }
        let was_waiting = self.waiting.remove(run);
        if self.waiting.is_empty() {
            self.claims_max = None;
        }
        was_waiting
    }
}
