//! Builds the summary of a transaction: the name of its state, and the words by which lists filter
//! it.
//!
//! The log stores the summary beside the records, so that a list need not replay them.

use alloc::string::{String, ToString};

use crate::{
    labels,
    machine::Summary,
    transaction::{Known, KnownBranch, Saved},
};

impl Known {
    /// The names and texts by which users find the transaction.
    pub fn labels(&self) -> &[(String, String)] {
        self.plan.as_ref().map_or(&[], |plan| &plan.terms.labels)
    }
}

impl Saved {
    /// The words that lists filter by: `!` and the run, the resources, and `!saga=` and the saga.
    /// If it waits for an operator, also `!stuck`, and `!stuck@` and each resource that needs one.
    /// If a branch waits, [`Known::WAITING`], and [`Known::ASLEEP`] with the time if it sleeps. No
    /// resource's name starts with `!`. [`Known::JOINED`] marks the resources that only other
    /// services have added. Each of the [`labels`] has a word, and [`Known::FAILED`] and
    /// [`Known::RESTARTED`] stay once they are there. [`Known::KEYED`] marks a run that has or
    /// wants a slot.
    ///
    /// The state of a run that [only waits](Known::only_waits) ends with `-waiting`.
    pub fn summary(&self) -> Summary {
        let Some(known) = &self.known else { return Summary::default() };
        let mut label = Known::mark(known.run);
        let mut add = |mark: &str, name: &str| {
            let is_present = |word: &str| word.strip_prefix(mark) == Some(name);
            if !label.split(' ').any(is_present) {
                label.push(' ');
                label.push_str(mark);
                label.push_str(name);
            }
        };
        for (at, branch) in known.branches.iter().enumerate() {
            let is_same = |before: &KnownBranch| before.resource == branch.resource;
            if !branch.resource.is_empty() && !known.branches[..at].iter().any(is_same) {
                add("", &branch.resource);
            }
        }
        if known.plan.as_ref().is_some_and(|plan| plan.terms.is_joinable()) {
            let all = known.branches.iter().map(|branch| branch.resource.as_str());
            let others = all.filter(|resource| known.own_resources().all(|own| own != *resource));
            others.for_each(|resource| add(Known::JOINED, resource));
        }
        known.saga().into_iter().for_each(|saga| add("!saga=", saga));
        for resource in known.stuck_at() {
            add("!stuck", "");
            add("!stuck@", resource);
        }
        for (name, text) in known.labels() {
            add(&labels::prefix(text), name);
        }
        if !known.recorded_failures().is_empty() {
            add(Known::FAILED, "");
        }
        if known.next_try().is_some() {
            add(Known::RESTARTED, "");
        }
        if known.queue_key().is_some() && !known.finished {
            add(Known::KEYED, "");
        }
        if known.is_queued() {
            add(Known::ASLEEP, &u64::MAX.to_string());
            return Summary { state: Known::QUEUED, label };
        }
        if !known.has_rules() || known.waiting().next().is_none() {
            return Summary { state: known.state(), label };
        }
        add(Known::WAITING, "");
        if let Some(until_ms) = known.asleep_until() {
            add(Known::ASLEEP, &until_ms.to_string());
        }
        let state = match known.state() {
            state if !known.only_waits() => state,
            "running" => "running-waiting",
            "committing" => "committing-waiting",
            "aborting" => "aborting-waiting",
            state => state,
        };
        Summary { state, label }
    }
}
