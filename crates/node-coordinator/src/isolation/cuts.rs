//! Takes *cuts*: consistent snapshots of several databases, which all show the same set of
//! transactions. A commit reaches its databases at different times, so independent snapshots could
//! show a transfer in one database and not in the other.
//!
//! A cut closes the *gate* of each resource (see `gates.rs`), which delays later commits, waits for
//! the earlier commits, opens the snapshot, and opens the gate again. If that takes too long, it
//! lets the writers go on, and tries again. A [snapshot transaction](reading) reads the snapshots
//! at once, while a [kept](kept) cut is read by an application.

pub(super) mod across;
mod kept;
mod reading;

use std::sync::Arc;

use futures_util::future::try_join_all;
use handfast_core::{
    share::Map,
    vote::{Cause, Refusal},
    work::Work,
};
use handfast_node_base::{
    platform::{cluster::node_calls::Members, stored_texts::GidPhrase},
    problem::{Problem, codes},
};
use handfast_participants::Reader;
use prometheus_client::{
    metrics::{counter::Counter, histogram::Histogram},
    registry::Registry,
};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Duration, Instant, sleep_until, timeout_at},
};

use super::{
    Isolation,
    gates::{CutAtResource, Gate, HOLD_MAX},
};
use crate::{
    leases::DecisionsHeld,
    model::{Rejected, refusal},
    resources::Resource,
    telemetry::metrics,
};

/// The longest wait of a cut for commits in doubt. No writer is delayed meanwhile.
const DOUBT_WAIT: Duration = Duration::from_secs(2);
/// A participant gets this much longer than its limit, so that it can say itself what was slow.
const MARGIN: Duration = Duration::from_millis(500);
const LOSS_CURE: &str = "See `handfast loss status`.";

/// A node's kept cuts, its cuts across nodes, and their metrics.
pub(crate) struct Cuts {
    /// The nodes whose gates a cut closes, too.
    shares: Option<Members>,
    kept: kept::KeptCuts,
    across: across::CutsAtShares,
    taken: Counter,
    refused: Counter,
    held: Histogram,
}

impl Cuts {
    pub(super) fn new(shares: Option<Members>) -> Self {
        let (across, taken, refused) = Default::default();
        Self {
            shares,
            kept: kept::KeptCuts::default(),
            across,
            taken,
            refused,
            held: metrics::seconds(),
        }
    }
}

/// One resource of a cut, which the code also calls a *part*.
pub(crate) struct CutResource {
    resource: Arc<Resource>,
    gate: Arc<Gate>,
    /// All that will be read there.
    works: Vec<Work>,
}

/// A reader, and its permit among the limited readers of its resource. The reader is dropped first.
struct AdmittedReader {
    reader: Box<dyn Reader>,
    _turn: Option<OwnedSemaphorePermit>,
}

/// The open snapshots, in the order of the parts.
type Readers = Vec<AdmittedReader>;

/// Why there is no cut.
enum CutError {
    /// The resource of the part with this index refused.
    At(usize, Refusal),
    /// The node refuses.
    Refused(Problem),
}

impl<P: Into<Problem>> From<P> for CutError {
    fn from(problem: P) -> Self {
        Self::Refused(problem.into())
    }
}

/// Why one try did not succeed.
enum AttemptError {
    /// The part with this index was too slow, or has a commit in doubt. Another try may succeed.
    Late(usize),
    /// Databases may have decided what is not recorded; says why. Another try may succeed.
    Undecided(String),
    Failed(CutError),
}

impl Isolation {
    /// Adds the metrics of cuts.
    pub(crate) fn register_cuts(&self, registry: &mut Registry) {
        let Cuts { kept, taken, refused, held, .. } = &self.cuts;
        registry.register("cuts_taken", "Consistent cuts that were taken", taken.clone());
        registry.register("cuts_refused", "Cuts that could not be taken", refused.clone());
        registry.register("cut_hold_seconds", "How long tries of cuts held writers", held.clone());
        registry.register("cuts_kept", "Cuts that applications can join now", kept.gauge());
    }

