//! Summarizes the table of troubles: it counts the open transactions by state, and groups those
//! with the same kind of trouble, resource and error into one *concern* (alert). An operator then
//! sees one line for an outage, with a count and a few examples, instead of a line for each
//! transaction.
//!
//! `api/troubles.rs` and the metrics call it. In a spread cluster, [`sum`] adds up the summaries of
//! all nodes.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use handfast_core::transaction::{Known, Transaction};
use handfast_node_base::platform::{
    cluster::scatter_gather::Gathered,
    partition_host::Partition,
    scope::{Hide, Scope},
};
use handfast_wire::{self as wire, ConcernKind};

use super::{AT_ONCE, FailureSignature, Trouble, TroubledRun, Troubles, state};

/// How many transactions a concern names.
const EXAMPLES: usize = 3;

/// Open transactions by their state, and grouped by their troubles.
pub(crate) type Census = (wire::StateCounts, Vec<wire::Concern>);

/// The oldest transactions, each with its time, the oldest first.
#[derive(Default)]
struct OldestTransactions<'a>(Vec<(u64, &'a Arc<str>)>);

impl<'a> OldestTransactions<'a> {
    fn add(&mut self, one: (u64, &'a Arc<str>)) {
        if self.0.get(EXAMPLES - 1).is_none_or(|last| one < *last) {
            self.0.insert(self.0.partition_point(|other| *other < one), one);
            self.0.truncate(EXAMPLES);
        }
    }
}

/// Counts transactions by state, from their signatures and the number of transactions with each.
fn counts<'a>(signatures: impl Iterator<Item = (&'a FailureSignature, u64)>) -> wire::StateCounts {
    let mut counts = wire::StateCounts::default();
    for (signature, count) in signatures {
        count_state(&mut counts, signature.state, count);
        let retries = || signature.troubles.iter().map(|one| one.kind == ConcernKind::Retrying);
        counts.stuck += count * u64::from(retries().any(|retries| !retries));
        counts.retrying += count * u64::from(retries().any(|retries| retries));
    }
    counts
}

/// The transactions with one trouble.
struct TroubleGroup<'a> {
    count: u64,
    oldest: OldestTransactions<'a>,
    /// A signature that has the trouble, and the trouble's index in it.
    source: (&'a FailureSignature, usize),
}

impl Troubles {
    fn concerns(&self, entries: &[(Arc<str>, TroubledRun)]) -> Vec<wire::Concern> {
        let mut groups = BTreeMap::<&Trouble, TroubleGroup>::new();
        for (gid, entry) in entries {
            for (at, trouble) in entry.signature.troubles.iter().enumerate() {
                let source = (&*entry.signature, at);
                let new =
                    || TroubleGroup { count: 0, oldest: OldestTransactions::default(), source };
                let group = groups.entry(trouble).or_insert_with(new);
                group.count += 1;
                group.oldest.add((entry.since_ms, gid));
            }
        }
        let concern =
            |(trouble, TroubleGroup { count, oldest, source }): (&Trouble, TroubleGroup)| {
                wire::Concern {
                    is_outbox: false,
                    kind: trouble.kind,
                    resource: trouble.resource(),
                    group: None,
                    flow: None,
                    saga: None,
                    projection: None,
                    error: self.answer(source).unwrap_or_else(|| trouble.error.clone()),
                    count,
                    action_fails: false,
                    at_least: false,
                    oldest_at_ms: oldest.0.first().map(|(since_ms, _)| *since_ms),
                    examples: oldest.0.iter().map(|(_, gid)| gid.to_string()).collect(),
                    filter: Some(trouble.filter()),
                }
            };
        groups.into_iter().map(concern).collect()
    }

    /// How many transactions have a branch against the decision that nobody has resolved.
    pub(crate) fn mixed(&self) -> u64 {
        let is_mixed = |signature: &FailureSignature| {
            signature.troubles.iter().any(|it| it.kind == ConcernKind::Mixed)
        };
        let table = self.table.lock();
        table
            .signatures
            .iter()
            .filter(|(signature, _)| is_mixed(signature))
            .map(|(_, transactions)| transactions.count)
            .sum()
    }

    /// A recent answer for one trouble of a signature, if a transaction still has that signature.
    fn answer(&self, (signature, at): (&FailureSignature, usize)) -> Option<String> {
        self.table.lock().signatures.get(signature)?.answers.get(at).cloned()
    }

    /// Counts one slice of the machines that have no entry, from the gid `first` on. Returns the
    /// gid at which the next slice begins.
    pub(crate) fn count_others(
        &self,
        partition: &Partition<Transaction>,
        first: &str,
        counts: &mut wire::StateCounts,
    ) -> Option<Arc<str>> {
        let table = self.table.lock();
        let mut machines = partition.machines_from(first);
        for (gid, saved, live) in machines.by_ref().take(AT_ONCE) {
            let known = saved.known.as_ref();
            let is_open = known.map_or(live.voting.is_some(), |known| !known.finished);
            if is_open && !known.is_some_and(Known::only_waits) && !table.contains(gid) {
                count_state(counts, state(known, live), 1);
            }
        }
        machines.next().map(|(gid, ..)| Arc::clone(gid))
    }

