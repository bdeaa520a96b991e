//! Takes a cut (a consistent snapshot of several databases) in a spread cluster. The owner (leader)
//! opens the snapshots, but each node's *share* of the transactions commits through its own gates.
//! So all shares must delay their commits at one moment, which `cuts.rs` arranges in four steps:
//!
//! 1. [`CutStep::Check`]: all shares answer, and have no commit in doubt. Nobody is held yet.
//! 2. [`CutStep::Close`]: each closes its gates, and takes no turn. A later transaction could
//!    otherwise release its locks, and one that depends on it could be in the cut at another share.
//! 3. [`CutStep::Clear`]: all have closed, so they go on, and wait for their earlier commits.
//! 4. [`CutStep::Open`]: the snapshots are open. Each proves that it has held its commits since.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
};

use futures_util::future::join_all;
use handfast_core::share::{Blocks, Map};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members},
    problem::{Problem, codes},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::oneshot,
    time::{Duration, Instant, sleep, sleep_until, timeout, timeout_at},
};

use super::{CutResource, after_doubts, no_snapshot};
use crate::{
    isolation::{
        Isolation,
        gates::{CutAtResource, HOLD_MAX},
    },
    model::Rejected,
};

/// The longest time for which a share's partition is paused, and so decides nothing.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// How long a share may take to answer a check, beyond its wait for commits.
const CHECK_WITHIN: Duration = Duration::from_secs(1);
/// The time between two checks while blocks move.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Identifies one attempt at a cut: the owner's epoch, and its count of attempts.
type CutAttemptId = (u32, u64);

/// What the owner asks of each share.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CutStep {
    Check { resources: Vec<String>, wait_ms: u64 },
    Close { id: CutAttemptId, resources: Vec<String> },
    Clear { id: CutAttemptId },
    Open { id: CutAttemptId },
}

impl Call for CutStep {
    const NAME: &'static str = "cut";
    const MAY_REPEAT: bool = false;
    /// The blocks (hash slots) for whose transactions the step has succeeded. Empty if it has
    /// failed.
    type Response = Blocks;
}

/// The cuts that are under way.
#[derive(Default)]
pub(super) struct CutsAtShares {
    /// At the owner: held while the shares are paused. Two cuts could otherwise wait for each
    /// other.
    closing: tokio::sync::Mutex<()>,
    tries: AtomicU64,
    /// At a share: the cuts whose gates are closed. Each is removed after [`HOLD_MAX`] at the
    /// latest.
    closed: Mutex<HashMap<CutAttemptId, Arc<ClosedGates>>>,
    /// At a share: how often blocks have left, and with them commits that a cut may wait for.
    moves: AtomicU64,
}

/// One cut at a share.
struct ClosedGates {
    gates: Vec<CutAtResource>,
    blocks: Blocks,
    moves: u64,
    /// Ends the pause of the partition. Sending fails if that has ended by itself.
    resume: mpsc::SyncSender<()>,
}

/// The gates of all shares, as the owner has closed them. They open when this is dropped.
pub(super) struct ClosedShares {
    isolation: Arc<Isolation>,
    members: Members,
    map: Arc<Map>,
    id: CutAttemptId,
    is_open: bool,
}

impl Isolation {
    /// Makes the running cuts fail, because blocks move away with commits that a cut may wait for.
    /// Runs on the partition's thread.
    pub(crate) fn blocks_leave_cuts(&self) {
        self.cuts.across.moves.fetch_add(1, Ordering::SeqCst);
    }