    /// A part without work. Refuses a resource that has no snapshots.
    fn part(&self, name: &str) -> Result<CutResource, Problem> {
        let resource = self.resources.find(name)?;
        if !resource.can.takes_snapshots {
            let kind = resource.participant.kind();
            let detail = format!("resource `{name}` ({kind}) has no snapshots");
            let cure = "Read only databases, shards and the event store in a snapshot.";
            return Err(Problem::new(&codes::BAD_ISOLATION, detail).cure(cure));
        }
        Ok(self.without_work(resource))
    }

    fn without_work(&self, resource: &Arc<Resource>) -> CutResource {
        let gate = Arc::clone(self.gate(resource));
        CutResource { resource: Arc::clone(resource), gate, works: Vec::new() }
    }

    /// Opens the snapshots of one cut. The parts are in the order of their names, so that two cuts
    /// never wait for each other's readers.
    async fn cut(
        self: &Arc<Self>,
        parts: &Arc<[CutResource]>,
        deadline: Instant,
    ) -> Result<Readers, CutError> {
        let cut = self.try_until(parts, deadline).await;
        let Cuts { taken, refused, .. } = &self.cuts;
        if cut.is_ok() { taken } else { refused }.inc();
        cut
    }

    /// Repeats attempts at a cut until one succeeds, a failure is final, or the deadline is near.
    async fn try_until(
        self: &Arc<Self>,
        parts: &Arc<[CutResource]>,
        deadline: Instant,
    ) -> Result<Readers, CutError> {
        let in_time = |_| no_snapshot("the node did not answer in time".into());
        timeout_at(deadline, self.check_log(parts)).await.map_err(in_time)??;
        let mut patience = DOUBT_WAIT;
        loop {
            let since = Instant::now();
            after_doubts(parts, deadline.min(since + patience)).await?;
            let map = match &self.cuts.shares {
                Some(members) => {
                    let times = (deadline.min(since + patience), deadline);
                    Some(self.check_shares(members, parts, times).await?)
                }
                None => None,
            };
            patience = patience.saturating_sub(since.elapsed());
            let readers = self.connect(parts, deadline).await?;
            let since = Instant::now();
            // In a task, so that the gates open in time even if the caller is not polled.
            let tried = Arc::clone(self).try_once((Arc::clone(parts), map), readers, deadline);
            let tried = self.role.in_task(tried);
            let late = match tried.await.ok_or(Rejected::Stopping)? {
                Ok(readers) => {
                    // A node that has replaced this one would commit without passing these gates.
                    self.role.ownership().confirm().await?;
                    self.role.ownership().check_for_open_work().await?;
                    return Ok(readers);
                }
                Err(AttemptError::Failed(failed)) => return Err(failed),
                Err(AttemptError::Late(at)) => &parts[at],
                Err(AttemptError::Undecided(why)) => {
                    let again = Instant::now() + since.elapsed().max(MARGIN);
                    if again + HOLD_MAX >= deadline {
                        return Err(no_snapshot(why).into());
                    }
                    sleep_until(again).await;
                    continue;
                }
            };
            // Before the next attempt, writers get as much time as this attempt has delayed them.
            let again = Instant::now() + since.elapsed();
            if again >= deadline {
                let slow = format!(
                    "the snapshot at resource `{}` did not open in time",
                    late.resource.name
                );
                return Err(in_doubt(late).unwrap_or_else(|| no_snapshot(slow)).into());
            }
            if late.gate.in_doubt().is_none() {
                sleep_until(again).await;
            }
        }
    }

    /// Refuses a cut if the log may lack a transaction that is applied in part.
    async fn check_log(&self, parts: &[CutResource]) -> Result<(), Problem> {
        self.check_own_log()?;
        for CutResource { resource, .. } in parts {
            if let Some(why) = self.why_unclear(resource).await {
                return Err(no_snapshot(why).cure(LOSS_CURE));
            }
        }
        Ok(())
    }

    fn check_own_log(&self) -> Result<(), Problem> {
        if self.runs.loss().is_on_hold() {
            let detail = "the node is on hold, because its log may lack decisions";
            return Err(no_snapshot(detail.into()).cure(LOSS_CURE));
        }
        if self.runs.damaged() > 0 {
            let detail = "a transaction whose records are damaged may be applied in part";
            return Err(no_snapshot(detail.into()).cure("See docs/how-to/recover.md."));
        }
        Ok(())
    }