    /// The states and the troubles of the transactions that have an entry.
    pub(crate) fn census(&self) -> Census {
        (self.state_counts(), self.concerns(&self.entries()))
    }

    fn state_counts(&self) -> wire::StateCounts {
        counts(
            self.table
                .lock()
                .signatures
                .iter()
                .map(|(signature, transactions)| (&**signature, transactions.count)),
        )
    }

    /// The troubles in a scope. If the scope has resources, `gids` are its open transactions.
    pub(crate) fn within(&self, scope: &Scope, gids: &[String]) -> Census {
        let gids: HashSet<&str> = gids.iter().map(String::as_str).collect();
        let mut entries = self.entries();
        entries.retain(|(gid, _)| match scope.resources() {
            Some(_) => gids.contains(&**gid),
            None => scope.has_name(gid),
        });
        let all = counts(entries.iter().map(|(_, entry)| (&*entry.signature, 1)));
        let wire::StateCounts { stuck, retrying, .. } = all;
        let mut concerns = self.concerns(&entries);
        for concern in &mut concerns {
            // The recent answer may be that of another team's transaction; its pattern is not.
            concern.error = concern.filter.iter().flat_map(|it| it.error.clone()).collect();
            concern.error.hide(scope);
        }
        (wire::StateCounts { stuck, retrying, ..Default::default() }, concerns)
    }

    /// How many transactions wait for an operator.
    pub(crate) fn stuck(&self) -> u64 {
        self.state_counts().stuck
    }

    /// For each saga with runs that wait for an operator: the first deadline that aborts one.
    pub(crate) fn first_deadlines_of_stuck_runs(&self) -> BTreeMap<String, u64> {
        let mut first = BTreeMap::<&str, u64>::new();
        let entries = if self.stuck() > 0 { self.entries() } else { Vec::new() };
        for (_, entry) in &entries {
            if let Some((saga, at_ms)) = entry.signature.saga.as_deref().zip(entry.stuck_until_ms) {
                let earliest = first.entry(saga).or_insert(u64::MAX);
                *earliest = at_ms.get().min(*earliest);
            }
        }
        first.into_iter().map(|(saga, at_ms)| (saga.into(), at_ms)).collect()
    }

    /// How many transactions wait for an operator at each resource.
    pub(crate) fn stuck_by_resource(&self) -> BTreeMap<String, u64> {
        let mut stuck = BTreeMap::<String, u64>::new();
        for (signature, transactions) in &self.table.lock().signatures {
            let waiting = signature.troubles.iter().filter(|one| one.kind != ConcernKind::Retrying);
            for resource in BTreeSet::from_iter(waiting.map(|one| &one.resource)) {
                *stuck.entry(resource.clone()).or_default() += transactions.count;
            }
        }
        stuck
    }
}

/// Adds up the counts and concerns of all nodes. Also returns what could not be counted.
pub(crate) fn sum(all: Gathered<Census>) -> (Census, Vec<String>) {
    let unchecked = Vec::from_iter(all.unchecked("open transactions"));
    let mut counts = wire::StateCounts::default();
    let mut found = Vec::new();
    for (more, concerns) in all.found() {
        counts.preparing += more.preparing;
        counts.running += more.running;
        counts.held += more.held;
        counts.deciding += more.deciding;
        counts.committing += more.committing;
        counts.aborting += more.aborting;
        counts.mixed += more.mixed;
        counts.stuck += more.stuck;
        counts.retrying += more.retrying;
        counts.waiting += more.waiting;
        found.extend(concerns);
    }
    // The oldest first, so that its time and its examples are kept.
    found.sort_by_key(|concern| concern.oldest_at_ms);
    let mut concerns = BTreeMap::<_, wire::Concern>::new();
    for concern in found {
        let pattern = concern.filter.as_ref().and_then(|filter| filter.error.clone());
        let join = |same: &mut wire::Concern| {
            same.count += concern.count;
            same.examples.extend_from_slice(&concern.examples);
            same.examples.truncate(EXAMPLES);
        };
        let same = concerns.entry((concern.kind, concern.resource.clone(), pattern));
        same.and_modify(join)
            .or_insert(wire::Concern { at_least: !unchecked.is_empty(), ..concern });
    }
    ((counts, concerns.into_values().collect()), unchecked)
}

pub(crate) fn count_state(counts: &mut wire::StateCounts, state: &str, count: u64) {
    *match state {
        "held" => &mut counts.held,
        "running" => &mut counts.running,
        "deciding" => &mut counts.deciding,
        "committing" => &mut counts.committing,
        "aborting" => &mut counts.aborting,
        "mixed" => &mut counts.mixed,
        _ => &mut counts.preparing,
    } += count;
}
