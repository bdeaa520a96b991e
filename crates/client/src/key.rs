//! Idempotency keys at a node.
//!
//! Each call can be sent again without harm, so it is repeated for as long as the client's
//! [timeout](crate::Builder::timeout).

use std::time::Duration;

use hyper::Method;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use crate::{
    Error, Handfast,
    connection::link::{escape, json, query},
    wire::{
        BeginKey, BegunKey, CheckpointKey, CompleteKey, EndedKey, IdempotencyKey, KeyFilter,
        KeyLease, KeyPage, KeyState, ReleaseKey, RenewKey, whole_ms,
    },
};

/// How long one request waits at most. Some proxies cut requests after a minute or sooner.
const WAIT_MAX: Duration = Duration::from_secs(25);

impl Handfast {
    /// Begins the run of a request under its key, or returns the answer to it.
    ///
    /// If the same request runs already, this waits for as long as `wait_ms` says. If the node's
    /// answer is lost, the call is sent again, and gets the same run. If this future is dropped
    /// before it is done, a run that has begun ends with its lease.
    ///
    /// # Errors
    /// No run has begun, unless there was [no answer](Error::NoAnswer). The
    /// [problem](Error::problem) has the code `key_running`, `key_unknown` or `key_reused`, which
    /// lists the parts that differ in `differs`; or the request cannot be taken as it is.
    pub async fn begin_key(
        &self,
        scope: &str,
        key: &str,
        begin: &BeginKey,
    ) -> Result<BegunKey, Error> {
        self.begin_named(scope, key, &mut begin.clone()).await
    }

    /// As [`begin_key`](Self::begin_key). Afterwards `begin` has the name that was sent.
    pub(crate) async fn begin_named(
        &self,
        scope: &str,
        key: &str,
        begin: &mut BeginKey,
    ) -> Result<BegunKey, Error> {
        let end = Instant::now() + Duration::from_millis(begin.wait_ms.unwrap_or_default());
        begin.request.get_or_insert_with(|| uuid::Uuid::now_v7().to_string());
        loop {
            let wait = end.saturating_duration_since(Instant::now()).min(WAIT_MAX);
            begin.wait_ms = Some(whole_ms(wait)).filter(|wait| *wait > 0);
            match self.tell_key(scope, key, "begin", &*begin, wait).await {
                Err(error) if is_running(&error) && wait == WAIT_MAX => {}
                begun => return begun,
            }
        }
    }

    /// Extends the lease of a run.
    ///
    /// # Errors
    /// As [`complete_key`](Self::complete_key).
    pub async fn renew_key(
        &self,
        scope: &str,
        key: &str,
        renew: &RenewKey,
    ) -> Result<KeyLease, Error> {
        self.tell_key(scope, key, "renew", renew, Duration::ZERO).await
    }

    /// Stores the result of a step, and extends the lease. The result is durable when this returns.
    ///
    /// # Errors
    /// As [`complete_key`](Self::complete_key).
    pub async fn checkpoint_key(
        &self,
        scope: &str,
        key: &str,
        checkpoint: &CheckpointKey,
    ) -> Result<KeyLease, Error> {
        self.tell_key(scope, key, "checkpoint", checkpoint, Duration::ZERO).await
    }

    /// Ends a run. The end is durable when this returns.
    ///
    /// # Errors
    /// The end was not recorded, unless there was [no answer](Error::NoAnswer). The
    /// [problem](Error::problem) has the code `key_superseded` if another run has taken the place
    /// of this one, or an operator has released the key; and `key_ended` if another end was
    /// recorded for this run.
    pub async fn complete_key(
        &self,
        scope: &str,
        key: &str,
        complete: &CompleteKey,
    ) -> Result<EndedKey, Error> {
        self.tell_key(scope, key, "complete", complete, Duration::ZERO).await
    }

    /// One page of the keys, the last changed first.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list_keys(&self, filter: &KeyFilter) -> Result<KeyPage, Error> {
        let KeyFilter { prefix, scope, state, after, limit } = filter;
        let [after, limit] =
            [*after, limit.map(|limit| limit as u64)].map(|n| n.map(|n| n.to_string()));
        let query = query([
            ("prefix", Some(prefix.as_str()).filter(|prefix| !prefix.is_empty())),
            ("scope", Some(scope.as_str()).filter(|scope| !scope.is_empty())),
            ("state", state.map(KeyState::name)),
            ("after", after.as_deref()),
            ("limit", limit.as_deref()),
        ]);
        self.link.read(format!("/v1/keys{query}")).await
    }

    /// The current state of a key: its runs, its recovery points, and the answer.
    ///
    /// # Errors
    /// [`Error::NotFound`]: no request with this key was begun, or it is forgotten.
    pub async fn get_key(&self, scope: &str, key: &str) -> Result<IdempotencyKey, Error> {
        self.link.read(path(scope, key)).await
    }

    /// Takes a key away from its run, so that its request runs again from the last recovery point.
    /// A key whose request is done, or has failed for good, stays as it is.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again with the same `attempt`.
    pub async fn release_key(
        &self,
        scope: &str,
        key: &str,
        release: &ReleaseKey,
    ) -> Result<IdempotencyKey, Error> {
        let (path, body) = (format!("{}:release", path(scope, key)), Some(json(release)));
        self.link.parsed(match release.attempt {
            Some(_) => self.link.call(Method::POST, path, body, self.link.timeout).await,
            // Without the number of the run, another attempt could hit the next one.
            None => self.link.call_once(Method::POST, path, body, Duration::ZERO).await,
        })
    }

    /// Sends a command that the node may take up to `own` to answer.
    async fn tell_key<T: DeserializeOwned>(
        &self,
        scope: &str,
        key: &str,
        verb: &str,
        command: &impl Serialize,
        own: Duration,
    ) -> Result<T, Error> {
        let path = format!("{}:{verb}", path(scope, key));
        // The other commands are about work that has begun, whose result must not be lost.
        let link = if verb == "begin" { self.link.clone() } else { self.link.with_retries() };
        link.parsed(link.call_within(Method::POST, path, Some(json(command)), own).await)
    }
}

fn path(scope: &str, key: &str) -> String {
    format!("/v1/keys/{}/{}", escape(scope), escape(key))
}

fn is_running(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.code == "key_running")
}
