//! Stores the suspensions, and the limits of steps, in one document beside the versions.
//!
//! Both change while a version does not. A node of 0.5.0 refuses to read its sagas beside this
//! document, rather than ignore a suspension. So the document exists only while it has a rule.

use std::{collections::BTreeMap, io};

use handfast_node_coordinator::{CallLimit, CallRules, Coordinator, SagaStep};
use handfast_saga::limits::{self, StepLimits};
use handfast_wire::{Saga, Suspension};
use serde::{Deserialize, Serialize};

use super::{NotKept, Sagas, StoredVersion, damaged, io_error};

/// The name of a version's document has digits before `.json`.
pub(super) const DOCUMENT: &str = "calls.rules.json";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RulesDocument {
    /// The oldest first.
    suspensions: Vec<Suspension>,
    /// By the name and the version of their saga.
    limits: BTreeMap<String, BTreeMap<u32, StepLimits>>,
}

impl Sagas {
    /// Blocks.
    pub(super) fn read_rules(&self) -> io::Result<RulesDocument> {
        let Some(text) = self.documents.get(DOCUMENT).map_err(io_error)? else {
            return Ok(RulesDocument::default());
        };
        serde_json::from_slice(&text).map_err(|error| damaged(DOCUMENT, &error.to_string()))
    }

    pub(crate) fn suspensions(&self) -> Vec<Suspension> {
        self.rules.lock().suspensions.clone()
    }

    /// Changes the suspensions durably. Blocks.
    pub(crate) fn change_suspensions<T>(
        &self,
        change: impl FnOnce(&mut Vec<Suspension>) -> T,
    ) -> Result<T, NotKept> {
        let _adding = self.adding.lock();
        self.change_rules(|rules| change(&mut rules.suspensions))
    }

    /// Replaces the limits of one version durably. The caller holds `adding`. Blocks.
    pub(super) fn set_limits(
        &self,
        name: &str,
        version: u32,
        new: StepLimits,
    ) -> Result<(), NotKept> {
        self.change_rules(|rules| {
            rules.limits.entry(name.into()).or_default().insert(version, new);
            for (saga, versions) in &mut rules.limits {
                let deleted = self.highest_deleted(saga).filter(|_| saga != name);
                versions.retain(|version, limits| !limits.is_empty() && Some(*version) > deleted);
            }
            rules.limits.retain(|_, versions| !versions.is_empty());
        })
    }

    fn change_rules<T>(&self, change: impl FnOnce(&mut RulesDocument) -> T) -> Result<T, NotKept> {
        let before = self.rules.lock().clone();
        let mut rules = before.clone();
        let changed = change(&mut rules);
        if rules != before {
            let text = serde_json::to_vec_pretty(&rules).expect("text and number keys only");
            let written = match rules == RulesDocument::default() {
                true => self.documents.remove(DOCUMENT),
                false => self.documents.put(DOCUMENT, &text),
            };
            written.map_err(io_error)?;
            *self.rules.lock() = rules;
        }
        Ok(changed)
    }

    /// A version as its author has last applied it.
    pub(in crate::sagas) fn with_limits(&self, version: &StoredVersion) -> Saga {
        let mut saga = version.saga.clone();
        limits::add(&mut saga.definition, self.limits_of(version));
        saga
    }

    fn limits_of(&self, version: &StoredVersion) -> StepLimits {
        let definition = &version.saga.definition;
        let rules = self.rules.lock();
        let of_saga = rules.limits.get(&definition.name);
        of_saga.and_then(|versions| versions.get(&definition.version)).cloned().unwrap_or_default()
    }

    /// Hands the present rules to a coordinator. Blocks while a change is written.
    pub(crate) fn apply_rules(&self, coordinator: &Coordinator) {
        // So that older rules cannot replace newer ones.
        let _adding = self.adding.lock();
        coordinator.set_call_rules(self.call_rules());
    }

    /// The highest version decides. A withdrawn one does so only if there is no other.
    fn concurrencies(&self) -> BTreeMap<String, Option<u32>> {
        let mut by_saga = BTreeMap::new();
        for (name, versions) in self.lock().iter() {
            let highest = versions.values().max_by_key(|version| !version.is_withdrawn());
            let queue = highest.and_then(|version| version.saga.definition.queue.as_ref());
            if versions.values().any(|version| version.saga.definition.queue.is_some()) {
                by_saga.insert(name.clone(), queue.and_then(|queue| queue.concurrency));
            }
        }
        by_saga
    }

    /// The highest version that has a step decides its limit. A withdrawn version does so only for
    /// the steps that no other has.
    pub(crate) fn call_rules(&self) -> CallRules {
        let mut rules = CallRules {
            suspensions: self.suspensions(),
            limits: BTreeMap::new(),
            concurrencies: self.concurrencies(),
        };
        let limited_sagas = Vec::from_iter(self.rules.lock().limits.keys().cloned());
        for saga in limited_sagas {
            let mut versions = self.versions(&saga);
            versions.sort_by_key(|version| !version.is_withdrawn());
            for version in versions {
                let limits = self.limits_of(&version);
                for branch in &version.saga.definition.branches {
                    let step = SagaStep { saga: saga.clone(), step: branch.name.clone() };
                    let Some(limit) = limits.get(&branch.name) else {
                        rules.limits.remove(&step);
                        continue;
                    };
                    let interval = limit.rate.as_ref().and_then(|it| limits::interval(it).ok());
                    rules
                        .limits
                        .insert(step, CallLimit { concurrency: limit.concurrency, interval });
                }
            }
        }
        rules
    }
}
