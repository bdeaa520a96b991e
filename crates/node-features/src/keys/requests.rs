//! The API of idempotency keys, which the server's routes and the proxy call.
//!
//! A service begins a run of a request, renews its lease or stores a checkpoint while it works, and
//! completes the run with its response. Operators show, list and release keys. Each method checks
//! that this node may act and validates the request, before it asks the key's state machine.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use handfast_core::{
    id::RequestId,
    key::{Answer, Begin, Input, Waiting},
    time::Now,
};
use handfast_log::ListQuery;
use handfast_node_base::{
    platform::{context::Permit, operator_commands::needed_reason},
    problem::Problem,
};
use handfast_wire::{
    BeginKey, BegunKey, CheckpointKey, CompleteKey, EndedKey, IdempotencyKey, KeyFilter, KeyLease,
    KeyPage, KeyReplay, KeyRun, KeyState, ReleaseKey, RenewKey,
};

use super::{
    checks,
    error::{self, KeyError},
    service::Keys,
    view,
};

/// Most keys whose requests run at once: they are kept in memory.
const RUNNING_MAX: usize = 100_000;

impl Keys {
    /// As [`Keys::begin`], for a request that counts towards a server's limit of concurrent
    /// requests.
    ///
    /// # Errors
    /// No run has begun, or it ends with its lease.
    pub async fn begin_with(
        &self,
        scope: &str,
        key: &str,
        begin: BeginKey,
        permit: &dyn Permit,
    ) -> Result<BegunKey, Problem> {
        let waits = begin.wait_ms.is_some_and(|wait_ms| wait_ms > 0);
        if waits {
            // A long poll must not keep other requests from being served.
            permit.wait()?;
        }
        let begun = self.begin(scope, key, begin).await?;
        if waits {
            // Another node of the cluster may have begun to work in the meantime.
            self.0.context.ownership.check_not_fenced().await?;
        }
        Ok(begun)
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
        mut begin: BeginKey,
    ) -> Result<BegunKey, KeyError> {
        self.check_ownership().await?;
        let scope = match &begin.caller {
            Some(caller) => Cow::Owned(self.0.secret.scope(scope, caller)),
            None => Cow::Borrowed(scope),
        };
        match begin.former_caller.take() {
            Some(former) => self.begin_with_former(&scope, key, begin, &former).await,
            None => self.begin_in(&scope, key, begin).await,
        }
    }

    /// As [`Keys::begin`], in a scope that already includes the caller's hash.
    pub(super) async fn begin_in(
        &self,
        scope: &str,
        key: &str,
        begin: BeginKey,
    ) -> Result<BegunKey, KeyError> {
        if begin.look {
            return self.look(scope, key, begin.fingerprint).await.map(BegunKey::Done);
        }
        let name = checks::name(scope, key)?;
        if self.hold().is_on() {
            // Only a stored answer is known to be still true.
            return match self.look(scope, key, begin.fingerprint).await {
                Err(KeyError::NotFound | KeyError::Running { .. } | KeyError::Unknown { .. }) => {
                    Err(KeyError::OnHold)
                }
                looked => looked.map(BegunKey::Done),
            };
        }
        let checks::CheckedBegin { begin, runs_unknown, wait_ms } =
            checks::begin(begin, self.0.retention_ms)?;
        self.0.machines.check_room(RUNNING_MAX).await?;
        let input = |request, now: Now| {
            let until = now.ms.saturating_add(wait_ms);
            Input::Begin { now, waiting: Waiting { request, begin, runs_unknown, until } }
        };
        let gone = |request, now| Input::Gone { request, now };
        match self.0.machines.ask_or_leave(&name, input, gone).await? {
            Answer::Runs { token, attempt, lease_ms, points } => {
                let scope = scope.to_owned();
                let owner = self.0.secret.owner(&name, token);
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
        self.check_ownership().await?;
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
        self.check_ownership().await?;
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
        self.check_ownership().await?;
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

    /// Verifies the run's `owner` string, and sends its input to the key's machine.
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
        self.check_ownership().await?;
        Ok(self.find(scope, key).await?.0)
    }

    /// The current state of a key, and what its last run was asked for.
    pub(super) async fn find(
        &self,
        scope: &str,
        key: &str,
    ) -> Result<(IdempotencyKey, Begin), KeyError> {
        let name = checks::name(scope, key)?;
        let now = self.0.machines.now();
        let found = Arc::clone(&name);
        let found = self.0.machines.visit(move |partition| {
            partition.blocks().holds(&found).then(|| partition.look(&found))
        });
        let found = found.await?.ok_or(KeyError::Stopped)??;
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
        self.check_ownership().await?;
        let KeyFilter { prefix, scope, state, after, limit } = filter;
        let query = ListQuery {
            states: state.map(KeyState::name).into_iter().map(Into::into).collect(),
            prefix: Some(prefix).filter(|prefix| !prefix.is_empty()),
            open_only: state == Some(KeyState::Running),
            before: after,
            limit: checks::limit(limit)?,
            ..ListQuery::default()
        };
        let keys = Arc::clone(&self.0);
        let page = self.0.context.tasks.blocking(move || keys.scans.page(&*keys.reader, &query));
        let page = page.await.ok_or(KeyError::Stopped)??;
        let mut keys: Vec<_> = page.lines.into_iter().map(view::line).collect();
        keys.retain(|key| key.scope.starts_with(&scope));
        Ok(KeyPage { keys, next: page.next })
    }

    /// Takes a key away from its run. `by` is the operator.
    ///
    /// # Errors
    /// The key stays as it is, unless the error is [`KeyError::NotWritten`].
    pub async fn release(
        &self,
        scope: &str,
        key: &str,
        ReleaseKey { reason, attempt }: ReleaseKey,
        by: &str,
    ) -> Result<IdempotencyKey, KeyError> {
        self.check_ownership().await?;
        let name = checks::name(scope, key)?;
        let why = format!("{by}: {reason}").into();
        let input = |request, now| Input::Release { request, now, attempt, why };
        match self.0.machines.ask(&name, input).await? {
            Answer::Released => {
                tracing::warn!(scope, key, reason, by, "an operator released an idempotency key");
                match self.find(scope, key).await {
                    // The key is released, so the error must not invite a retry, which could take
                    // the key from the next run.
                    Err(KeyError::Busy | KeyError::Stopped) => Err(KeyError::NotWritten),
                    found => Ok(found?.0),
                }
            }
            other => Err(KeyError::of(other)),
        }
    }

    /// As [`Keys::release`], but refuses a reason that an operator's command cannot have.
    ///
    /// # Errors
    /// The key stays as it is, unless the code is `not_written`.
    pub async fn take_away(
        &self,
        scope: &str,
        key: &str,
        mut release: ReleaseKey,
        by: &str,
    ) -> Result<IdempotencyKey, Problem> {
        self.check_ownership().await?;
        release.reason = needed_reason(release.reason)?;
        Ok(self.release(scope, key, release, by).await?)
    }

    async fn check_ownership(&self) -> Result<(), KeyError> {
        self.0.context.ownership.check().await.map_err(|refused| KeyError::inactive(&refused))
    }
}