    /// Gets the connections first, so that no writer waits for one to be made.
    async fn connect(&self, parts: &[CutResource], deadline: Instant) -> Result<Readers, CutError> {
        let mut readers = Vec::new();
        let turns = reader_permits(parts, deadline).await?;
        for (at, (CutResource { resource, .. }, turn)) in parts.iter().zip(turns).enumerate() {
            let connect = async {
                match resource.refuses().await {
                    Some(fault) => Err(refusal("resource_down", &fault)),
                    None => resource.participant.reader(time_left(deadline)).await,
                }
            };
            match call_until(deadline, connect).await {
                Ok(reader) => readers.push(AdmittedReader { reader, _turn: turn }),
                Err(refusal) => return Err(failed_at(at, &parts[at], refusal)),
            }
        }
        Ok(readers)
    }

    /// One attempt: closes all gates, opens the snapshots, and checks that no commit has slipped
    /// in.
    async fn try_once(
        self: Arc<Self>,
        (parts, map): (Arc<[CutResource]>, Option<Arc<Map>>),
        mut readers: Readers,
        deadline: Instant,
    ) -> Result<Readers, AttemptError> {
        let all = Arc::clone(&parts);
        let since = Instant::now();
        let decisions = self.hold_decisions(&parts, deadline).await?;
        let shares = match self.cuts.shares.as_ref().zip(map) {
            Some((members, map)) => {
                Some(self.close_shares(members, map, &parts).await.ok_or(AttemptError::Late(0))?)
            }
            None => None,
        };
        let close = move |_: &mut _| all.iter().map(|part| part.gate.close()).collect();
        let closed = timeout_at(deadline, self.runs.ask_unless_store_is_down(close))
            .await
            .unwrap_or(Err(Rejected::Busy));
        let closed: Vec<CutAtResource> = closed.map_err(|why| AttemptError::Failed(why.into()))?;
        self.resources.own_commits().hurry_all();
        let since = if shares.is_some() { since } else { Instant::now() };
        let mut opening = Vec::new();
        for (at, (AdmittedReader { reader, .. }, closed)) in
            readers.iter_mut().zip(closed).enumerate()
        {
            opening.push(self.open_at((at, &parts[at]), &mut **reader, closed, deadline));
        }
        // The first failure drops the others, which opens their gates.
        let opened = try_join_all(opening).await;
        self.cuts.held.observe(since.elapsed().as_secs_f64());
        opened?;
        if !decisions.release().await {
            return Err(AttemptError::Late(0));
        }
        match shares {
            Some(shares) => {
                shares.open(deadline).await.then_some(readers).ok_or(AttemptError::Late(0))
            }
            None => Ok(readers),
        }
    }

    /// Keeps the databases that may decide for these parts from doing so.
    async fn hold_decisions(
        &self,
        parts: &[CutResource],
        deadline: Instant,
    ) -> Result<DecisionsHeld, AttemptError> {
        let is_in_cut = |name: &str| {
            let gate = self.gates.get(name);
            parts.iter().any(|part| gate.is_some_and(|gate| Arc::ptr_eq(gate, &part.gate)))
        };
        let until = deadline.min(Instant::now() + HOLD_MAX);
        match timeout_at(until, self.leases.hold_decisions(is_in_cut)).await {
            Ok(Ok(held)) => Ok(held),
            Ok(Err(why)) if self.leases.has_decider_down() => {
                let detail = format!("a database that may have decided does not answer: {why}");
                Err(AttemptError::Failed(no_snapshot(detail).into()))
            }
            Ok(Err(why)) => Err(AttemptError::Undecided(why)),
            Err(_) => Err(AttemptError::Undecided(
                "a database with `may_decide` has not finished its commits in time".into(),
            )),
        }
    }

