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

/// A question to all shares. Each answers as the method of the same name. A filter has no labels
/// and times, which the asking node applies, and which a node of 0.5.0 would refuse.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Survey {
    Voting { filter: wire::ListFilter, scope: Scope },
    Troubled { filter: wire::ListFilter, scope: Scope },
    Latest { gids: Vec<String> },
    Census {},
    SagaQueues {},
    TroublesWithin { scope: Scope, gids: Vec<String> },
    OpenGid { run: RunId },
    SkipTo { now_ms: u64 },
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
                found!(here.voting(here.list_of(filter.into(), &scope)?).await?)
            }
            Self::Troubled { filter, scope } => found!(here.troubled(filter.into(), scope).await?),
            Self::Latest { gids } => found!(here.latest(gids).await?),
            Self::SagaQueues {} => found!(here.isolation.saga_queues().await),
            Self::Census {} => found!(here.census().await?),
            Self::TroublesWithin { scope, gids } => {
                found!(here.troubles_within(scope, gids).await?)
            }
            Self::OpenGid { run } => found!(here.open_gid(run)),
            Self::SkipTo { now_ms } => found!(here.skip_to(now_ms).await?),
        }
    }
}

impl Api {
    /// The gid of an open run, also if it was run again since, after a conflict.
    pub(super) fn open_gid(&self, run: RunId) -> Option<String> {
        let mut runs = std::iter::successors(Some(run), |run| run.again());
        runs.find_map(|run| self.runs.table().gid(run)).map(|gid: Arc<str>| (*gid).into())
    }

    /// As [`Runs::skip`], at all shares. They are told the new time and not the difference, so a
    /// call can be repeated, and a node that has joined since the last skip catches up.
    pub async fn skip_all(&self, ms: u64) -> Result<u64, Problem> {
        let all = (Blocks::ALL, FIRED_WITHIN);
        let to = |now_ms| self.role.gather_of(all, Survey::SkipTo { now_ms }, self.skip_to(now_ms));
        let before = to(0).await?;
        if let Some(missing) = before.unchecked("transactions") {
            return Err(Problem::new(&codes::NO_OWNER, missing));
        }
        self.skip_to(before.found().max().unwrap_or(0)).await?;
        let now_ms = self.runs.skip(ms).await?;
        match to(now_ms).await?.unchecked("the clock may be behind") {
            None => Ok(now_ms),
            Some(behind) => Err(Problem::new(&codes::UNKNOWN, behind)
                .cure("Send `by_ms` 0: that brings all nodes to the same time.")),
        }
    }

    async fn skip_to(&self, now_ms: u64) -> Result<u64, Problem> {
        Ok(self.runs.skip(now_ms.saturating_sub(self.runs.now_ms())).await?)
    }
}
