//! Refuses a new transaction that would add to a backlog for which there is no room. `api` calls
//! this before it begins a transaction or adds a branch, so that an outage of one resource refuses
//! only the transactions that need that resource.
//!
//! Sleeping calls count against `waiting_max`. Those that cannot sleep get only half of `open_max`,
//! or they would keep all other transactions out.

use std::time::{Duration, Instant};

use handfast_core::{
    plan::{Calls, Kind, Terms},
    rules::Rules,
    transaction::{Branch, Index},
    work::Work,
};
use handfast_node_base::problem::{Problem, codes};

use super::{CallTarget, Execution};
use crate::{
    model::{Begin, is_wanted},
    resources::Resource,
};

/// Counting a backlog walks all open runs, so the result is used for this long.
const COUNT_EVERY: Duration = Duration::from_millis(100);

impl Execution {
    /// Refuses a new transaction that would add to a backlog. A repeated request gets the answer of
    /// its transaction.
    pub(crate) async fn check_backlogs(&self, begin: &Begin) -> Result<(), Problem> {
        let Some(terms) = &begin.terms else { return Ok(()) };
        let checked = (0..).zip(&begin.branches).try_for_each(|(at, branch)| {
            let rules = terms.rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
            self.check_backlog(branch, at, rules, terms)
        });
        let Err(refusal) = checked else { return Ok(()) };
        if self.runs.is_repeated(begin).await? { Ok(()) } else { Err(refusal) }
    }

    /// Refuses a branch that would add to a backlog, unless it is certainly skipped.
    pub(crate) fn check_backlog(
        &self,
        Branch { name, resource, planned }: &Branch,
        at: Index,
        rules: Option<&Rules>,
        terms: &Terms,
    ) -> Result<(), Problem> {
        let Work::Calls(calls) = &planned.work else { return Ok(()) };
        let Some(called) = self.resources.get(resource) else { return Ok(()) };
        let would_wait = || {
            let is_service_step = planned.kind != Kind::Deliver && called.workers.is_none();
            self.would_sleep(called, CallTarget::new(called, terms, at, calls), calls)
                || is_service_step && self.is_behind(called)
        };
        let table = self.runs.table();
        let (limit, setting) = if !table.has_room_to_wait() && would_wait() {
            ("`waiting_max` is reached", "waiting_max")
        } else if table.is_half_full() && self.is_behind(called) {
            ("half of `open_max` is taken", "open_max")
        } else {
            return Ok(());
        };
        if is_wanted(rules, (&*terms.input, &[])) == Some(false) {
            return Ok(());
        }
        let detail = format!("`{resource}` is down or behind, and {limit}");
        let cure = format!(
            "Try again when the resource is back. To outlast longer outages, raise `{setting}`."
        );
        Err(Problem::new(&codes::BUSY, detail).cure(cure).branch(name))
    }

    fn would_sleep(&self, resource: &Resource, target: CallTarget<'_>, calls: &Calls) -> bool {
        self.queues(resource).targets.find(target).is_some_and(|queue| queue.has_backlog())
            || calls.order_key.as_deref().is_some_and(|key| self.is_order_full(resource, key))
    }

    /// Whether a resource is down, has no room for another call, or has many calls that wait.
    fn is_behind(&self, resource: &Resource) -> bool {
        if resource.is_down() || self.queues(resource).calls.is_full() {
            return true;
        }
        if let Some(workers) = &resource.workers
            && workers.queued() > self.runs.table().backlog_min()
        {
            return true;
        }
        // A service that answers with errors is not down, and its calls wait in timers.
        let mut counted = resource.backlog.lock();
        let recent = counted.filter(|(at, _)| at.elapsed() < COUNT_EVERY);
        let count =
            || (Instant::now(), resource.index.is_some_and(|it| self.runs.table().is_backlog(it)));
        counted.insert(recent.unwrap_or_else(count)).1
    }
}