    /// Opens one snapshot, and then its gate.
    async fn open_at(
        &self,
        (at, part): (usize, &CutResource),
        reader: &mut dyn Reader,
        closed: CutAtResource,
        deadline: Instant,
    ) -> Result<(), AttemptError> {
        let open = async {
            if !closed.is_clear().await {
                return Err(AttemptError::Late(at));
            }
            let opened = reader.open(&part.works, HOLD_MAX + MARGIN).await;
            opened.map_err(|why| AttemptError::Failed(failed_at(at, part, why)))?;
            // A branch may have turned out to be lost meanwhile.
            if closed.is_clear().await { Ok(()) } else { Err(AttemptError::Late(at)) }
        };
        timeout_at(closed.until.min(deadline), open).await.unwrap_or(Err(AttemptError::Late(at)))
    }

    /// Why a resource may lack a part of a transaction that the log has lost; `None` if it does
    /// not.
    async fn why_unclear(&self, resource: &Resource) -> Option<String> {
        self.runs.loss().position()?;
        let name = &resource.name;
        let first = async {
            let prepared = resource.participant.in_doubt().await.map_err(|fault| fault.0)?.own;
            let lost = self.runs.unclear(prepared).await.map_err(|why| why.to_string())?;
            Ok::<_, String>(lost.into_iter().next())
        };
        match first.await {
            Ok(first) => first.map(|(id, _)| {
                format!("the log may have lost the decision about {id} at resource `{name}`")
            }),
            Err(why) => {
                Some(format!("resource `{name}` did not list its prepared branches: {why}"))
            }
        }
    }
}

/// Waits until each resource has a reader to spare, in the order of arrival. A quarter of the time
/// is kept for reading, so that a late turn is not blamed on a resource.
async fn reader_permits(
    parts: &[CutResource],
    deadline: Instant,
) -> Result<Vec<Option<OwnedSemaphorePermit>>, Problem> {
    let until = Instant::now() + time_left(deadline) * 3 / 4;
    let mut turns = Vec::new();
    for CutResource { resource, .. } in parts {
        let Some(readers) = resource.readers.clone() else {
            turns.push(None);
            continue;
        };
        let Ok(Ok(turn)) = timeout_at(until, readers.acquire_owned()).await else {
            let name = &resource.name;
            let detail = format!(
                "other snapshots have all readers of resource `{name}`, and this one's turn did \
                 not come within three quarters of `timeout_ms`"
            );
            let cure = "Send it again after the time in `Retry-After`, send fewer snapshots at \
                        once, or raise `timeout_ms`. A database gets more readers with a higher \
                        `connections_max`.";
            return Err(Problem::new(&codes::BUSY, detail).cure(cure));
        };
        turns.push(Some(turn));
    }
    Ok(turns)
}

/// Waits until no commit is in doubt, but not for a resource that is down.
async fn after_doubts(parts: &[CutResource], until: Instant) -> Result<(), Problem> {
    let down = parts.iter().filter(|part| part.resource.is_down());
    if let Some(problem) = down.filter_map(in_doubt).next() {
        return Err(problem);
    }
    for part in parts {
        if timeout_at(until, part.gate.after_doubts()).await.is_err() {
            in_doubt(part).map_or(Ok(()), Err)?;
        }
    }
    Ok(())
}

/// The refusal of a cut, if a commit is in doubt at this resource.
fn in_doubt(CutResource { resource, gate, .. }: &CutResource) -> Option<Problem> {
    let name = &resource.name;
    let (gid, down) = match resource.is_down() {
        true => (gate.oldest()?, ", which is down"),
        false => (gate.in_doubt()?, ""),
    };
    let detail = GidPhrase::InDoubt.write(&gid, name) + down;
    Some(no_snapshot(detail).cure(GidPhrase::InDoubtCure.write(&gid, "")))
}

fn no_snapshot(detail: String) -> Problem {
    Problem::new(&codes::NO_SNAPSHOT, detail)
}

fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1))
}

/// Ends a call of a participant that does not keep its time.
async fn call_until<T>(
    deadline: Instant,
    call: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let late = |_| Err(refusal("timeout", "no answer came in time"));
    timeout_at(deadline + MARGIN, call).await.unwrap_or_else(late)
}

fn failed_at(at: usize, part: &CutResource, refusal: Refusal) -> CutError {
    if refusal.cause != Cause::Passing {
        return CutError::At(at, refusal);
    }
    part.resource.start_probe();
    in_doubt(part).map_or(CutError::At(at, refusal), CutError::Refused)
}
