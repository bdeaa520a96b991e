//! Keeps half of `open_max` from resources that are behind. The transactions that wait for one
//! stay open, and would otherwise keep all others out.

use std::time::{Duration, Instant};

use handfast_core::{rules::Rules, transaction::Branch, work::Work};

use super::Execution;
use crate::coordinator::{
    model::{Begin, is_wanted},
    resources::Resource,
};
use crate::problem::{Problem, codes};

/// Counting a backlog walks all open runs, so the result is used for this long.
const COUNT_EVERY: Duration = Duration::from_millis(100);

impl Execution {
    /// Refuses a new transaction that would add to a backlog. A repeated request gets the answer of
    /// its transaction.
    pub(crate) async fn check_backlogs(&self, begin: &Begin) -> Result<(), Problem> {
        let Some(terms) = &begin.terms else { return Ok(()) };
        let checked = (0..).zip(&begin.branches).try_for_each(|(at, branch)| {
            let rules = terms.rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
            self.check_backlog(branch, rules, &terms.input)
        });
        let Err(refusal) = checked else { return Ok(()) };
        if self.runs.is_repeated(begin).await? { Ok(()) } else { Err(refusal) }
    }

    /// Refuses a branch that would add to a backlog, unless it is certainly skipped.
    pub(crate) fn check_backlog(
        &self,
        Branch { name, resource, planned }: &Branch,
        rules: Option<&Rules>,
        input: &str,
    ) -> Result<(), Problem> {
        let is_behind = |called: &Resource| self.is_behind(called);
        let is_refused = matches!(planned.work, Work::Calls(_))
            && self.runs.table().is_half_full()
            && self.resources.get(resource).is_some_and(|called| is_behind(called))
            && is_wanted(rules, (input, &[])) != Some(false);
        if !is_refused {
            return Ok(());
        }
        let detail = format!("`{resource}` is down or behind, and half of `open_max` is taken");
        let cure = "Try again when the resource is back. To outlast long outages, raise \
                    `open_max`, or deliver to `events` and go on from there with a subscription.";
        Err(Problem::new(&codes::BUSY, detail).cure(cure).branch(name))
    }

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
