//! Counts the open transactions that may still start each version of a saga, on all nodes.

use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members},
            scatter_gather::{Part, part},
        },
        scope::Scope,
    },
    problem::Problem,
};
use handfast_node_coordinator::{Coordinator, Rejected, StartsByVersion};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::counts::add_example;

/// Counts them at one coordinator. A node of 0.5.0 refuses it, so its blocks are `unchecked`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CountStarts {
    scope: Scope,
}

impl Call for CountStarts {
    const NAME: &'static str = "count-starts";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl CountStarts {
    /// Answers it at a share.
    pub(crate) async fn at(self, here: &Coordinator, members: &Members) -> Result<Part, Problem> {
        part(members, async { Ok(here.api().pending_starts(&self.scope).await?) }).await
    }
}

/// The pending starts of all sagas.
#[derive(Default)]
pub(super) struct AllStarts(StartsByVersion);

impl AllStarts {
    /// Adds up the counts of all coordinators. Also returns what could not be counted.
    pub(super) async fn count(
        coordinator: &Coordinator,
        scope: &Scope,
    ) -> Result<(Self, Vec<String>), Rejected> {
        let call = CountStarts { scope: scope.clone() };
        let all = coordinator.role().gather(call, coordinator.api().pending_starts(scope)).await?;
        let mut unchecked = Vec::from_iter(all.unchecked("pending starts"));
        let mut sums = StartsByVersion::new();
        let mut is_complete = true;
        for (starts, is_loaded) in all.found() {
            is_complete &= is_loaded;
            for (version, transactions) in starts {
                let sum = sums.entry(version).or_default();
                sum.count += transactions.count;
                transactions.gids.iter().for_each(|gid| add_example(sum, gid));
            }
        }
        if !is_complete {
            unchecked.push("waiting runs and their starts: a node is still loading them".into());
        }
        Ok((Self(sums), unchecked))
    }

    /// `None` if no transaction may start this version.
    pub(super) fn of(&self, saga: &wire::SagaDefinition) -> Option<wire::PendingStarts> {
        let mut starts = wire::PendingStarts::default();
        starts.version = saga.version;
        starts.transactions.clone_from(self.0.get(&format!("{}@{}", saga.name, saga.version))?);
        Some(starts)
    }
}
