//! Sagas: defined once, run many times.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;

use super::start;
use crate::{
    Error, Handfast, Outcome,
    connection::link::{escape, json},
    wire::{RunSaga, Saga, SagaDefinition, SagaLine, SagaRuns, Wait},
};

/// The sagas that a node keeps.
#[derive(Clone)]
pub struct Sagas {
    handfast: Handfast,
}

crate::debug::by_name!(Sagas);

impl Handfast {
    /// The sagas that the node keeps.
    pub fn sagas(&self) -> Sagas {
        Sagas { handfast: self.clone() }
    }
}

impl Sagas {
    /// The same sagas, whose runs get these labels. Their texts are literal, and replace the
    /// definition's labels of the same names.
    pub fn with_labels<N: Into<String>, T: Into<String>>(
        &self,
        labels: impl IntoIterator<Item = (N, T)>,
    ) -> Self {
        Self { handfast: self.handfast.with_labels(labels) }
    }

    /// Stores a definition in the node. If the same definition is applied again, nothing changes.
    ///
    /// # Errors
    /// [`Error::BadRequest`]: the definition cannot run, or this version exists with other content.
    /// If the node did not answer, the definition may or may not be stored; it is safe to apply it
    /// again.
    pub async fn apply(&self, definition: &SagaDefinition) -> Result<Saga, Error> {
        let link = &self.handfast.link;
        let path = format!("/v1/sagas/{}", escape(&definition.name));
        link.parsed(link.call(Method::PUT, path, Some(json(definition)), link.timeout).await)
    }

    /// All sagas, sorted by name.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn list(&self) -> Result<Vec<SagaLine>, Error> {
        self.handfast.link.read("/v1/sagas".into()).await
    }

    /// One version of a saga; the last one if `version` is `None`.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such saga or version.
    pub async fn get(&self, name: &str, version: Option<u32>) -> Result<Saga, Error> {
        let version = version.map(|version| format!("?version={version}")).unwrap_or_default();
        self.handfast.link.read(format!("/v1/sagas/{}{version}", escape(name))).await
    }

    /// Deletes all versions of a saga, and returns them. Its runs go on and stay readable. If the
    /// name is applied again, it needs a higher version.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such saga. [`Error::BadRequest`]: a subscription or a flow
    /// names it. If the node did not answer, the saga may or may not be deleted.
    pub async fn delete(&self, name: &str) -> Result<SagaLine, Error> {
        let (link, path) = (&self.handfast.link, format!("/v1/sagas/{}", escape(name)));
        // A second attempt could delete a version that somebody has applied in between.
        link.parsed(link.call_once(Method::DELETE, path, None, link.timeout).await)
    }

    /// The versions that [`Sagas::delete`] would delete. Nothing changes.
    ///
    /// # Errors
    /// As for [`Sagas::delete`].
    pub async fn dry_delete(&self, name: &str) -> Result<SagaLine, Error> {
        let (link, path) =
            (&self.handfast.link, format!("/v1/sagas/{}?dry_run=true", escape(name)));
        link.parsed(link.call(Method::DELETE, path, None, link.timeout).await)
    }

    /// Withdraws one version, so that a start without a version no longer chooses it. Its open
    /// runs go on. Applying the same definition again brings it back.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such saga or version. [`Error::BadRequest`]: it is the only
    /// version that is left. If the node did not answer, it may or may not be withdrawn.
    pub async fn withdraw(&self, name: &str, version: u32) -> Result<SagaLine, Error> {
        self.delete(&format!("{name}@{version}")).await
    }

    /// Checks what [`Sagas::withdraw`] would do. Nothing changes.
    ///
    /// # Errors
    /// As for [`Sagas::withdraw`].
    pub async fn dry_withdraw(&self, name: &str, version: u32) -> Result<SagaLine, Error> {
        self.dry_delete(&format!("{name}@{version}")).await
    }

    /// How many runs are at each branch now, where the last ones failed, and which steps fail most
    /// often. The counts may be a second old.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such saga.
    pub async fn runs(&self, name: &str) -> Result<SagaRuns, Error> {
        self.handfast.link.read(format!("/v1/sagas/{}/runs", escape(name))).await
    }

    /// Runs a saga. Without a gid, it gets a new one. The same gid with the same input is the same
    /// transaction, as [`Transaction::run`](crate::Transaction::run) guarantees. Its labels replace
    /// the client's labels of the same names.
    ///
    /// `patience` is the time that the saga may take; the client's own timeout is added. If there
    /// is no answer by then, the outcome is unknown.
    ///
    /// # Errors
    /// The transaction did not start, so nothing of it can happen.
    pub async fn run(
        &self,
        name: &str,
        run: &RunSaga,
        patience: Duration,
    ) -> Result<Outcome, Error> {
        start::check_not_in_block(name)?;
        let path = format!("/v1/sagas/{}:run", escape(name));
        let run = with_client_labels(&self.handfast, run)?;
        let as_child = self.handfast.parent().map(|parent| self.handfast.with_parent(&parent));
        let link = &as_child.as_ref().unwrap_or(&self.handfast).link;
        let send = |gid| {
            let body = Some(body_with_gid(&run, gid));
            link.call_within(Method::POST, path.clone(), body, patience)
        };
        let (gid, call) = self.handfast.send_named(run.gid.as_deref(), false, send).await;
        self.handfast.outcome_of(&gid, call)
    }

    /// Starts a saga without waiting for it, as [`Transaction::start`](crate::Transaction::start).
    /// Inside a block it fails, except [`outside_transaction`](crate::outside_transaction).
    ///
    /// # Errors
    /// The transaction did not start, so nothing of it can happen.
    pub async fn start(&self, name: &str, run: &RunSaga) -> Result<Outcome, Error> {
        self.run(name, &RunSaga { wait: Some(Wait::None), ..run.clone() }, Duration::ZERO).await
    }
}

/// The request with those labels of the client that it does not replace.
pub(crate) fn with_client_labels(hf: &Handfast, run: &RunSaga) -> Result<RunSaga, Error> {
    let mut request = run.clone();
    request.labels = hf.start_labels(&run.labels)?;
    Ok(request)
}

/// The body of the request that starts a run under this gid.
fn body_with_gid(run: &RunSaga, gid: String) -> Bytes {
    let mut request = run.clone();
    request.gid = Some(gid);
    json(&request)
}
