//! Makes the OpenTelemetry spans of transactions, of their branches, and of each attempt to call a
//! participant, so that users see the node's work in their own traces. `api` reports each new run,
//! and [`Spans::follow`] sees the effects of each turn.
//!
//! The span of an attempt is exported when the attempt ends, and the other spans when the
//! transaction ends. The ids of those others are computed from the run. So a node that finishes a
//! transaction after a failover can send the parents of the attempts that an earlier node has sent.
//!
//! Only a transaction with a plan, such as a saga's run, stores the caller's trace. Without a plan,
//! the attempts' spans are held back until the end, so that a crash leaves no spans without a
//! parent.

pub(super) mod attempt;
mod ended;
mod export;
pub(super) mod server;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use foldhash::fast::RandomState;
use handfast_core::{
    id::{Cluster, RunId},
    plan::Plan,
    transaction::{Effect, Index, Live, Saved, Transaction},
};
use handfast_log::NodeLog;
use handfast_node_base::{
    config::Config,
    platform::{context::Context, partition_host::Partition},
};
use handfast_participants::http::host_name;
use handfast_runtime::Effects;
use handfast_wire as wire;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

pub(crate) use self::attempt::AttemptSpan;
use self::{
    ended::EndedTransaction,
    export::{Item, Queue},
};
use crate::{
    model::{Begin, checks::Trace, first_run_id, trace_id, view},
    telemetry::otlp::{Collector, Ids, Kind, Span},
};

/// The spans of a coordinator. If tracing is off, each call returns at once.
#[derive(Default)]
pub struct Spans(Option<Tracer>);

struct Tracer {
    cluster: Cluster,
    epoch: u32,
    /// A trace is sampled if the last 56 bits of its id are at least this, as in OpenTelemetry's
    /// consistent sampling.
    threshold: u64,
    follows_caller: bool,
    /// The runs that are open and do not sleep, by their first id.
    runs: Mutex<HashMap<RunId, Arc<RunTrace>, RandomState>>,
    queue: Arc<Queue>,
}

/// The trace of one run.
struct RunTrace {
    gid: Arc<str>,
    /// The ids of the transaction's span.
    ids: Ids,
    /// The flags of the `traceparent`.
    flags: u8,
    state: String,
    /// When the run's request arrived, in ns since 1970; `None` if this entry was made later.
    began_ns: Option<u64>,
    seen: Mutex<TracedAttempts>,
}

#[derive(Default)]
struct TracedAttempts {
    branches: Vec<TracedBranch>,
    /// The attempts that are held back; `None` if they leave at once.
    held: Option<Vec<Span>>,
}

#[derive(Clone, Default)]
struct TracedBranch {
    name: String,
    resource: String,
    /// The begin of its first attempt, and the end of its last.
    times_ns: Option<(u64, u64)>,
}

const SAMPLED: u8 = 1;
const RANDOM_BITS: u32 = 56;

impl Spans {
    /// Starts the task that sends spans, if tracing is on.
    pub(crate) fn open(
        config: &Config,
        context: &Context,
        log: &dyn NodeLog,
    ) -> Result<Self, String> {
        let Some(traces) = &config.traces else { return Ok(Self(None)) };
        let cluster = log.cluster().clone();
        let host = host_name();
        let instance = format!("{cluster}-{}", log.epoch());
        let attributes = [
            ("service.version", env!("CARGO_PKG_VERSION")),
            ("service.instance.id", &instance),
            ("host.name", &host),
            ("handfast.cluster", cluster.as_str()),
        ];
        let collector = Collector::new(traces, &attributes)?;
        Ok(Self(Some(Tracer {
            cluster,
            epoch: log.epoch(),
            threshold: ((1.0 - traces.ratio) * (1_u64 << RANDOM_BITS) as f64) as u64,
            follows_caller: traces.follows_caller,
            runs: Mutex::default(),
            queue: Queue::start(collector, traces.delay, log.reader(), context.tasks.clone()),
        })))
    }

    /// The time for [`Spans::begun`].
    pub(crate) fn now(&self) -> u64 {
        self.0.as_ref().map_or(0, |_| now_ns())
    }

