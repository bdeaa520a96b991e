//! Adds a branch to an open transaction, for its owner or for a service that has joined it.

use handfast_core::plan::Joiner;
use handfast_node_base::problem::Problem;
use handfast_wire as wire;

use super::scoped::ScopedApi;
use crate::model::{Present, checks, digits, publishes, start_deliveries::start_of};

impl ScopedApi<'_> {
    /// Adds a branch to an open transaction. `written` is its JSON, if it lacks digits of that.
    pub async fn add(
        self,
        gid: &str,
        branch: wire::Branch,
        written: Option<wire::RawJson>,
    ) -> Result<(bool, wire::Transaction), Problem> {
        self.scope.check_text(&[], std::slice::from_ref(&branch))?;
        self.check_transaction(gid).await?;
        let added =
            async { self.add_to(&self.api.present(gid).await?, branch, written, None).await };
        self.scope.hidden(added.await)
    }

    /// As [`ScopedApi::add`], once the caller is known to have the right.
    pub(super) async fn add_to(
        self,
        present: &Present,
        mut branch: wire::Branch,
        written: Option<wire::RawJson>,
        joined_by: Option<&Joiner>,
    ) -> Result<(bool, wire::Transaction), Problem> {
        let api = self.api;
        let execution = &self.api.execution;
        present.resolve_durations(&mut branch)?;
        let rules = checks::rules_of(&branch);
        let mut branch = self.rules.add(present, branch, api.runs.now_ms())?;
        // The repeat of a branch that an earlier release has stored with rounded numbers is equal.
        if let Some(written) = written
            && present.plan.branches.iter().zip(&present.branches).all(|(planned, there)| {
                there.name != branch.name || planned.work != branch.planned.work
            })
        {
            digits::restore(&mut branch.planned.work, written.text());
        }
        branch.planned.joined_by = joined_by.cloned().map(Box::new);
        if present.branches.iter().all(|there| there.name != branch.name) {
            rules.iter().try_for_each(|rules| api.check_room(rules))?;
            api.resources.check_functions(std::slice::from_ref(&branch))?;
            let index = present.plan.branches.len().try_into().unwrap_or(u8::MAX);
            execution.check_backlog(&branch, index, rules.as_ref(), &present.plan.terms)?;
            if start_of(&branch.planned.work).is_some() {
                Box::pin(self.fix_added_start(present, &mut branch, rules.as_ref())).await?;
            }
            if publishes(&branch.planned.work) {
                let values = (&*present.plan.terms.input, &*present.known_outputs());
                Box::pin(execution.check_messages_of(&branch, rules.as_ref(), values)).await?;
            }
        }
        Ok(api.add(&present.gid, branch, rules, self.rules.limits.wait_ms_max).await?)
    }
}
