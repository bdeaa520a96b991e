//! The state of one resource: its participant, its running calls, its health, and what was last
//! found prepared there. `execution` asks it before each call whether the resource may be used.
//!
//! It acts as a circuit breaker: an answer that may mean an unreachable server starts a probe, and
//! if that fails, the resource is *down*. New branches are then refused at once, and decisions wait
//! until a probe succeeds. So one dead database delays only its own transactions, and costs no
//! timeouts.

mod claim;
pub(super) mod limits;
mod probe;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use handfast_core::{
    id::BranchId,
    plan::Responses,
    vote::{Ack, Proof, Reply},
};
use handfast_node_features::events::Events;
use handfast_participants::{Capabilities, Participant, Pending, Unreachable};
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::Notify;

use super::{NewResource, Resources, pace::Pace, saga_starter::Starts, workers::Workers};
use crate::resources::brokers::Publisher;
use crate::{
    model::CallKind,
    role::Role,
    runs::{ResourceIndex, Runs},
    telemetry::{CalledResource, ResourceMetrics, ServerAddress},
};

/// Most time for one probe or scan.
const PROBE_WITHIN: Duration = Duration::from_secs(5);

/// For this long after a collision, transactions with this resource prepare their branches one
/// after the other. It is longer than the pause between searches for deadlocks, which prolong it.
const SEQUENTIAL_PREPARE_FOR: Duration = Duration::from_secs(2);
/// If a claim was not renewed for this long, another node may soon get it.
const STALE_AFTER: Duration = Duration::from_secs(12);

pub struct Resource {
    pub(crate) name: String,
    /// Its number, which stays the same when other resources are added. `None` if there are too
    /// many.
    pub(crate) index: Option<ResourceIndex>,
    pub(crate) participant: Arc<dyn Participant>,
    /// What its participant can do.
    pub(crate) can: Capabilities,
    /// Whether its commit may be the decision about a leased run.
    pub(crate) may_decide: bool,
    /// `true`, which `may_decide` implies, turns leases on for its tokens. `false` leaves it out.
    pub(crate) session_leases: Option<bool>,
    /// The receiver of its messages, if it is a broker or the event store.
    pub(crate) receiver: Option<MessageReceiver>,
    /// The workers that take its calls, if it is a resource of workers.
    pub workers: Option<Arc<Workers>>,
    pub(super) starts: Option<Arc<Starts>>,
    server: Option<ServerAddress>,
    calls: AtomicU64,
    times: ResourceMetrics,
    /// Most time for one call to a service.
    pub(crate) call_within: Duration,
    /// The rules for the responses of a service.
    pub(crate) responses: Responses,
    /// Only the first output that repeats a credential is logged, since every response may.
    pub(crate) hidden_output_warning: std::sync::Once,
    /// The versions of sagas whose functions mark their responses, in runs that do not require it.
    pub(crate) unprotected_sagas: Mutex<std::collections::BTreeSet<String>>,
    /// Limits how many calls leave in a second.
    pub(crate) pace: Pace,
    /// When it was last counted whether it has a backlog, and the result.
    pub(crate) backlog: Mutex<Option<(Instant, bool)>>,
    /// How many calls or SQL steps may run at once, unless the resource is shared with other nodes.
    pub(crate) calls_max: usize,
    /// Where snapshots wait for its readers, if these are limited.
    pub(crate) readers: Option<Arc<tokio::sync::Semaphore>>,
    /// When transactions last collided here.
    collided: Mutex<Option<Instant>>,
    probing: AtomicBool,
    came_back: Notify,
    role: Arc<Role>,
    runs: Arc<Runs>,
    /// Held during a claim, so that only one claim runs at a time.
    claiming: tokio::sync::Mutex<()>,
    probed: Mutex<ProbedState>,
    cluster_limits: limits::ClusterLimits,
}

/// A receiver of messages. It is asked before the decision whether it would take a message.
pub(crate) enum MessageReceiver {
    Broker(Arc<Publisher>),
    Store(Events),
    /// The event store, as a share reaches it.
    RemoteStore(handfast_node_features::events::RemoteStore),
}

/// The results of the last probe, scan and claim of a resource.
#[derive(Default)]
struct ProbedState {
    scanned_at_ms: Option<u64>,
    /// When it was last claimed with success.
    claimed: Option<Instant>,
    /// At a share: the number and the id of each claim that the store was found to know.
    owners: Vec<(u32, u64)>,
    is_down: bool,
    last_fault: Option<String>,
    prepared: u64,
    foreign: u64,
    peer: Option<String>,
    /// The server that answered the last scan.
    server: Option<String>,
    read_only: bool,
}

impl ProbedState {
    fn is_claimed(&self, within: Duration) -> bool {
        self.claimed.is_some_and(|claimed| claimed.elapsed() < within)
    }

    fn note_down(&mut self, resource: &str, Unreachable(fault): &Unreachable) {
        if !self.is_down {
            tracing::warn!(resource, fault, "the resource is down");
        }
        self.is_down = true;
        self.last_fault = Some(fault.clone());
    }
}