    /// Notes a new run. The trace in its terms counts, because that one is recorded.
    pub(crate) fn begun(&self, run: RunId, begin: &Begin, trace: &Trace, began_ns: u64) {
        let Some(tracer) = &self.0 else { return };
        let (parent, state) = match &begin.terms {
            Some(terms) => (&terms.trace, &terms.trace_state),
            None => (&trace.parent, &trace.state),
        };
        let mut traced = tracer.traced(begin.gid.as_str().into(), run, parent, state);
        traced.began_ns = Some(began_ns);
        traced.seen.get_mut().held = begin.terms.is_none().then(Vec::new);
        tracer.runs.lock().insert(run, Arc::new(traced));
    }

    /// Notes a leased run at the request that ends it. Returns whether this has added an entry.
    pub(crate) fn begun_leased(&self, run: RunId, gid: &str, trace: &Trace) -> bool {
        let Some(tracer) = &self.0 else { return false };
        let mut traced = tracer.traced(gid.into(), run, &trace.parent, &trace.state);
        traced.began_ns = Some(now_ns());
        traced.seen.get_mut().held = Some(Vec::new());
        let traced = Arc::new(traced);
        let mut runs = tracer.runs.lock();
        Arc::ptr_eq(runs.entry(first_run_id(run)).or_insert_with(|| Arc::clone(&traced)), &traced)
    }

    /// Forgets a run that has ended, never began, or sleeps.
    pub(crate) fn forget(&self, run: RunId) {
        if let Some(tracer) = &self.0 {
            tracer.runs.lock().remove(&first_run_id(run));
        }
    }

