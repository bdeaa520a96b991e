//! [`Keys`], the handle of the idempotency keys of a node or a proxy.
//!
//! This file opens and closes their log, and carries out the effects of their state machines:
//! responses, timers and metrics. Keys have a log of their own, so that they do not slow down
//! transactions. The requests are in `requests.rs`.

use std::{
    collections::HashMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::Cluster,
    key::{Answer, Effect, End, Input, Key, Record},
};
use handfast_log::{LogError, LogReader};
use handfast_node_base::platform::{
    context::Context, partition_host::Machines, refusal_after_restore::Hold,
};
use handfast_runtime::{Armed, Effects, stop_point};
use handfast_storage::{LogName, Part};
use parking_lot::Mutex;
use prometheus_client::{metrics::counter::Counter, registry::Registry};

use super::{checks, secret::Secret};

/// The idempotency keys, with a log of their own. Cheap to clone.
#[derive(Clone)]
pub struct Keys(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub context: Context,
    /// Whether the keys run without a node, and so must close the context themselves.
    is_standalone: bool,
    pub machines: Machines<Key, Answer>,
    pub reader: Arc<dyn LogReader>,
    pub scans: handfast_node_base::platform::list_scans::Scans,
    pub secret: Secret,
    /// The timer of each key.
    pub armed: Mutex<HashMap<Arc<str>, Armed>>,
    hold: Hold,
    /// How long the answer to a request is kept at most, and by default.
    pub retention_ms: u64,
    runs: Counter,
    pub replays: Counter,
    reused: Counter,
    leases_over: Counter,
    last_unknown: Mutex<Option<Instant>>,
}

impl Keys {
    /// Takes the log of the keys, and loads those whose requests are running. Blocks, and must run
    /// inside tokio. `retention` is how long the answer to a request is kept at most, and by
    /// default.
    ///
    /// # Errors
    /// The log could not be read; nothing has happened.
    pub fn open(context: &Context, retention: Duration) -> Result<Self, LogError> {
        Self::load(context, retention, false)
    }

    /// Runs keys without a node, in their part of a data directory. Must run inside tokio.
    ///
    /// `retention` is how long the answer to a request is kept at most, and by default. `on_broken`
    /// is called if the log fails. The keys must then stop, since it is not known what the log
    /// holds.
    ///
    /// # Errors
    /// The log could not be opened; nothing has happened.
    pub fn start(
        data_dir: &Path,
        cluster: &Cluster,
        retention: Duration,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let parts = [Part::Log(LogName::Keys)];
        Self::load(&Context::standalone(data_dir, cluster, &parts, on_broken)?, retention, true)
    }

    fn load(context: &Context, retention: Duration, is_standalone: bool) -> Result<Self, LogError> {
        let log = context.storage.take_log(LogName::Keys)?;
        let reader = log.reader();
        let secret = Secret::new(log.secret()?);
        let hold = Hold::of(&*context.storage, LogName::Keys, &*log, retention)?;
        let (machines, mut recovered) =
            Machines::<Key, _>::open(log, context, Record::at, |live, now| {
                (live.now, live.lease_end) = (now, None);
            })?;
        recovered.begin_without_blocks(&context.ownership)?;
        let keys = Self(Arc::new(Shared {
            context: context.clone(),
            is_standalone,
            machines: machines.clone(),
            reader,
            secret,
            armed: Mutex::default(),
            hold,
            retention_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
            runs: Counter::default(),
            replays: Counter::default(),
            reused: Counter::default(),
            leases_over: Counter::default(),
            last_unknown: Mutex::default(),
            scans: handfast_node_base::platform::list_scans::Scans::new(
                context.storage.spread().is_some(),
            ),
        }));
        let for_effects = keys.clone();
        let on_effects = move |_: &mut _, effects| for_effects.dispatch(effects);
        machines.start(recovered, retention, on_effects, Input::request);
        Ok(keys)
    }

    /// Finishes what was asked for, and closes the log. Callers that still wait get
    /// [`NotWritten`](super::KeyError::NotWritten). Runs go on after the next start.
    pub async fn stop(&self) {
        self.0.reader.close();
        self.0.machines.stop().await;
        if self.0.is_standalone {
            self.0.context.close().await;
        }
    }

    /// What the keys were opened with: the context of their node, or one of their own.
    pub fn context(&self) -> &Context {
        &self.0.context
    }

    /// Whether requests are refused because the keys' log has lost records.
    pub fn hold(&self) -> &Hold {
        &self.0.hold
    }

    /// Ends the hold of keys that run without a node.
    ///
    /// # Errors
    /// The hold may not have ended.
    pub async fn end_hold(&self) -> Result<(), LogError> {
        let keys = self.clone();
        let end = move || Hold::end_all(&*keys.0.context.storage, &[keys.hold()]);
        self.0.context.tasks.blocking(end).await.unwrap_or(Err(LogError::Broken))
    }

    /// When a run last ended with an unknown outcome, since the start.
    pub fn last_unknown(&self) -> Option<Instant> {
        *self.0.last_unknown.lock()
    }

    /// Updates [`Keys::last_unknown`] with a time that a share of the cluster has reported.
    pub fn note_unknown(&self, at: Instant) {
        let mut last = self.0.last_unknown.lock();
        *last = (*last).max(Some(at));
    }

    /// Adds the metrics.
    pub fn register(&self, metrics: &mut Registry) {
        let Shared { runs, replays, reused, leases_over, .. } = &*self.0;
        let all = [
            ("key_runs", "Runs of requests with an idempotency key", runs),
            ("key_replays", "Requests that were done before, and got the stored answer", replays),
            ("key_reuses", "Requests refused: their key was used for another request", reused),
            ("key_leases_over", "Runs whose lease ended before their owner said how", leases_over),
        ];
        for (name, help, counter) in all {
            metrics.register(name, help, counter.clone());
        }
    }

    /// Carries out the effects of a turn. Runs on the partition's thread.
    fn dispatch(&self, effects: Effects<Key>) {
        let mut armed = self.0.armed.lock();
        let Shared { machines, runs, replays, reused, leases_over, .. } = &*self.0;
        let note_unknown = || *self.0.last_unknown.lock() = Some(Instant::now());
        for (name, effect) in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    stop_point::reach("before_key_reply");
                    match &answer {
                        Answer::Runs { .. } => drop(runs.inc()),
                        Answer::Done { .. } => drop(replays.inc()),
                        Answer::Reused { .. } => drop(reused.inc()),
                        Answer::Ended { end: End::Unknown, .. } => note_unknown(),
                        _ => {}
                    }
                    machines.answer(request, Ok(answer));
                }
                Effect::Arm { timer, after_ms } => {
                    let timer = machines.arm(after_ms, Arc::clone(&name), timer);
                    if let Some(earlier) = armed.insert(name, timer) {
                        machines.disarm(earlier);
                    }
                }
                Effect::Disarm => {
                    if let Some(timer) = armed.remove(&name) {
                        machines.disarm(timer);
                    }
                }
                Effect::TellTime => machines.tell(&name, Input::Time(machines.now())),
                Effect::LeaseOver(run) => {
                    leases_over.inc();
                    note_unknown();
                    let (scope, key) = checks::parts(&name);
                    let attempt = run.attempt;
                    let worker = run.begin.worker.as_deref();
                    tracing::warn!(scope, key, attempt, worker, "the lease of a run is over");
                }
            }
        }
    }
}
