//! Adds up what the shares of a spread cluster have measured.
//!
//! Each counts from its own start, and shares come and go. So the owner adds only what each has
//! counted since it was last asked, and its sum never falls.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members},
            ownership::ClusterRole,
            scatter_gather::{Part, gather, part},
        },
        scope::Scope,
    },
    problem::Problem,
};
use handfast_node_coordinator::{Coordinator, RecentOutcomes};
use handfast_node_features::keys::Keys;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{History, SAMPLE_EVERY, reading::Reading};

/// Asks a share for its [`Measured`].
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Measure {
    /// The scope whose outcomes are wanted, if any are.
    #[serde(default)]
    outcomes_of: Option<Scope>,
}

impl Call for Measure {
    const NAME: &'static str = "measure";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl Measure {
    /// Answers it at a share.
    pub(crate) async fn at(
        self,
        (coordinator, keys): (&Coordinator, &Keys),
        members: &Members,
    ) -> Result<Part, Problem> {
        part(members, async { Ok(Measured::of(coordinator, keys, self.outcomes_of.as_ref())) })
            .await
    }
}

/// The figures of one coordinator and its keys, or of all.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Measured {
    pub reading: Reading,
    /// As [`Coordinator::open_and_stuck`].
    pub open: (u64, u64),
    pub damaged: u64,
    /// Some gids of the damaged transactions, of any scope.
    #[serde(default)]
    pub damaged_gids: Vec<String>,
    /// Transactions that the queue has refused lately.
    #[serde(default)]
    pub refused: u64,
    #[serde(default)]
    pub outcomes: RecentOutcomes,
    /// How long ago the run of a key ended with an unknown outcome.
    unknown_key_ago: Option<Duration>,
}

impl Measured {
    fn of(coordinator: &Coordinator, keys: &Keys, outcomes_of: Option<&Scope>) -> Self {
        let outcomes = outcomes_of.map(|it| coordinator.telemetry().outcomes_within(it));
        let (damaged, refused) = coordinator.damaged_and_refused();
        Self {
            reading: Reading::of(&coordinator.telemetry().metrics().own_text()),
            open: coordinator.open_and_stuck(),
            damaged,
            damaged_gids: coordinator.damaged_examples(super::concerns::EXAMPLES),
            refused,
            outcomes: outcomes.unwrap_or_default(),
            unknown_key_ago: keys.last_unknown().map(|at| at.elapsed()),
        }
    }
}

/// Measures a node, with all shares if it has any.
pub(super) struct Meter {
    coordinator: Coordinator,
    keys: Keys,
    sums: Mutex<Sums>,
}

#[derive(Default)]
struct Sums {
    /// The shares up to this epoch have counted before this owner's time.
    older: u32,
    total: Reading,
    /// What each share has said last, by its epoch.
    last: BTreeMap<u32, Measured>,
}

impl Meter {
    pub fn new(coordinator: Coordinator, keys: Keys) -> Self {
        let older = coordinator.role().last_epoch().unwrap_or(0);
        Self { coordinator, keys, sums: Mutex::new(Sums { older, ..Sums::default() }) }
    }

    /// A share that is away counts as it was last seen, but for its outcomes.
    pub async fn measure(&self, outcomes_of: Option<&Scope>) -> Measured {
        let ClusterRole::Owner(shares) = self.coordinator.ownership().role() else {
            return Measured::of(&self.coordinator, &self.keys, outcomes_of);
        };
        let call = Measure { outcomes_of: outcomes_of.cloned() };
        let mut parts = gather::<_, Measured>(shares, call).await.parts;
        let ago = parts.iter().filter_map(|(_, part)| part.unknown_key_ago).min();
        if let Some(at) = ago.and_then(|ago| Instant::now().checked_sub(ago)) {
            self.keys.note_unknown(at);
        }
        let mut all = Measured::of(&self.coordinator, &self.keys, None);
        for (_, part) in &mut parts {
            all.outcomes.join(std::mem::take(&mut part.outcomes));
        }
        let (mut sums, map) = (self.sums.lock(), shares.spread.map());
        sums.add(parts, |epoch| map.shares.iter().any(|share| share.epoch == epoch));
        all.reading.join(&sums.total);
        for Measured { open, damaged, damaged_gids, refused, .. } in sums.last.values() {
            all.open = (all.open.0 + open.0, all.open.1 + open.1);
            all.damaged += damaged;
            all.damaged_gids.extend_from_slice(damaged_gids);
            all.refused += refused;
        }
        all
    }
}

impl Sums {
    fn add(&mut self, parts: Vec<(u32, Measured)>, lives: impl Fn(u32) -> bool) {
        for (epoch, now) in parts {
            let last = match self.last.entry(epoch) {
                Entry::Occupied(last) => last.into_mut(),
                // It may be counted and forgotten already.
                Entry::Vacant(_) if !lives(epoch) => continue,
                Entry::Vacant(first) if epoch <= self.older => {
                    first.insert(now);
                    continue;
                }
                Entry::Vacant(first) => first.insert(Measured::default()),
            };
            // Answers may overtake each other, so the last reading only rises.
            let added = now.reading.since(&last.reading);
            self.total.join(&added);
            last.reading.join(&added);
            (last.open, last.damaged, last.refused) = (now.open, now.damaged, now.refused);
        }
        self.last.retain(|epoch, _| lives(*epoch));
    }
}

/// Adds a sample to the history at regular times.
pub(super) async fn take_samples(
    coordinator: Coordinator,
    meter: Arc<Meter>,
    history: Arc<Mutex<History>>,
) {
    if let ClusterRole::Owner(_) = coordinator.ownership().role() {
        // What the shares have counted until now is not of this owner's time.
        meter.measure(None).await;
        loop {
            tokio::time::sleep(SAMPLE_EVERY).await;
            let Measured { reading, open, .. } = meter.measure(None).await;
            history.lock().add(coordinator.role().time_of_day_ms(), reading, open);
        }
    }
    let (mut reading, mut was_idle) = (Reading::default(), None);
    loop {
        tokio::time::sleep(SAMPLE_EVERY).await;
        // The histograms stay as they are while nothing is open and nothing begins.
        let (begun, open) =
            (coordinator.telemetry().metrics().begun_count(), coordinator.open_and_stuck());
        let is_idle = (open.0 == 0).then_some(begun);
        if is_idle.is_none() || is_idle != was_idle {
            reading = Reading::of(&coordinator.telemetry().metrics().own_text());
        }
        was_idle = is_idle;
        history.lock().add(coordinator.role().time_of_day_ms(), reading.clone(), open);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_has_each_commit_of_this_owners_time_once() {
        let mut sums = Sums { older: 1, ..Sums::default() };
        let mut add = |epoch, committed, living: &[u32]| {
            let reading = Reading { committed, ..Reading::default() };
            let part = Measured { reading, ..Measured::default() };
            sums.add(vec![(epoch, part)], |epoch| living.contains(&epoch));
            sums.total.committed
        };
        assert_eq!(add(1, 1_000, &[1, 2]), 0);
        assert_eq!(add(1, 1_005, &[1, 2]), 5);
        assert_eq!(add(2, 20, &[1, 2]), 25);
        assert_eq!(add(2, 18, &[1, 2]), 25);
        assert_eq!(add(2, 21, &[1]), 26);
        assert_eq!(add(2, 21, &[1]), 26);
    }
}
