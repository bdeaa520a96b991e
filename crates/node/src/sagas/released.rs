//! The released methods that take and return the first forms of the wire's types. Each converts its
//! values, and calls its successor. **Add nothing to this module.**

use std::sync::Arc;

use handfast_node_base::{platform::context::Permit, problem::Problem};
use handfast_node_coordinator::checks::Trace;
use handfast_wire as wire;
use serde_json::Value as Json;

use super::{Definitions, NotKept, Sagas, Start, StoredVersion};

impl Definitions {
    /// Checks and stores a version of the saga `name`. If the same definition is stored already,
    /// that only ends a withdrawal.
    ///
    /// # Errors
    /// It is not stored. After `not_written` or `bug_here`, it may be.
    pub async fn apply(
        &self,
        name: &str,
        definition: wire::SagaDefinition,
    ) -> Result<wire::Saga, Problem> {
        self.store(name, definition.into()).await.map(Into::into)
    }

    /// A version of a saga; the last one if `version` is `None`.
    ///
    /// # Errors
    /// There is none, or the node must not act.
    pub async fn show(&self, name: &str, version: Option<u32>) -> Result<wire::Saga, Problem> {
        self.stored(name, version).await.map(Into::into)
    }

    /// The stored version of the saga `name`, if it is this definition. Nothing changes.
    ///
    /// # Errors
    /// That version is not stored, or has other content.
    pub async fn compare(
        &self,
        name: &str,
        definition: &wire::SagaDefinition,
    ) -> Result<wire::Saga, Problem> {
        let definition = definition.clone().into();
        self.compare_as_shown(name, &definition, std::convert::identity).await.map(Into::into)
    }

    /// How many runs are at each branch of a saga, and where the last ones failed.
    ///
    /// # Errors
    /// There is no such saga, or the node cannot look now.
    pub async fn runs(&self, name: &str) -> Result<wire::SagaRuns, Problem> {
        self.count_runs(name).await.map(Into::into)
    }

    /// Runs a saga, as a transaction is run.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn run(
        &self,
        name: &str,
        wanted: wire::RunSaga,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        let mut start = Start::new(name, wanted.into());
        start.trace = trace.clone();
        start.scope = self.scope.clone();
        self.start(start, permit).await.map(Into::into)
    }
}

impl Sagas {
    /// Stores a version durably, and returns the stored one. Blocks. If the same content is already
    /// stored, that only ends a withdrawal.
    ///
    /// # Errors
    /// The version is not stored. After [`NotKept::Io`], it may be.
    pub fn keep(&self, saga: wire::Saga) -> Result<Arc<StoredSaga>, NotKept> {
        self.store(saga.into(), None).map(StoredSaga::of)
    }

    /// A version of a saga; the last one that is not withdrawn if `version` is `None`.
    pub fn get(&self, name: &str, version: Option<u32>) -> Option<Arc<StoredSaga>> {
        self.version(name, version).map(StoredSaga::of)
    }
}

/// A stored version.
pub struct StoredSaga {
    /// The saga, as it was applied.
    pub saga: wire::Saga,
    version: Arc<StoredVersion>,
}

impl StoredSaga {
    fn of(version: Arc<StoredVersion>) -> Arc<Self> {
        Arc::new(Self { saga: version.saga.clone().into(), version })
    }

    /// Whether [`StoredSaga::begin`] takes no longer than reading the input.
    pub fn begins_quickly(&self, input: Option<&Json>) -> bool {
        self.version.begins_quickly(input)
    }

    /// The transaction that runs the definition.
    ///
    /// # Errors
    /// Why the input does not fit.
    pub fn begin(
        &self,
        gid: Option<String>,
        input: Option<Json>,
    ) -> Result<wire::BeginTransaction, Vec<wire::SagaFinding>> {
        self.version.begin(gid, input).map(Into::into)
    }
}