    /// Waits until every block is at a share that answers, and has no commit in doubt.
    pub(super) async fn check_shares(
        &self,
        members: &Members,
        parts: &[CutResource],
        (doubts_until, deadline): (Instant, Instant),
    ) -> Result<Arc<Map>, Problem> {
        loop {
            let map = members.spread.map();
            let wait = doubts_until.duration_since(Instant::now());
            let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
            let check = members.call_all(&map, CutStep::Check { resources: names(parts), wait_ms });
            let answers = timeout(wait + CHECK_WITHIN, check).await.unwrap_or_default();
            let mut refusals = answers.iter().filter_map(|answer| answer.as_ref().err());
            if let Some(refusal) = refusals.find(|it| it.wire().code == codes::NO_SNAPSHOT.name) {
                return Err(refusal.wire().clone().into());
            }
            if cover_all_blocks(&answers) {
                return Ok(map);
            }
            if Instant::now() + RETRY_PAUSE >= deadline {
                let detail = "a node of the cluster does not answer, or its share is moving";
                let cure = "Send it again. `handfast cluster status` shows the nodes.";
                return Err(no_snapshot(detail.into()).cure(cure));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Closes the gates of all shares at one moment, and waits for their earlier commits. `None` if
    /// a share was too slow.
    pub(super) async fn close_shares(
        self: &Arc<Self>,
        members: &Members,
        map: Arc<Map>,
        parts: &[CutResource],
    ) -> Option<ClosedShares> {
        let isolation = Arc::clone(self);
        let members = members.clone();
        let across = &self.cuts.across;
        let id = (isolation.runs.table().epoch, across.tries.fetch_add(1, Ordering::Relaxed));
        let closing = across.closing.lock().await;
        let all = ClosedShares { isolation, members, map, id, is_open: false };
        let until = Instant::now() + HOLD_MAX;
        all.take(CutStep::Close { id, resources: names(parts) }, Instant::now() + PAUSE_MAX)
            .await?;
        drop(closing);
        all.take(CutStep::Clear { id }, until).await?;
        Some(all)
    }

    /// Takes one step of a cut, at a share.
    pub(crate) async fn take_cut_step(self: &Arc<Self>, step: CutStep) -> Result<Blocks, Problem> {
        let across = &self.cuts.across;
        match step {
            CutStep::Check { resources, wait_ms } => {
                let parts = self.parts_at_share(&resources)?;
                self.check_own_log()?;
                after_doubts(&parts, Instant::now() + Duration::from_millis(wait_ms)).await?;
                Ok(self.role.held_blocks())
            }
            CutStep::Close { id, resources } => {
                self.close_here(id, self.parts_at_share(&resources)?).await
            }
            CutStep::Clear { id } => {
                let cut = across.closed.lock().get(&id).cloned();
                let Some(cut) = cut.filter(|cut| cut.resume.try_send(()).is_ok()) else {
                    return Ok(Blocks::NONE);
                };
                Ok(cut.vouched(across, Instant::now() + HOLD_MAX).await)
            }
            CutStep::Open { id } => {
                let Some(cut) = across.closed.lock().remove(&id) else { return Ok(Blocks::NONE) };
                let blocks = cut.vouched(across, Instant::now()).await;
                drop(cut);
                // A share that has taken over these blocks would commit without passing these
                // gates.
                self.role.ownership().confirm().await?;
                Ok(blocks)
            }
        }
    }

    fn parts_at_share(&self, resources: &[String]) -> Result<Vec<CutResource>, Problem> {
        let part = |name: &String| {
            let resource = self.resources.get(name).ok_or_else(|| {
                no_snapshot(format!("another node of the cluster lacks the resource `{name}`"))
                    .cure("Give all nodes the same resources.")
            })?;
            Ok(self.without_work(resource))
        };
        resources.iter().map(part).collect()
    }

    /// Closes this share's gates, and pauses its partition. Returns while the partition's thread
    /// still waits.
    async fn close_here(
        self: &Arc<Self>,
        id: CutAttemptId,
        parts: Vec<CutResource>,
    ) -> Result<Blocks, Problem> {
        let isolation = Arc::clone(self);
        let (tell, told) = oneshot::channel();
        let job = move |_: &mut _| {
            if tell.is_closed() {
                return;
            }
            let across = &isolation.cuts.across;
            let (resume, resumed) = mpsc::sync_channel(1);
            let gates = parts.iter().map(|part| part.gate.close()).collect();
            isolation.resources.own_commits().hurry_all();
            let blocks = isolation.role.held_blocks();
            let moves = across.moves.load(Ordering::SeqCst);
            if tell.send(ClosedGates { gates, blocks, moves, resume }).is_ok() {
                let _ = resumed.recv_timeout(PAUSE_MAX);
            }
        };
        let runs = Arc::clone(&self.runs);
        self.role
            .tasks()
            .spawn_unboxed(async move { drop(runs.ask_unless_store_is_down(job).await) });
        let cut = told.await.map_err(|_| Rejected::Busy)?;
        let isolation = Arc::clone(self);
        let blocks = cut.blocks;
        let until = cut.gates.iter().map(|gate| gate.until).min().unwrap_or_else(Instant::now);
        isolation.cuts.across.closed.lock().insert(id, Arc::new(cut));
        self.role.tasks().spawn_unboxed(async move {
            sleep_until(until).await;
            isolation.cuts.across.closed.lock().remove(&id);
        });
        Ok(blocks)
    }
}

impl ClosedGates {
    /// The share's blocks, if their earlier commits are applied by the time `by`, and no block has
    /// moved away. Otherwise no blocks.
    async fn vouched(&self, across: &CutsAtShares, by: Instant) -> Blocks {
        let until = self.gates.iter().map(|gate| gate.until).fold(by, Instant::min);
        let clear =
            timeout_at(until, join_all(self.gates.iter().map(CutAtResource::is_clear))).await;
        let is_clear = clear.is_ok_and(|all| !all.contains(&false));
        let has_moved = across.moves.load(Ordering::SeqCst) != self.moves;
        if is_clear && !has_moved { self.blocks } else { Blocks::NONE }
    }
}

impl ClosedShares {
    /// Opens the gates. Returns whether all shares have held their commits until now.
    pub(super) async fn open(mut self, deadline: Instant) -> bool {
        self.is_open = true;
        let until = deadline.min(Instant::now() + HOLD_MAX + CHECK_WITHIN);
        self.take(CutStep::Open { id: self.id }, until).await.is_some()
    }

    async fn take(&self, step: CutStep, until: Instant) -> Option<()> {
        let answers = timeout_at(until, self.members.call_all(&self.map, step)).await.ok()?;
        cover_all_blocks(&answers).then_some(())
    }
}

impl Drop for ClosedShares {
    fn drop(&mut self) {
        if !self.is_open {
            let members = self.members.clone();
            let map = Arc::clone(&self.map);
            let id = self.id;
            self.isolation.role.tasks().spawn_unboxed(async move {
                drop(timeout(HOLD_MAX, members.call_all(&map, CutStep::Open { id })).await);
            });
        }
    }
}

/// Whether every share has answered, and each block is at exactly one of them.
fn cover_all_blocks(answers: &[Result<Blocks, Problem>]) -> bool {
    let add = |all: Blocks, answer: &Result<Blocks, Problem>| {
        let blocks = *answer.as_ref().ok()?;
        (blocks.without(all) == blocks).then(|| all.with(blocks))
    };
    answers.iter().try_fold(Blocks::NONE, add) == Some(Blocks::ALL)
}

fn names(parts: &[CutResource]) -> Vec<String> {
    parts.iter().map(|part| part.resource.name.clone()).collect()
}
