//! The suspensions and the limits of steps, and which calls they concern. The stored sagas are in a
//! crate above the coordinator, so they hand these rules to it whenever they change.

use std::{collections::BTreeMap, hash::BuildHasher as _, time::Duration};

use foldhash::fast::FixedState;
use handfast_core::{plan::Verb, transaction::Known};
use handfast_wire::Suspension;
use serde::{Deserialize, Serialize};

/// What a branch waits for while its step's limit is reached.
pub(crate) const TURN_UNDER_LIMIT: &str = "its turn under the `limit` of its step";

/// Everything that makes calls and runs wait at this moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallRules {
    /// The suspended sagas, steps and resources.
    pub suspensions: Vec<Suspension>,
    /// The limit of each step that has one.
    pub limits: BTreeMap<SagaStep, CallLimit>,
    /// The `concurrency` of each saga that has a `queue` in any version.
    pub concurrencies: BTreeMap<String, Option<u32>>,
}

/// Stands for the key of a run in its saga's `queue`, by which calls take turns. Two keys with one
/// hash only share their turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    pub(crate) fn of(known: &Known) -> Self {
        Self(known.queue_key().map_or(0, |key| FixedState::default().hash_one(key) as u32))
    }
}

/// A step in all versions of its saga.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SagaStep {
    /// The saga's name, without a version.
    pub saga: String,
    /// The name of the branch.
    pub step: String,
}

/// A step's checked limit, for the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallLimit {
    /// The most calls at once.
    pub concurrency: Option<u32>,
    /// The least time between two calls.
    pub interval: Option<Duration>,
}

/// The facts about a call by which the rules select it.
#[derive(Clone, Copy)]
pub(crate) struct CallSubject<'a> {
    /// The run's saga, as `name@version`.
    pub(crate) saga: Option<&'a str>,
    pub(crate) step: &'a str,
    pub(crate) resource: &'a str,
    pub(crate) verb: Verb,
}

impl CallSubject<'_> {
    /// The saga's name, if this call is the action of one of its branches.
    fn saga_of_action(&self) -> Option<&str> {
        let saga = self.saga.filter(|_| matches!(self.verb, Verb::Do | Verb::Deliver));
        saga?.split('@').next()
    }

    /// The step whose limit would concern this call.
    pub(crate) fn limited_step(&self) -> Option<SagaStep> {
        Some(SagaStep { saga: self.saga_of_action()?.into(), step: self.step.into() })
    }

    /// An undo waits only for its resource. The try of a reservation never waits, because the time
    /// for the votes runs on. Nor do a confirm, a cancel and the question about a caller's commit,
    /// which release what others may be waiting for.
    pub(crate) fn is_suspended_by(&self, suspension: &Suspension) -> bool {
        let Suspension { saga, step, resource, .. } = suspension;
        if resource.as_deref() == Some(self.resource) {
            return matches!(self.verb, Verb::Do | Verb::Deliver | Verb::Undo);
        }
        saga.is_some()
            && saga.as_deref() == self.saga_of_action()
            && step.as_ref().is_none_or(|step| step == self.step)
    }
}
