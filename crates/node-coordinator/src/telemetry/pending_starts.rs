//! Keeps, for each version of a saga, the open transactions that may still start it. A start fixes
//! its version when it is added, so a version without open runs may be needed days later.
//!
//! Such transactions mostly sleep, and could be inspected only by reading the log. So `troubles.rs`
//! reports each change, and a count reads only this table.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use handfast_core::transaction::{Index, Known};
use handfast_node_base::platform::scope::Scope;
use handfast_wire as wire;
use parking_lot::Mutex;

use crate::model::start_deliveries::{StartTerms, saga_of, start_of};

/// Most gids that are named for one version.
const EXAMPLES: usize = 5;

/// The starting transactions of each version, such as `shipping@1`.
pub type StartsByVersion = BTreeMap<String, wire::SomeRuns>;

/// The gids by the version that they start. Bounded by the number of open transactions.
#[derive(Default)]
pub(crate) struct PendingStarts(Mutex<BTreeMap<String, BTreeSet<Arc<str>>>>);

impl PendingStarts {
    /// Notes a transaction that may have changed. One without starts takes no lock.
    pub(crate) fn note(&self, gid: &Arc<str>, known: &Known) {
        let planned = known.plan.iter().flat_map(|plan| &plan.branches);
        let starts = (0..).zip(planned).filter_map(|(at, it)| Some((at, start_of(&it.work)?)));
        let mut starts = starts.peekable();
        if starts.peek().is_none() {
            return;
        }
        let versions = starts.filter(|(at, _)| may_be_made(known, *at)).filter_map(|(_, start)| {
            Some(format!("{}@{}", saga_of(start), StartTerms::of(start)?.version))
        });
        self.set(gid, versions.collect());
    }

    /// Forgets a transaction that has moved to another node.
    pub(crate) fn forget(&self, gid: &Arc<str>) {
        self.set(gid, Vec::new());
    }

    /// All versions are visited, because an edit may have changed the one that a branch starts.
    fn set(&self, gid: &Arc<str>, versions: Vec<String>) {
        let mut table = self.0.lock();
        table.retain(|_, gids| {
            gids.remove(gid);
            !gids.is_empty()
        });
        for version in versions {
            table.entry(version).or_default().insert(Arc::clone(gid));
        }
    }

    /// Counts the transactions that have a prefix of the scope. The table does not know their
    /// resources, so only a token without a scope gets gids.
    pub(crate) fn within(&self, scope: &Scope) -> StartsByVersion {
        let examples = if scope.is_all() { EXAMPLES } else { 0 };
        let table = self.0.lock();
        let counted = table.iter().map(|(version, gids)| {
            let count = scope.prefixes().map_or(gids.len(), |all| count_with_prefixes(gids, all));
            let gids = gids.iter().take(examples).map(ToString::to_string).collect();
            (version.clone(), wire::SomeRuns { count: count as u64, gids })
        });
        counted.filter(|(_, transactions)| !transactions.is_empty()).collect()
    }
}

/// Before the decision, every start counts that is not skipped yet.
fn may_be_made(known: &Known, start: Index) -> bool {
    match known.decision {
        None => known.skipped(start).is_none(),
        Some(_) => !known.finished && known.is_pending(start),
    }
}

fn count_with_prefixes(gids: &BTreeSet<Arc<str>>, prefixes: &[String]) -> usize {
    let prefixes = BTreeSet::from_iter(prefixes.iter().map(String::as_str));
    let is_covered =
        |prefix: &str| prefixes.iter().any(|it| *it != prefix && prefix.starts_with(it));
    let count = |prefix: &str| {
        let from_prefix = gids.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from_prefix.take_while(|gid| gid.starts_with(prefix)).count()
    };
    prefixes.iter().copied().filter(|prefix| !is_covered(prefix)).map(count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gid_counts_once_although_it_has_several_prefixes() {
        let gids = BTreeSet::from(["bank-1", "shop-1", "shop-eu-1", "zoo-1"].map(Arc::from));
        let prefixes = ["shop-eu-", "shop-", "shop-", "zoo-"].map(String::from);
        assert_eq!(count_with_prefixes(&gids, &prefixes), 3);
    }
}
