//! The keys of a node or a proxy.
//!
//! They have a log of their own, in the directory `keys`, so that they do not slow down
//! transactions.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    path::Path,
    sync::Arc,
    time::Duration,
};

use handfast_wire::{
    BeginKey, BegunKey, CheckpointKey, CompleteKey, EndedKey, IdempotencyKey, KeyFilter, KeyLease,
    KeyPage, KeyReplay, KeyRun, KeyState, ReleaseKey, RenewKey,
};
use handfast_core::{
    id::{Cluster, RequestId},
    key::{Answer, Begin, Effect, Input, Key, Record, Waiting},
    time::Now,
};
use handfast_log::{ListQuery, LogError, Readers};
use handfast_runtime::{Armed, Effects};
use prometheus_client::{metrics::counter::Counter, registry::Registry};

use super::{
    checks,
    error::{self, KeyError},
    secret::Secret,
    view,
};
use crate::{machines::Machines, stop_point};

/// The directory of the log within the data directory.
const DIR: &str = "keys";
/// Most keys whose requests run at once: they are kept in memory.
const RUNNING_MAX: usize = 100_000;

/// The idempotency keys, with a log of their own. Cheap to clone.
#[derive(Clone)]
pub struct Keys(Arc<Shared>);

struct Shared {
    machines: Machines<Key, Answer>,
    readers: Readers,
    secret: Secret,
    /// How long the answer to a request is kept at most, and by default.
    retention_ms: u64,
    runs: Counter,
    replays: Counter,
    reused: Counter,
    leases_over: Counter,
}

