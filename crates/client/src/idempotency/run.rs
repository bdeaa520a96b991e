//! A run of a request: its lease and its steps.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use sha2::{Digest as _, Sha256};
use tokio::{task::AbortHandle, time::sleep};
use uuid::Builder;

use super::{StoreError, system::KeySystem};
use crate::{
    connection::backoff::Backoff,
    wire::{KeyEnd, KeyRun, RecoveryPoint, StoredResponse},
};

const RETRY_LEAST: Duration = Duration::from_millis(50);
const RETRY_MOST: Duration = Duration::from_secs(5);

/// A request that is running under its idempotency key. Handlers get it as an extension.
///
/// ```
/// use axum::{Extension, http::StatusCode};
/// use handfast_client::idempotency::{Run, StepError};
///
/// # async fn charge(key: String) -> Result<String, StepError> { Ok(key) }
/// # async fn mail(key: String, charge: &str) -> Result<(), StepError> { Ok(()) }
/// async fn pay(Extension(run): Extension<Run>) -> Result<String, StatusCode> {
///     let work = async {
///         let charge = run.step("charge", async |key| charge(key).await).await?;
///         run.step("mail", async |key| mail(key, &charge).await).await?;
///         Ok::<_, StepError>(charge)
///     };
///     work.await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
/// }
/// ```
///
/// Its lease is renewed in the background as long as a clone of this exists.
#[derive(Clone)]
pub struct Run(Arc<Inner>);

crate::debug::by_name!(Run);

struct Inner {
    grant: Arc<Grant>,
    /// It ends when another run has taken the place of this one.
    renewal: AbortHandle,
    steps: Steps,
}

/// The steps of a run that are being done, or are done.
type Steps = Mutex<BTreeSet<String>>;

/// A step that was begun. Dropped, it can be tried again in the same run: it failed, or its caller
/// has given it up.
struct Begun<'r> {
    steps: &'r Steps,
    name: &'r str,
}

impl<'r> Begun<'r> {
    /// `None` if there is such a step already.
    fn new(steps: &'r Steps, name: &'r str) -> Option<Self> {
        let is_new = steps.lock().insert(name.into());
        is_new.then_some(Self { steps, name })
    }

    /// The step is done.
    fn keep(self) {
        std::mem::forget(self);
    }
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        self.steps.lock().remove(self.name);
    }
}

/// What a system has granted.
struct Grant {
    system: Arc<dyn KeySystem>,
    key: String,
    run: KeyRun,
}

/// Why the result of a step is not known. Let the request fail with it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// Another run has taken the place of this one, or the store was away for longer than the
    /// run's lease. The step may have been done, and its result is not recorded.
    #[error("the result of step `{step}` is not recorded: {why}")]
    NotRecorded {
        /// The step.
        step: String,
        /// What the store says.
        why: StoreError,
    },
    /// The run has two steps of this name, so it would not be known whose result is recorded.
    #[error("there is already a step `{0}`")]
    Repeated(String),
    /// The result is no JSON, or the recorded one has another type than the step has now.
    #[error("the result of step `{step}` cannot be read or written: {why}")]
    Odd {
        /// The step.
        step: String,
        /// What is wrong.
        why: serde_json::Error,
    },
}

impl Run {
    pub(super) fn new(system: Arc<dyn KeySystem>, key: &str, run: KeyRun) -> Self {
        let grant = Arc::new(Grant { system, key: key.into(), run });
        let renewal = tokio::spawn(Arc::clone(&grant).renew()).abort_handle();
        Self(Arc::new(Inner { grant, renewal, steps: Steps::default() }))
    }

    /// The number of this run, from 1. It is higher if an earlier one ended without an answer.
    pub fn attempt(&self) -> u32 {
        self.0.grant.run.attempt
    }

    /// Does a step of the request, unless an earlier run has done it. Then its result is returned.
    ///
    /// The work gets a key for calls to other services. It is the same in every run of this
    /// request, so a service that takes idempotency keys does the step once, even if its result was
    /// lost here. If the work fails, nothing is recorded.
    ///
    /// # Errors
    /// Those of the work, and [`StepError`].
    pub async fn step<T, E, W>(&self, name: &str, work: W) -> Result<T, E>
    where
        T: Serialize + DeserializeOwned,
        E: From<StepError>,
        W: AsyncFnOnce(String) -> Result<T, E>,
    {
        let Grant { run, .. } = &*self.0.grant;
        let odd = |why| StepError::Odd { step: name.into(), why };
        let Some(begun) = Begun::new(&self.0.steps, name) else {
            return Err(StepError::Repeated(name.into()).into());
        };
        if let Some(point) = run.points.iter().find(|point| point.name == name) {
            let result = serde_json::from_value(point.data.clone()).map_err(odd)?;
            begun.keep();
            return Ok(result);
        }
        if self.0.renewal.is_finished() {
            let why = StoreError::Superseded;
            return Err(StepError::NotRecorded { step: name.into(), why }.into());
        }
        let result = work(self.key(name)).await?;
        let data = serde_json::to_value(&result).map_err(odd)?;
        let point = RecoveryPoint { name: name.into(), data };
        match self.0.grant.record(point).await {
            Ok(()) => {
                begun.keep();
                Ok(result)
            }
            Err(why) => Err(StepError::NotRecorded { step: name.into(), why }.into()),
        }
    }

    /// A key for a call to another service, the same in every run of this request. It is a UUID,
    /// which any service takes. [`step`](Self::step) makes such a key from its name.
    pub fn key(&self, name: &str) -> String {
        let Grant { key, run, .. } = &*self.0.grant;
        let mut digest = Sha256::new();
        for text in [&*run.scope, key, name] {
            digest.update((text.len() as u64).to_le_bytes());
            digest.update(text);
        }
        let digest: [u8; 32] = digest.finalize().into();
        let (id, _) = digest.split_first_chunk().expect("16 is less than 32");
        Builder::from_custom_bytes(*id).into_uuid().to_string()
    }

    pub(super) async fn end(
        &self,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Result<(), StoreError> {
        let Grant { system, key, run } = &*self.0.grant;
        system.complete(key, run, end, response).await
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

impl Grant {
    fn lease(&self) -> Duration {
        Duration::from_millis(self.run.lease_ms)
    }

    /// Renews the lease until another run has taken its place.
    async fn renew(self: Arc<Self>) {
        let mut pause = self.lease() / 3;
        loop {
            sleep(pause).await;
            pause = match self.system.renew(&self.key, &self.run).await {
                Ok(()) => self.lease() / 3,
                Err(StoreError::Unavailable(_)) => (self.lease() / 12).max(RETRY_LEAST),
                Err(StoreError::Superseded | StoreError::Refused(_)) => return,
            };
        }
    }

    /// Records a step. If the store is away, tries again for as long as the lease lasts at most.
    async fn record(&self, point: RecoveryPoint) -> Result<(), StoreError> {
        let mut backoff = Backoff::new(RETRY_LEAST, RETRY_MOST).within(self.lease());
        loop {
            let recorded = self.system.checkpoint(&self.key, &self.run, point.clone()).await;
            let is_away = matches!(recorded, Err(StoreError::Unavailable(_)));
            if !is_away || !backoff.wait().await {
                return recorded;
            }
        }
    }
}
