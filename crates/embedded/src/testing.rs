//! A node for tests of sagas. It needs no program and no port, and a test can move its clock.
//!
//! ```
//! use std::time::Duration;
//!
//! use handfast_client::wire::State;
//! use handfast_embedded::{Settings, testing::TestNode};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let node = TestNode::open(Settings::in_memory()).await?;
//! let hold = node.client().transaction("hold").wait("paid").signal("paid");
//! let _running = hold.within(Duration::from_hours(1)).start().await?;
//! assert_eq!(node.fast_forward("hold").await?.state, State::Aborted);
//! # Ok(())
//! # }
//! ```

use std::time::Duration;

use handfast_client::{
    Handfast,
    wire::{BranchState, BranchView, ListFilter, State, Transaction},
};
use tokio::time::{Instant, sleep};

use crate::{Node, Settings};

/// The real time after which a test fails, where it would otherwise hang.
const SETTLE_WITHIN: Duration = Duration::from_secs(60);
/// How long a run may take to come from an outbox table.
const APPEAR_WITHIN: Duration = Duration::from_secs(10);
const PAUSE_BETWEEN_READS: Duration = Duration::from_millis(5);

/// A node whose clock a test can move. Each test opens its own. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct TestNode {
    node: Node,
    reads_outbox: bool,
}

/// Why a run has not settled.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node does not know the gid, or is closed.
    #[error(transparent)]
    Client(#[from] handfast_client::Error),
    /// The run still works after a minute of real time.
    #[error(
        "`{}` has not settled within a minute: check that a worker has its saga, and that its \
         functions return",
        .0.gid
    )]
    StillWorking(Box<Transaction>),
}

/// How runs can go on. The default is that of a run whose call is being made.
#[derive(Clone, Copy, Default, PartialEq)]
struct Progress {
    /// The end of the first backoff, wait or delay, in milliseconds since 1970.
    next_timer_ms: Option<u64>,
    /// Whether nothing happens until a signal, a time or an operator comes.
    is_waiting: bool,
}

impl TestNode {
    /// Opens a node with these settings, usually [`Settings::in_memory`], and the test clock.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn open(settings: Settings) -> Result<Self, crate::Error> {
        let reads_outbox = settings.reads_outbox();
        Ok(Self { node: Node::open(settings.test_clock()).await?, reads_outbox })
    }

    /// The client, for the test's worker and its runs.
    pub fn client(&self) -> Handfast {
        self.node.client()
    }

    /// The node, to close it or to serve its API.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Moves the clock of waits, delays, deadlines and backoff. [Settle](Self::settle) a run first,
    /// because a wait counts from its start.
    ///
    /// # Errors
    /// The node is closed.
    pub async fn advance(&self, by: Duration) -> Result<(), Error> {
        Ok(self.client().advance_clock(by).await.map(drop)?)
    }

    /// Returns the run when it has ended with all its undos and deliveries, needs an operator, or
    /// has nothing to do but wait for a signal or a time. It skips the backoff between retries.
    /// If the node reads an outbox table, it first waits for up to 10 s until the run appears.
    ///
    /// # Errors
    /// The gid is unknown, or the run has not settled within a minute.
    pub async fn settle(&self, gid: &str) -> Result<Transaction, Error> {
        self.follow(gid, false).await
    }

    /// As [`settle`](Self::settle), but it also skips each delay, and each wait that has a limit.
    /// The clock is that of all runs of the node.
    ///
    /// # Errors
    /// As [`settle`](Self::settle).
    pub async fn fast_forward(&self, gid: &str) -> Result<Transaction, Error> {
        self.follow(gid, true).await
    }

    async fn follow(&self, gid: &str, skips_waits: bool) -> Result<Transaction, Error> {
        let (hf, started) = (self.client(), Instant::now());
        while self.reads_outbox && started.elapsed() < APPEAR_WITHIN && hf.get(gid).await.is_err() {
            sleep(PAUSE_BETWEEN_READS).await;
        }
        loop {
            let now_ms = hf.advance_clock(Duration::ZERO).await?;
            let run = hf.get(gid).await?;
            if has_ended(&run) || needs_operator(&run) {
                return Ok(run);
            }
            let progress = match run.queued {
                // Any other run may hold its slot or its lock.
                Some(_) => progress_of_all(&hf, now_ms).await?,
                None => Progress::of(&run, now_ms),
            };
            let is_due = progress.next_timer_ms.is_some_and(|at| at <= now_ms);
            match progress.next_timer_ms {
                // The node has not yet acted on that timer.
                _ if is_due => {}
                Some(at) if skips_waits || !progress.is_waiting => {
                    self.advance(Duration::from_millis(at - now_ms)).await?;
                }
                _ if progress.is_waiting => return Ok(run),
                _ => {}
            }
            if started.elapsed() > SETTLE_WITHIN {
                return Err(Error::StillWorking(run.into()));
            }
            sleep(PAUSE_BETWEEN_READS).await;
        }
    }
}

async fn progress_of_all(hf: &Handfast, now_ms: u64) -> Result<Progress, Error> {
    let filter = ListFilter { state: Some("open".into()), ..Default::default() };
    let mut all = None;
    for line in hf.list_all(&filter).await?.transactions {
        let progress = Progress::of(&hf.get(&line.gid).await?, now_ms);
        all = Some(all.map_or(progress, |all| progress.and(all)));
    }
    Ok(all.unwrap_or_default())
}

impl Progress {
    const WAITING: Self = Self { next_timer_ms: None, is_waiting: true };

    fn of(run: &Transaction, now_ms: u64) -> Self {
        if needs_operator(run) {
            return Self::WAITING;
        }
        if run.deadline_at_ms.is_some_and(|at| at <= now_ms) && !run.past_no_return {
            return Self::default();
        }
        if let Some(queued) = &run.queued {
            let next_timer_ms = queued.delayed_until_ms.filter(|at| *at > now_ms);
            let is_waiting = next_timer_ms.is_some() || queued.on_hold || queued.behind.is_some();
            return Self { next_timer_ms, is_waiting };
        }
        let waits = run.waiting.iter();
        let waits = waits.map(|wait| Self { next_timer_ms: wait.until_ms, is_waiting: true });
        let is_called = |branch: &&BranchView| {
            let waits = run.waiting.iter().any(|wait| wait.branch.as_ref() == Some(&branch.name));
            branch.state == BranchState::Working && !waits
        };
        let calls = run.branches.iter().filter(is_called);
        let calls =
            calls.map(|it| Self { next_timer_ms: it.next_attempt_at_ms, is_waiting: false });
        waits.chain(calls).reduce(Self::and).unwrap_or_default()
    }

    /// No time may be skipped while any call is being made.
    fn and(self, other: Self) -> Self {
        if [self, other].contains(&Self::default()) {
            return Self::default();
        }
        let next_timer_ms = self.next_timer_ms.into_iter().chain(other.next_timer_ms).min();
        Self { next_timer_ms, is_waiting: self.is_waiting && other.is_waiting }
    }
}

fn has_ended(run: &Transaction) -> bool {
    matches!(run.state, State::Committed | State::Aborted | State::Mixed)
}

fn needs_operator(run: &Transaction) -> bool {
    run.stuck || run.branches.iter().any(BranchView::is_paused)
}