impl Keys {
    /// Opens the log in the directory `keys` of the data directory, and loads the keys whose
    /// requests are running. Must run inside tokio.
    ///
    /// `retention` is how long the answer to a request is kept at most, and by default. `on_broken`
    /// is called if the log fails. The process must then stop, since it is not known what the log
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
        let (machines, recovered) = Machines::open(&data_dir.join(DIR), cluster, Record::at)?;
        let log = recovered.0.log_ref();
        let keys = Self(Arc::new(Shared {
            machines: machines.clone(),
            readers: log.readers(),
            secret: Secret::new(log.secret()?),
            retention_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
            runs: Counter::default(),
            replays: Counter::default(),
            reused: Counter::default(),
            leases_over: Counter::default(),
        }));
        let (for_effects, mut armed) = (keys.clone(), HashMap::new());
        let on_effects = move |_: &mut _, effects| for_effects.dispatch(&mut armed, effects);
        machines.start(recovered, retention, on_effects, Input::request, on_broken);
        Ok(keys)
    }

    /// Finishes what was asked for, and closes the log. Callers that still wait get
    /// [`KeyError::NotWritten`]. Runs go on after the next start.
    pub async fn stop(&self) {
        self.0.readers.close();
        self.0.machines.stop().await;
    }

    /// Begins the run of a request, or returns the answer to it. If the returned future is dropped,
    /// no run begins, or it is over at once.
    ///
    /// # Errors
    /// No run has begun.
    pub async fn begin(
        &self,
        scope: &str,
        key: &str,
        begin: BeginKey,
    ) -> Result<BegunKey, KeyError> {
        let scope = match &begin.caller {
            Some(caller) => Cow::Owned(self.0.secret.scope(scope, caller)),
            None => Cow::Borrowed(scope),
        };
        if begin.look {
            return self.look(&scope, key, begin.fingerprint).await.map(BegunKey::Done);
        }
        let name = checks::name(&scope, key)?;
        let checks::Begun { begin, runs_unknown, wait_ms } =
            checks::begin(begin, self.0.retention_ms)?;
        self.0.machines.check_room(RUNNING_MAX).await?;
        let input = |request, now: Now| {
            let until = now.ms.saturating_add(wait_ms);
            Input::Begin { now, waiting: Waiting { request, begin, runs_unknown, until } }
        };
        let gone = |request, now| Input::Gone { request, now };
        match self.0.machines.ask_or_leave(&name, input, gone).await? {
            Answer::Runs { token, attempt, lease_ms, points } => {
                let (scope, owner) = (scope.into_owned(), self.0.secret.owner(&name, token));
                let points = view::points(points);
                Ok(BegunKey::Running(KeyRun { scope, owner, attempt, lease_ms, points }))
            }
            Answer::Done { response, at, until } => Ok(BegunKey::Done(KeyReplay {
                response: view::response(response),
                done_at_ms: at / 1_000,
                expires_at_ms: until / 1_000,
            })),
            other => Err(KeyError::of(other)),
        }
    }

    /// The answer to a request, from the state of its key. The machine gets no input.
    async fn look(
        &self,
        scope: &str,
        key: &str,
        parts: BTreeMap<String, String>,
    ) -> Result<KeyReplay, KeyError> {
        let (found, begun) = self.find(scope, key).await?;
        let differs = begun.differs_from_some(parts);
        match found.state {
            KeyState::Retry => Err(KeyError::NotFound),
            _ if !differs.is_empty() => Err(KeyError::of(Answer::Reused { differs })),
            KeyState::Done | KeyState::Failed => {
                self.0.replays.inc();
                Ok(KeyReplay {
                    response: found.response.unwrap_or_default(),
                    done_at_ms: found.changed_at_ms,
                    expires_at_ms: found.expires_at_ms.unwrap_or_default(),
                })
            }
            KeyState::Running => Err(KeyError::Running {
                lease_ends_in_ms: found.lease_ends_in_ms.unwrap_or_default(),
            }),
            KeyState::Unknown => {
                Err(KeyError::Unknown { attempt: found.runs.first().map_or(0, |run| run.attempt) })
            }
        }
    }

    /// Extends the lease of a run.
    ///
    /// # Errors
    /// The run is over.
    pub async fn renew(
        &self,
        scope: &str,
        key: &str,
        RenewKey { owner, lease_ms }: RenewKey,
    ) -> Result<KeyLease, KeyError> {
        let lease_ms = checks::lease(lease_ms)?;
        let input = |request, now, token| Input::Renew { request, now, token, lease_ms };
        self.extend(scope, key, &owner, input).await
    }

    /// Stores the result of a step, and extends the lease of the run.
    ///
    /// # Errors
    /// The run is over, and the result was not stored.
    pub async fn checkpoint(
        &self,
        scope: &str,
        key: &str,
        CheckpointKey { owner, point }: CheckpointKey,
    ) -> Result<KeyLease, KeyError> {
        let point = checks::point(point)?;
        let input = |request, now, token| Input::Checkpoint { request, now, token, point };
        self.extend(scope, key, &owner, input).await
    }

    async fn extend(
        &self,
        scope: &str,
        key: &str,
        owner: &str,
        input: impl FnOnce(RequestId, Now, u64) -> Input,
    ) -> Result<KeyLease, KeyError> {
        match self.tell(scope, key, owner, input).await? {
            Answer::Renewed { lease_ms } => Ok(KeyLease { lease_ms }),
            other => Err(KeyError::of(other)),
        }
    }

    /// Ends a run. The end is durable on return.
    ///
    /// # Errors
    /// The end was not recorded.
    pub async fn complete(
        &self,
        scope: &str,
        key: &str,
        CompleteKey { owner, end, response }: CompleteKey,
    ) -> Result<EndedKey, KeyError> {
        let (end, response) = checks::end(end, response)?;
        let input = |request, now, token| Input::Complete { request, now, token, end, response };
        match self.tell(scope, key, &owner, input).await? {
            Answer::Ended { end, at, until } => Ok(EndedKey {
                end: error::end(end),
                ended_at_ms: at / 1_000,
                expires_at_ms: until / 1_000,
            }),
            other => Err(KeyError::of(other)),
        }
    }

    /// Sends what the owner of a run says.
    async fn tell(
        &self,
        scope: &str,
        key: &str,
        owner: &str,
        input: impl FnOnce(RequestId, Now, u64) -> Input,
    ) -> Result<Answer, KeyError> {
        let name = checks::name(scope, key)?;
        let token = self.0.secret.token(&name, owner)?;
        Ok(self.0.machines.ask(&name, |request, now| input(request, now, token)).await?)
    }

    /// The current state of a key.
    ///
    /// # Errors
    /// There is none, or it could not be read.
    pub async fn show(&self, scope: &str, key: &str) -> Result<IdempotencyKey, KeyError> {
        Ok(self.find(scope, key).await?.0)
    }

    /// The current state of a key, and what its last run was asked for.
    async fn find(&self, scope: &str, key: &str) -> Result<(IdempotencyKey, Begin), KeyError> {
        let (name, now) = (checks::name(scope, key)?, self.0.machines.now());
        let found = Arc::clone(&name);
        let found = self.0.machines.visit(move |partition| partition.look(&found)).await??;
        let shown = found.and_then(|(saved, live)| {
            let begun = saved.runs.last()?.begin.clone();
            Some((view::shown(&name, saved, &live, now)?, begun))
        });
        shown.ok_or(KeyError::NotFound)
    }

    /// A page of keys, the last changed first.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list(&self, filter: KeyFilter) -> Result<KeyPage, KeyError> {
        let KeyFilter { prefix, scope, state, after, limit } = filter;
        let query = ListQuery {
            states: state.map(KeyState::name).into_iter().map(Into::into).collect(),
            prefix: Some(prefix).filter(|prefix| !prefix.is_empty()),
            before: after,
            limit: checks::limit(limit)?,
            ..ListQuery::default()
        };
        let readers = self.0.readers.clone();
        let read = move || readers.ask(|reader| reader.list(&query));
        let page = tokio::task::spawn_blocking(read).await.map_err(|_| KeyError::Stopped)??;
        let mut keys: Vec<_> = page.lines.into_iter().map(view::line).collect();
        keys.retain(|key| key.scope.starts_with(&scope));
        Ok(KeyPage { keys, next: page.next })
    }

    /// Takes a key away from its run. `by` is the operator.
    ///
    /// # Errors
    /// The key stays as it is.
    pub async fn release(
        &self,
        scope: &str,
        key: &str,
        ReleaseKey { reason, attempt }: ReleaseKey,
        by: &str,
    ) -> Result<IdempotencyKey, KeyError> {
        let (name, why) = (checks::name(scope, key)?, format!("{by}: {reason}").into());
        let input = |request, now| Input::Release { request, now, attempt, why };
        match self.0.machines.ask(&name, input).await? {
            Answer::Released => {
                tracing::warn!(scope, key, reason, by, "an operator released an idempotency key");
                self.show(scope, key).await
            }
            other => Err(KeyError::of(other)),
        }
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

    /// Carries out the effects of a turn. Runs on the partition's thread. `armed` holds the timer
    /// of each key.
    fn dispatch(&self, armed: &mut HashMap<Arc<str>, Armed>, effects: Effects<Key>) {
        let Shared { machines, runs, replays, reused, leases_over, .. } = &*self.0;
        for (name, effect) in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    stop_point::reach("before_key_reply");
                    match &answer {
                        Answer::Runs { .. } => drop(runs.inc()),
                        Answer::Done { .. } => drop(replays.inc()),
                        Answer::Reused { .. } => drop(reused.inc()),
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
                    let (scope, key) = checks::parts(&name);
                    let (attempt, worker) = (run.attempt, run.begin.worker.as_deref());
                    tracing::warn!(scope, key, attempt, worker, "the lease of a run is over");
                }
            }
        }
    }
}