    /// Begins to send what is left. The next node does not know the trace of a run without a plan,
    /// so its spans end here.
    pub(crate) fn stop(&self) {
        let Some(tracer) = &self.0 else { return };
        for traced in tracer.runs.lock().values() {
            if traced.is_sampled() && traced.release(&tracer.queue) {
                tracer.queue.push(Item::EndedTransaction(Box::new(EndedTransaction::unknown(
                    Arc::clone(traced),
                ))));
            }
        }
        // Now, while the log can still be read.
        tracer.queue.hurry();
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Tracer {
    /// `parent` is a checked `traceparent`, or empty.
    fn traced(&self, gid: Arc<str>, run: RunId, parent: &str, state: &str) -> RunTrace {
        let (made, span) = trace_id::made(self.cluster.as_str(), first_run_id(run), &gid);
        let callers = parse(parent);
        let (trace, flags) = callers.map_or((made, 0), |(trace, _, flags)| (trace, flags));
        let is_sampled = match callers.is_some() && self.follows_caller {
            true => flags & SAMPLED != 0,
            false => trace as u64 & ((1 << RANDOM_BITS) - 1) >= self.threshold,
        };
        RunTrace {
            gid,
            ids: Ids { trace, span, parent: callers.map(|(_, parent, _)| parent) },
            flags: flags & !SAMPLED | u8::from(is_sampled),
            state: state.into(),
            began_ns: None,
            seen: Mutex::default(),
        }
    }

    /// The entry of a machine's run. After a restart or a sleep it is made from the plan.
    fn entry(&self, gid: &Arc<str>, run: RunId, saved: &Saved, live: &Live) -> Arc<RunTrace> {
        let again = || {
            if let Some(Plan { terms, .. }) = plan(saved, live) {
                return Arc::new(self.traced(gid.clone(), run, &terms.trace, &terms.trace_state));
            }
            // The run's first trace has ended with its node. The new trace id differs only in bits
            // that do not affect sampling.
            let mut traced = self.traced(gid.clone(), run, "", "");
            traced.ids.trace ^= u128::from(self.epoch) << 64;
            traced.seen.get_mut().held = Some(Vec::new());
            Arc::new(traced)
        };
        Arc::clone(self.runs.lock().entry(first_run_id(run)).or_insert_with(again))
    }
}

impl RunTrace {
    fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// The id of a branch's span. The id of the transaction's span is a hash, so the numbers after
    /// it are just as unlikely to collide.
    fn branch_id(&self, branch: Index) -> u64 {
        self.ids.span.wrapping_add(1 + u64::from(branch)).max(1)
    }

    fn span(&self, (span, parent): (u64, Option<u64>), name: &str, kind: Kind) -> Span {
        let mut span = Span::new(Ids { span, parent, ..self.ids }, &self.state, name, kind);
        span.text("handfast.gid", &self.gid);
        span
    }

    /// Adds the names of the branches that are new.
    fn name_branches(&self, saved: &Saved, live: &Live) {
        let known = saved.known.iter().flat_map(|it| &it.branches);
        let voting = live.voting.iter().filter(|_| saved.known.is_none());
        let voters = voting.flat_map(|it| &it.branches).map(|it| (&it.name, &it.resource));
        let all = known.map(|it| (&it.name, &it.resource)).chain(voters);
        let branches = &mut self.seen.lock().branches;
        for (name, resource) in all.skip(branches.len()) {
            let name = name.clone();
            let resource = resource.clone();
            branches.push(TracedBranch { name, resource, times_ns: None });
        }
    }

    /// Queues the attempts' spans that were held back. Returns whether this run was holding spans
    /// back.
    fn release(&self, queue: &Queue) -> bool {
        let held = self.seen.lock().held.take();
        held.map(|held| held.into_iter().for_each(|span| queue.push(Item::Span(span)))).is_some()
    }
}

impl Spans {
    /// Gives each run its entry before its calls leave, and ends the spans of those that close.
    pub(crate) fn follow(
        &self,
        partition: &Partition<Transaction>,
        effects: &Effects<Transaction>,
        view_of: impl Fn(&str, &Saved, &Live) -> Option<wire::Transaction>,
    ) {
        let Some(tracer) = &self.0 else { return };
        for (gid, effect) in effects {
            let (Effect::Prepare { run, .. }
            | Effect::Commit { run, .. }
            | Effect::Abort { run, .. }
            | Effect::Rerun { run, .. }
            | Effect::Call { run, .. }
            | Effect::CallItem { run, .. }
            | Effect::Ask { run, .. }
            | Effect::Close { run }) = effect
            else {
                continue;
            };
            // A repeated request has a run id of its own, which is closed without ever being the
            // machine's run.
            let is_its = |(saved, live): &(&Saved, &Live)| {
                view::run(saved, live).map(first_run_id) == Some(first_run_id(*run))
            };
            let Some((saved, live)) = partition.machine(gid).filter(is_its) else { continue };
            let closes = matches!(effect, Effect::Close { .. });
            // Nothing would remove an entry that is made after the end.
            if !closes && saved.known.as_ref().is_some_and(|known| known.finished) {
                continue;
            }
            let traced = tracer.entry(gid, *run, saved, live);
            if !traced.is_sampled() {
                continue;
            }
            traced.name_branches(saved, live);
            if let (true, Some(known)) = (closes, &saved.known)
                && let Some(view) = view_of(gid, saved, live)
            {
                traced.release(&tracer.queue);
                tracer.queue.push(Item::EndedTransaction(Box::new(EndedTransaction::new(
                    traced, known, view,
                ))));
            }
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        if let Some(tracer) = &self.0 {
            tracer.queue.register(registry);
        }
    }

    /// After the tasks have ended: waits a short time for the last spans to leave.
    pub async fn flush(&self) {
        if let Some(tracer) = &self.0 {
            tracer.queue.close();
            tracer.queue.flushed().await;
        }
    }
}

fn plan<'a>(saved: &'a Saved, live: &'a Live) -> Option<&'a Plan> {
    let known = saved.known.as_ref().and_then(|known| known.plan.as_deref());
    known.or_else(|| live.voting.as_ref()?.plan.as_deref())
}

/// The trace id, parent id and flags of a `traceparent`.
fn parse(parent: &str) -> Option<(u128, u64, u8)> {
    let mut parts = parent.split('-').skip(1);
    let trace = u128::from_str_radix(parts.next()?, 16).ok()?;
    let parent = u64::from_str_radix(parts.next()?, 16).ok()?;
    Some((trace, parent, u8::from_str_radix(parts.next()?, 16).ok()?))
}

/// The time of day. The test clock does not move it, because the spans of others would not follow.
fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_nanos().try_into().unwrap_or(u64::MAX)
}