/// Whether a resource takes part in commit protocols.
pub(crate) enum ProtocolSupport {
    /// It does.
    Yes,
    /// It does not, and why.
    No(String),
    /// It has not answered since the node started.
    NotKnown {
        /// It was asked, and did not answer.
        is_down: bool,
    },
}

/// Counts a call as running, and records its duration when it is dropped.
pub(crate) struct TimedCall<'a> {
    calls: &'a AtomicU64,
    times: Option<&'a Histogram>,
    since: Instant,
}

impl TimedCall<'_> {
    /// How long it has been running.
    pub(crate) fn took(&self) -> Duration {
        self.since.elapsed()
    }
}

impl Drop for TimedCall<'_> {
    fn drop(&mut self) {
        if let Some(times) = self.times {
            times.observe(self.since.elapsed().as_secs_f64());
        }
        self.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Resource {
    /// SQL steps get half of a database's connections, so that branches that prepare never wait for
    /// steps that in turn wait for their locks.
    pub(super) fn new(new: NewResource, index: Option<ResourceIndex>, of: &Resources) -> Self {
        let times = new.metrics(&of.telemetry);
        let NewResource { name, participant, calls, receiver, service, server, workers, .. } = new;
        if let Some(workers) = workers.clone() {
            workers.start(&of.role);
        }
        let (calls_max, call_within) = calls;
        let can = participant.capabilities();
        let branches = participant.capacity().map_or(usize::MAX, |capacity| capacity.branches);
        let cluster_limits = limits::ClusterLimits::new(calls_max, branches);
        let (calls_max, call_within) = match participant.capacity() {
            // Its statements have timeouts of their own.
            Some(capacity) if can.takes_sql_steps => {
                ((capacity.branches / 2).max(1), Duration::MAX)
            }
            _ => (calls_max, call_within),
        };
        let readers = participant.readers_max().map(tokio::sync::Semaphore::new).map(Arc::new);
        Self {
            name,
            index,
            readers,
            participant,
            can,
            receiver,
            workers,
            server,
            times,
            call_within,
            responses: service.responses,
            hidden_output_warning: std::sync::Once::new(),
            unprotected_sagas: Mutex::default(),
            pace: new.pace,
            starts: new.starts,
            may_decide: new.may_decide,
            session_leases: new.session_leases,
            backlog: Mutex::default(),
            calls_max,
            calls: AtomicU64::new(0),
            collided: Mutex::default(),
            probing: AtomicBool::new(false),
            came_back: Notify::new(),
            role: Arc::clone(&of.role),
            runs: Arc::clone(&of.runs),
            claiming: tokio::sync::Mutex::default(),
            probed: Mutex::default(),
            cluster_limits,
        }
    }

    /// The time limit of a call, whatever its branch allows, if there is one.
    pub(crate) fn call_timeout_ms(&self) -> Option<u64> {
        self.call_within.as_millis().try_into().ok().filter(|_| self.can.takes_calls)
    }

    /// Counts and times a call, until the returned value is dropped.
    pub(crate) fn calling(&self, call: CallKind) -> TimedCall<'_> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        TimedCall { calls: &self.calls, times: self.times.of(call), since: Instant::now() }
    }

    /// Counts a call that another node times, until the returned value is dropped.
    pub(crate) fn working(&self) -> TimedCall<'_> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        TimedCall { calls: &self.calls, times: None, since: Instant::now() }
    }

    /// Whether a branch is being prepared or finished there. Its `sql_steps` do not count.
    pub(crate) fn is_working(&self, sql_steps: usize) -> bool {
        !self.can.takes_calls && self.calls.load(Ordering::Relaxed) > sql_steps as u64
    }

    /// Counts an answer of a service. An error such as 500 does not prove that the service is down,
    /// so it only starts a probe.
    pub(crate) fn replied(self: &Arc<Self>, reply: &Reply) {
        self.times.replied(reply);
        if matches!(reply, Reply::Unsent(_) | Reply::Unknown(_)) {
            self.start_probe();
        }
    }

    /// Counts the result of a function. Workers need no probe.
    pub(crate) fn count_reply(&self, reply: &Reply) {
        self.times.replied(reply);
    }

    /// Notes that a transaction has collided with others at this resource.
    pub(crate) fn collided(&self) {
        *self.collided.lock() = Some(Instant::now());
    }

    /// Whether a new transaction should prepare its branches one after the other.
    pub(crate) fn prepares_sequentially(&self) -> bool {
        let collided = *self.collided.lock();
        collided.is_some_and(|collided| collided.elapsed() < SEQUENTIAL_PREPARE_FOR)
    }

    /// Why it must not be called now: it is down, or another node may have claimed it. `None` if it
    /// may.
    pub(crate) fn down(&self) -> Option<String> {
        if let Some(why) = self.role.ownership().why_resource_is_barred(&self.name) {
            return Some(why);
        }
        let name = &self.name;
        let probed = self.probed();
        let fault = probed.last_fault.as_deref().unwrap_or("it did not answer");
        if probed.is_down {
            return Some(format!("resource `{name}` is down: {fault}"));
        }
        let is_ours = probed.is_claimed(STALE_AFTER);
        (!is_ours).then(|| format!("resource `{name}` could not be claimed: {fault}"))
    }

    /// Whether the last probe has failed.
    pub(crate) fn is_down(&self) -> bool {
        self.probed().is_down
    }

    /// As [`Resource::down`], but claims the resource first if that can help.
    pub(crate) async fn refuses(self: &Arc<Self>) -> Option<String> {
        if self.lacks_claim() {
            let claiming = self.claiming.lock().await;
            // The call that held the lock before may have claimed it, or found it down.
            if self.lacks_claim()
                && let Err(fault) = self.claim_now(&claiming).await
            {
                self.probed().note_down(&self.name, &fault);
                self.start_probe();
            }
        }
        self.down()
    }

    /// Whether a call should claim the resource first. If it is down, only the probe claims it:
    /// otherwise each call would wait for a server that hangs.
    fn lacks_claim(&self) -> bool {
        let lacks = |probed: &ProbedState| !probed.is_down && !probed.is_claimed(STALE_AFTER);
        lacks(&self.probed()) && self.role.ownership().why_resource_is_barred(&self.name).is_none()
    }

    /// Whether it can take part in a commit protocol. While a resource is down, its last known
    /// answer counts.
    pub(crate) fn protocol_support(&self) -> ProtocolSupport {
        let name = &self.name;
        let kind = self.participant.kind();
        let probed = self.probed();
        match &probed.peer {
            Some(peer) if peer == name => ProtocolSupport::Yes,
            Some(peer) => ProtocolSupport::No(format!(
                "resource `{name}` is the shard `{peer}`: give both the same name"
            )),
            None if self.can.may_have_peers && probed.scanned_at_ms.is_none() => {
                ProtocolSupport::NotKnown { is_down: probed.is_down }
            }
            None => ProtocolSupport::No(format!(
                "resource `{name}` ({kind}) has no peers to finish with"
            )),
        }
    }

    /// Whether a text parameter takes the type that its place in the statement needs. PostgreSQL
    /// converts it so, but accepts a number only where a number is needed. MariaDB would calculate
    /// with such a text in floating point.
    pub(crate) fn reads_texts(&self) -> bool {
        self.can.converts_texts
    }

    /// The `Content-Type` among the headers of a service. It replaces that of a call.
    pub(crate) fn content_type(&self) -> Option<String> {
        self.participant.as_service()?.content_type()
    }

    /// The API's view, without what only the transactions tell: how many are stuck, and since when
    /// the oldest branch is in doubt.
    pub(crate) fn view(&self) -> wire::Resource {
        let kept_off = self.role.ownership().why_resource_is_barred(&self.name);
        let probed = self.probed();
        let health = match (probed.is_down || kept_off.is_some(), probed.scanned_at_ms) {
            (true, _) => wire::Health::Down,
            (false, Some(_)) => wire::Health::Up,
            (false, None) => wire::Health::Unknown,
        };
        let scanned = |number: u64| probed.scanned_at_ms.map(|_| number);
        wire::Resource {
            name: self.name.clone(),
            kind: self.participant.kind().into(),
            health,
            last_fault: kept_off.or_else(|| probed.last_fault.clone()),
            prepared: scanned(probed.prepared),
            foreign: scanned(probed.foreign),
            oldest_in_doubt_ms: None,
            call_timeout_ms: self.call_timeout_ms(),
            scanned_at_ms: probed.scanned_at_ms,
            stuck: None,
            unfit: None,
            calls: self.calls.load(Ordering::Relaxed),
            peer: probed.peer.clone(),
        }
    }

    fn probed(&self) -> MutexGuard<'_, ProbedState> {
        self.probed.lock()
    }

    /// Rolls a branch back. A session is also barred, because its application may still be at work.
    pub(crate) fn abort(&self, id: BranchId, proof: Proof, is_session: bool) -> Pending<'_, Ack> {
        match is_session {
            true => self.participant.abort_session(id, proof),
            false => self.participant.abort(id, proof),
        }
    }

    pub(crate) fn for_span(&self) -> CalledResource<'_> {
        let is_broker = matches!(self.receiver, Some(MessageReceiver::Broker(_)));
        CalledResource {
            name: &self.name,
            can: self.can,
            server: self.server.as_ref(),
            broker_kind: is_broker.then(|| self.participant.kind()),
        }
    }
}

async fn with_probe_timeout<T>(
    asked: Pending<'_, Result<T, Unreachable>>,
) -> Result<T, Unreachable> {
    let answered = tokio::time::timeout(PROBE_WITHIN, asked).await;
    answered.unwrap_or_else(|_| {
        Err(Unreachable(format!("no answer within {} s", PROBE_WITHIN.as_secs())))
    })
}
