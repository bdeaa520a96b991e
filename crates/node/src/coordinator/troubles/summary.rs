//! How many transactions are in each state, and which of them have the same trouble.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use foldhash::fast::RandomState;
use handfast_core::transaction::Transaction;
use handfast_wire::{self as wire, ConcernKind};

use super::{Shape, Table, Trouble, Troubles, state};
use crate::{
    coordinator::{Coordinator, Rejected},
    host::Partition,
};

/// Most machines that are counted between two turns.
const AT_ONCE: usize = 1_024;
/// How many transactions a concern names.
const EXAMPLES: usize = 3;

/// The oldest transactions, each with its time, the oldest first.
#[derive(Default)]
struct Oldest<'a>(Vec<(u64, &'a Arc<str>)>);

impl<'a> Oldest<'a> {
    fn add(&mut self, one: (u64, &'a Arc<str>)) {
        if self.0.get(EXAMPLES - 1).is_none_or(|last| one < *last) {
            self.0.insert(self.0.partition_point(|other| *other < one), one);
            self.0.truncate(EXAMPLES);
        }
    }
}

impl Table {
    fn counts(&self) -> wire::StateCounts {
        let mut counts = wire::StateCounts::default();
        for (shape, sharers) in &self.shapes {
            add(&mut counts, shape.state, sharers.count);
            let retries = || shape.troubles.iter().map(|one| one.kind == ConcernKind::Retrying);
            counts.stuck += sharers.count * u64::from(retries().any(|retries| !retries));
            counts.retrying += sharers.count * u64::from(retries().any(|retries| retries));
        }
        counts
    }

    fn concerns(&self) -> Vec<wire::Concern> {
        // By address, because there are many entries and a shape is slow to hash.
        let mut by_shape = HashMap::<*const Shape, Oldest, RandomState>::default();
        for (gid, entry) in self.entries.iter().filter(|(_, it)| !it.shape.troubles.is_empty()) {
            by_shape.entry(Arc::as_ptr(&entry.shape)).or_default().add((entry.since_ms, gid));
        }
        let mut groups = BTreeMap::<&Trouble, (u64, &str, Oldest)>::new();
        for (shape, sharers) in &self.shapes {
            let Some(oldest) = by_shape.get(&Arc::as_ptr(shape)) else { continue };
            for (trouble, answer) in shape.troubles.iter().zip(&sharers.answers) {
                let group = groups.entry(trouble).or_default();
                (group.0, group.1) = (group.0 + sharers.count, answer);
                oldest.0.iter().for_each(|one| group.2.add(*one));
            }
        }
        let concern =
            |(trouble, (count, answer, oldest)): (&Trouble, (u64, &str, Oldest))| wire::Concern {
                kind: trouble.kind,
                resource: Some(trouble.resource.clone()),
                group: None,
                error: answer.into(),
                count,
                at_least: false,
                oldest_at_ms: oldest.0.first().map(|(since_ms, _)| *since_ms),
                examples: oldest.0.iter().map(|(_, gid)| gid.to_string()).collect(),
                filter: Some(trouble.filter()),
            };
        groups.into_iter().map(concern).collect()
    }
}

impl Troubles {
    /// Counts some of the machines that have no entry. Returns the first of the rest.
    fn count_others(
        &self,
        partition: &Partition<Transaction>,
        first: &str,
        counts: &mut wire::StateCounts,
    ) -> Option<Arc<str>> {
        let (table, mut machines) = (self.table.lock(), partition.machines_from(first));
        for (gid, saved, live) in machines.by_ref().take(AT_ONCE) {
            let known = saved.known.as_ref();
            let is_open = known.map_or(live.voting.is_some(), |known| !known.finished);
            if is_open && !table.entries.contains_key(gid) {
                add(counts, state(known, live), 1);
            }
        }
        machines.next().map(|(gid, ..)| Arc::clone(gid))
    }
}

impl Coordinator {
    /// The open transactions by their state, and grouped by their troubles. Work goes on meanwhile,
    /// so one that changes may be counted twice or not at all.
    pub(crate) async fn census(&self) -> Result<(wire::StateCounts, Vec<wire::Concern>), Rejected> {
        let (inner, mut next) = (Arc::clone(&self.inner), Some(Arc::<str>::from("")));
        // After a start, the partition evicts machines before it answers.
        self.ask(|_| ()).await?;
        let noted = self.inner.tasks.blocking(move || {
            let table = inner.troubles.table.lock();
            (table.counts(), table.concerns())
        });
        let (mut counts, concerns) = noted.await.ok_or(Rejected::Stopping)?;
        while let Some(first) = next {
            let inner = Arc::clone(&self.inner);
            let count = move |partition: &mut Partition<Transaction>| {
                (inner.troubles.count_others(partition, &first, &mut counts), counts)
            };
            (next, counts) = self.ask(count).await?;
        }
        Ok((counts, concerns))
    }

    /// How many transactions are open, and how many of them wait for an operator.
    pub(crate) fn open_and_stuck(&self) -> (u64, u64) {
        (self.inner.runs.len() as u64, self.inner.troubles.table.lock().counts().stuck)
    }

    /// All resources. Unlike [`Coordinator::resources`], this does not read the log.
    pub(crate) fn resources_now(&self) -> Vec<wire::Resource> {
        let mut stuck = BTreeMap::<String, u64>::new();
        for (shape, sharers) in &self.inner.troubles.table.lock().shapes {
            let waiting = shape.troubles.iter().filter(|one| one.kind != ConcernKind::Retrying);
            let mut there: Vec<_> = waiting.map(|one| &one.resource).collect();
            there.sort_unstable();
            there.dedup();
            for resource in there {
                *stuck.entry(resource.clone()).or_default() += sharers.count;
            }
        }
        self.resources_with(Some(&stuck))
    }
}

fn add(counts: &mut wire::StateCounts, state: &str, count: u64) {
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
