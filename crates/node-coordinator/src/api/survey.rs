//! The queries that the owner (leader) of a spread cluster sends to all *shares*, the nodes'
//! partitions of the transactions.
//!
//! Undecided transactions and the latest errors of branches are only in the memory of the share
//! that runs them. Lists, counts and searches would miss them if they read only the log, so they
//! gather the shares' answers to a [`Survey`]. The same call moves the test clock at all shares.

use std::{sync::Arc, time::Duration};

use handfast_core::{id::RunId, share::Blocks};
use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members},
            scatter_gather::{Part, part},
        },
        scope::Scope,
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::Api;

/// How long the timers of a share may take to fire when the test clock is moved.
const FIRED_WITHIN: Duration = Duration::from_secs(60);
/// How long the timers of a share wait for the clocks of the other shares to move. After that they
/// fire anyway, because the request that moves the clocks may have been dropped.
const HELD_AT_MOST: Duration = Duration::from_secs(10);

/// The filter without its labels, times and order, which the asking node applies. A node of 0.6.0
/// refuses them in a [`Survey`].
pub(super) fn for_other_nodes(filter: &wire::ListFilter) -> wire::ListFilter {
    let label = Vec::new();
    wire::ListFilter { label, since_ms: None, until_ms: None, order: None, ..filter.clone() }
}

/// A question to all shares. Each answers as the method of the same name.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Survey {
    Voting {
        filter: wire::ListFilter,
        scope: Scope,
    },
    Troubled {
        filter: wire::ListFilter,
        scope: Scope,
    },
    Latest {
        gids: Vec<String>,
    },
    Census {},
    SagaQueues {},
    TroublesWithin {
        scope: Scope,
        gids: Vec<String>,
    },
    OpenGid {
        run: RunId,
    },
    SkipTo {
        now_ms: u64,
        /// A node of 0.5.0 neither sends nor reads it.
        #[serde(default)]
        holds_timers: bool,
    },
}

impl Call for Survey {
    const NAME: &'static str = "survey-transactions";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl Survey {
    /// Runs at a share, and answers the query from its memory.
    pub(crate) async fn at(self, here: &Arc<Api>, members: &Members) -> Result<Part, Problem> {
        macro_rules! found {
            ($found:expr) => {
                part(members, async { Ok($found) }).await
            };
        }
        match self {
            Self::Voting { filter, scope } => {
                found!(here.voting(here.list_of(filter, &scope)?).await?)
            }
            Self::Troubled { filter, scope } => found!(here.troubled(filter, scope).await?),
            Self::Latest { gids } => found!(here.latest(gids).await?),
            Self::SagaQueues {} => found!(here.isolation.saga_queues().await),
            Self::Census {} => found!(here.census().await?),
            Self::TroublesWithin { scope, gids } => {
                found!(here.troubles_within(scope, gids).await?)
            }
            Self::OpenGid { run } => found!(here.open_gid(run)),
            Self::SkipTo { now_ms, holds_timers } => {
                found!(here.skip_to(now_ms, holds_timers).await?)
            }
        }
    }
}

impl Api {
    /// The gid of an open run, also if it was run again since, after a conflict.
    pub(super) fn open_gid(&self, run: RunId) -> Option<String> {
        let mut runs = std::iter::successors(Some(run), |run| run.again());
        runs.find_map(|run| self.runs.table().gid(run)).map(|gid: Arc<str>| (*gid).into())
    }

    /// Moves the clocks of all shares forward, and returns the time when the timers that are due
    /// have fired. The shares are told the new time and not the difference, so a call can be
    /// repeated, and a node that has joined since the last skip catches up.
    ///
    /// The shares hold their timers until all clocks have moved. A timer may start a run at another
    /// share, and if that share's clock moved later, the same skip would end the new run's wait.
    pub async fn skip_all(&self, ms: u64) -> Result<u64, Problem> {
        let to = |now_ms, holds_timers| {
            let patience = if holds_timers { HELD_AT_MOST } else { FIRED_WITHIN };
            let survey = Survey::SkipTo { now_ms, holds_timers };
            self.role.gather_of((Blocks::ALL, patience), survey, self.skip_to(now_ms, holds_timers))
        };
        let before = to(0, false).await?;
        if let Some(missing) = before.unchecked("transactions") {
            return Err(Problem::new(&codes::NO_OWNER, missing));
        }
        self.skip_to(before.found().max().unwrap_or(0), true).await?;
        let now_ms = self.runs.skip(ms, HELD_AT_MOST).await?;
        to(now_ms, true).await?;
        // The owner of a spread cluster has a partition of its own, which no survey reaches.
        self.runs.fire_timers().await?;
        match to(now_ms, false).await?.unchecked("the clock may be behind") {
            None => Ok(now_ms),
            Some(behind) => Err(Problem::new(&codes::UNKNOWN, behind)
                .cure("Send `by_ms` 0: that brings all nodes to the same time.")),
        }
    }

    async fn skip_to(&self, now_ms: u64, holds_timers: bool) -> Result<u64, Problem> {
        let behind_ms = now_ms.saturating_sub(self.runs.now_ms());
        let now_ms = self.runs.skip(behind_ms, HELD_AT_MOST).await?;
        Ok(if holds_timers { now_ms } else { self.runs.fire_timers().await? })
    }
}
