//! What must hold in a cluster. The facts are those of an observer who sees everything; no node
//! reads them.

use handfast_core::id::RunId;

use super::{
    Situation,
    clients::HOLDERS,
    faults::CALM_MS,
    node::SILENCE_MS,
    resources::RESOURCES,
    rows::{Append, Claim, Numbered, Part, Tables},
};
use crate::{
    explore::Violation,
    sorted::{SortedMap, SortedSet},
    world::{Branch, State},
};

const ATOMIC: &str = "all branches of a run end alike";
const KEPT: &str = "nothing acknowledged is lost";
const ONCE: &str = "a gid runs at most once";
const TRUE: &str = "no answer is contradicted";
const ONE_HOLDER: &str = "one holder at a time, by its own lease";
const RISING: &str = "tokens rise";
const UNFENCED: &str = "no node stops without a loss or a copy";
const UNDEPOSED: &str = "only a silent owner is deposed";
const NOTICED: &str = "a loss or a copy is noticed";
const NEWEST: &str = "a resource keeps the newest epoch";
const ONE_HOP: &str = "a request is forwarded once";
const SETTLED: &str = "in the end nothing is in doubt";

/// The names of all invariants.
pub const INVARIANTS: &[&str] = &[
    ATOMIC, KEPT, ONCE, TRUE, ONE_HOLDER, RISING, UNFENCED, UNDEPOSED, NOTICED, NEWEST, ONE_HOP,
    SETTLED,
];

#[derive(Default)]
struct Gid {
    /// The states of the branches of each run that has reached a resource.
    runs: SortedMap<RunId, [Option<State>; RESOURCES]>,
    /// Whether it committed, as a client heard first, and when.
    told: Option<(bool, u64)>,
}

#[derive(Default)]
pub struct Facts {
    pub violation: Option<Violation>,
    pub history: Vec<(u64, Option<usize>, Situation)>,
    /// The store was restored or copied. All that is promised then is that nodes notice it.
    pub is_damaged: bool,
    /// Nothing goes wrong in this world but that the store is down for everybody.
    has_only_outages: bool,
    gids: Vec<Gid>,
    gid_of: SortedMap<RunId, usize>,
    /// The newest acknowledged batch of each partition.
    acknowledged: [Numbered; 3],
    /// When each epoch began, by its id.
    began_at: SortedMap<u64, u64>,
    released: SortedSet<Numbered>,
    /// Every claim: its resource, content and time.
    claims: Vec<(usize, Claim, u64)>,
    /// Until when each client takes itself for the holder of the lock.
    holds_until: [u64; HOLDERS],
    /// The last token that was held, its client, and when it was last confirmed.
    held: (u64, usize, u64),
}

impl Facts {
    pub fn new(has_only_outages: bool) -> Self {
        Self {
            has_only_outages,
            released: SortedSet::from_iter([Numbered::default()]),
            ..Self::default()
        }
    }

    fn require(&mut self, holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) {
        if !holds && (!self.is_damaged || invariant == NOTICED) {
            self.violation.get_or_insert_with(|| Violation::new(invariant, detail()));
        }
    }
}

/// Transactions.
impl Facts {
    pub fn gids(&self) -> usize {
        self.gids.len()
    }

    pub fn new_gid(&mut self) -> usize {
        self.gids.push(Gid::default());
        self.gids.len() - 1
    }

    pub fn first_untold(&self) -> Option<usize> {
        self.gids.iter().position(|gid| gid.told.is_none())
    }

    pub fn began(&mut self, gid: usize, run: RunId) {
        self.gid_of.insert(run, gid);
    }

    pub fn reached(&mut self, branch: Branch, state: State) {
        let gid = self.gid_of[&branch.run];
        self.gids[gid].runs.get_or_default(branch.run)[usize::from(branch.index)] = Some(state);
        self.check(gid);
    }

    pub fn told(&mut self, gid: usize, committed: bool, now: u64) {
        let (first, _) = *self.gids[gid].told.get_or_insert((committed, now));
        self.require(first == committed, TRUE, || format!("t{gid} is committed and aborted"));
        self.check(gid);
    }

    /// "Not found" is true of a run that is not recorded yet, but not of one that has an outcome.
    pub fn denied(&mut self, gid: usize, asked_at: u64) {
        let was_told = self.gids[gid].told.is_some_and(|(_, at)| at < asked_at);
        self.require(!was_told, TRUE, || format!("t{gid} is not found after its outcome was told"));
    }

    fn check(&mut self, gid: usize) {
        let Gid { runs, told } = &self.gids[gid];
        let with = |state| runs.values().filter(move |states| states.contains(&Some(state)));
        let is_split = with(State::Committed).any(|all| all.contains(&Some(State::RolledBack)));
        let (committed, done) = (with(State::Committed).count(), with(State::Done).count());
        let is_false = committed > 0 && matches!(told, Some((false, _)));
        self.require(!is_split, ATOMIC, || format!("t{gid} is committed and rolled back"));
        self.require(committed <= 1 && done <= 1, ONCE, || format!("t{gid} took effect twice"));
        self.require(!is_false, TRUE, || format!("t{gid} was reported as aborted, and commits"));
    }
}

/// The lock.
impl Facts {
    pub fn holds(&mut self, client: usize, token: u64, until: u64, now: u64) {
        if until <= now {
            return;
        }
        let other = (0..HOLDERS).find(|other| *other != client && self.holds_until[*other] > now);
        self.require(other.is_none(), ONE_HOLDER, || "two clients hold the lock".into());
        let (last, holder, _) = self.held;
        let rises = token > last || (token, client) == (last, holder);
        self.require(rises, RISING, || format!("token {token} is held after token {last}"));
        self.held = (token, client, now);
        self.holds_until[client] = self.holds_until[client].max(until);
    }

    pub fn lets_go(&mut self, client: usize) {
        self.holds_until[client] = 0;
    }
}

/// Owners, the store and claims.
impl Facts {
    pub fn acknowledged(&mut self, append: &Append, tables: &Tables) {
        let (part, this) = (append.fence.part, append.numbered());
        let follows = tables.rows(part).has(append.fence.last) && tables.rows(part).has(this);
        self.require(follows, NOTICED, || "an owner goes on without its last batch".into());
        self.acknowledged[part as usize] = self.acknowledged[part as usize].max(this);
    }

    pub fn failed_over(&mut self, tables: &Tables) {
        for part in [Part::Transactions, Part::Locks, Part::Lease] {
            let (rows, batch) = (tables.rows(part), self.acknowledged[part as usize]);
            let is_kept = rows.has(batch) || rows.last().number > batch.number;
            self.require(is_kept, KEPT, || format!("batch {} of {part:?} is gone", batch.number));
        }
    }

    pub fn released(&mut self, epoch: Numbered) {
        self.released.insert(epoch);
    }

    pub fn took_over(&mut self, old: Numbered, id: u64, now: u64) {
        self.began_at.get_or_insert(id, now);
        let lasted_ms = now - self.began_at.get(&old.id).copied().unwrap_or(0);
        let may_be_silent = lasted_ms >= SILENCE_MS && !self.has_only_outages;
        let detail = || format!("epoch {} is ended after {lasted_ms} ms", old.number);
        self.require(may_be_silent || self.released.contains(&old), UNDEPOSED, detail);
    }

    pub fn stopped(&mut self, why: Situation) {
        self.require(false, UNFENCED, || why.name().into());
    }

    pub fn forwarded(&mut self, again: bool) {
        self.require(!again, ONE_HOP, || "a standby passes on what it got from another".into());
    }

    pub fn claimed(&mut self, resource: usize, old: Claim, claim: Claim, now: u64) {
        let (old, new) = (old.epoch.number, claim.epoch.number);
        self.require(new >= old, NEWEST, || format!("epoch {new} replaces epoch {old}"));
        self.claims.push((resource, claim, now));
    }

    /// An owner calls a resource. Its store must know all claims from before the take-over.
    pub fn called(&mut self, resource: usize, epoch: Numbered, loaded: &Tables) {
        let began_at = self.began_at[&epoch.id];
        let mut before =
            self.claims.iter().filter(|claim| claim.0 == resource && claim.2 < began_at);
        let knows_all = before.all(|(_, claim, _)| loaded.knows(*claim));
        self.require(knows_all, NOTICED, || format!("r{resource} is called by a stranger"));
    }
}

/// The end of a world.
impl Facts {
    /// What is left to do, if anything.
    pub fn left(&self, tables: &Tables) -> Option<String> {
        let streams = &tables.rows(Part::Transactions).streams;
        if let Some((gid, _)) = streams.iter().find(|(_, stream)| stream.is_open) {
            return Some(format!("{gid} is open"));
        }
        let of_gid = |(number, gid): (usize, &Gid)| {
            let Some((committed, _)) = gid.told else {
                return Some(format!("t{number} has no outcome"));
            };
            let states = || gid.runs.values().flatten().flatten();
            if states().any(|state| *state == State::Prepared) {
                return Some(format!("a branch of t{number} is prepared"));
            }
            let done = states().filter(|state| matches!(state, State::Committed | State::Done));
            let is_so = done.count() == if committed { RESOURCES } else { 0 };
            (!is_so).then(|| format!("the branches of t{number} did not end as was told"))
        };
        let idle_lock = || (self.held.2 < CALM_MS).then(|| "nobody gets the lock".into());
        self.gids.iter().enumerate().find_map(of_gid).or_else(idle_lock)
    }

    pub fn never_ended(&mut self, left: String) {
        self.require(false, SETTLED, || left);
    }

    pub fn ended_with(&mut self, owners: usize) {
        self.require(owners <= 1, NOTICED, || format!("{owners} owners share the resources"));
    }
}
