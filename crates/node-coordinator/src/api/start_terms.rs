//! Checks the branches by which a transaction starts a saga, and *fixes* each start: it pins the
//! saga's version and the caller's rights, and writes them into the branch.
//!
//! The saga is started later, when the request and its token are gone and a newer version may
//! exist. So these terms must be stored with the transaction. The handlers that begin a
//! transaction, add a branch or edit a branch call this file.

use handfast_core::{
    plan::Planned,
    rules::Rules,
    transaction::{Branch, Command, Index, Known},
    work::Work,
};
use handfast_node_base::problem::{Problem, codes};

use super::{details::NOT_MIGRATED, scoped::ScopedApi, transactions::note_gid};
use crate::{
    execution::start_checks::StartingTransaction,
    model::{
        Begin, Present, is_wanted, other_values,
        start_deliveries::{
            StartTerms, has_starts, keep_order_under, saga_of, start_of, terms_in_try,
            written_version,
        },
    },
};

impl ScopedApi<'_> {
    /// Fixes the starts of a transaction to which `depth` starts have led. A repeated request gets
    /// the answer of its transaction, also if a new one would be refused.
    pub async fn pin_started_versions(self, begin: &mut Begin, depth: u32) -> Result<(), Problem> {
        // Boxed, because every request holds this future, and few come there.
        if has_starts(begin)
            && let Err(refusal) = Box::pin(self.fix_new_starts(begin, depth)).await
            && !Box::pin(self.api.runs.is_repeated(begin)).await?
        {
            return Err(refusal);
        }
        Ok(())
    }

    /// Fixes the starts that have no terms yet. It does not look the gid up, so any node can do it.
    async fn fix_new_starts(self, begin: &mut Begin, depth: u32) -> Result<(), Problem> {
        self.fix_starts(begin, depth, None).await
    }

    /// Fixes the starts of a restarted run as those of a new run, but with the rights and the depth
    /// that they had in its `earlier` try.
    pub async fn fix_starts_of_try(
        self,
        begin: &mut Begin,
        earlier: &Known,
    ) -> Result<(), Problem> {
        self.fix_starts(begin, 0, Some(earlier)).await
    }

    async fn fix_starts(
        self,
        begin: &mut Begin,
        depth: u32,
        earlier: Option<&Known>,
    ) -> Result<(), Problem> {
        let Some(terms) = &begin.terms else { return Ok(()) };
        let outputs = other_values(&begin.gid, None).collect();
        let locks = Some(&begin.locks.names[..]);
        let parent = StartingTransaction { gid: &begin.gid, terms, outputs, locks };
        for (at, branch) in (0..).zip(&mut begin.branches) {
            if start_of(&branch.planned.work).is_some_and(|it| StartTerms::of(it).is_none()) {
                let rules = terms.rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
                let has_outputs = branch.planned.uses.is_empty();
                let old = earlier.and_then(|earlier| terms_in_try(branch, earlier));
                let (api, depth) = old.as_ref().map_or((self, depth), |old| {
                    (ScopedApi { scope: &old.scope, ..self }, old.depth.saturating_sub(1))
                });
                let fixed = api.fix_start(&parent, branch, rules, has_outputs, depth).await;
                fixed.map_err(|problem| problem.branch(&branch.name))?;
            }
        }
        Ok(())
    }

    /// Fixes a start that is added to a transaction, or replaces one. It begins a new chain.
    pub(super) async fn fix_added_start(
        self,
        present: &Present,
        branch: &mut Branch,
        rules: Option<&Rules>,
    ) -> Result<(), Problem> {
        let mut outputs = present.known_outputs();
        let has_outputs = branch.planned.uses.iter().all(|used| {
            let used = present.branches.get(usize::from(*used));
            used.is_some_and(|used| outputs.iter().any(|(name, _)| *name == used.name))
        });
        outputs.extend(other_values(&present.gid, None));
        let terms = &present.plan.terms;
        let parent = StartingTransaction { gid: &present.gid, terms, outputs, locks: None };
        let fixed = self.fix_start(&parent, branch, rules, has_outputs, 0).await;
        fixed.map_err(|problem| problem.branch(&branch.name))
    }

    /// Fixes the start that an edit gives, with the rights of the operator.
    pub(super) async fn fix_edited_start(
        self,
        present: &Present,
        edit: &mut Command,
    ) -> Result<(), Problem> {
        let Command::Edit { branch: name, work, uses } = edit else { return Ok(()) };
        let at = present.branches.iter().position(|known| known.name == *name);
        let Some(at) = at.filter(|_| start_of(work).is_some()) else { return Ok(()) };
        let old_rules = Index::try_from(at).ok().and_then(|at| present.plan.rules(at));
        let new_rules = match work.clone() {
            Work::Calls(mut calls) => old_rules.and_then(|old| calls.take_rules(old)),
            _ => None,
        };
        let old = present.plan.branches[at].clone();
        let mut branch = Branch {
            name: name.clone(),
            resource: present.branches[at].resource.clone(),
            planned: Planned { work: work.clone(), uses: uses.clone(), ..old },
        };
        self.fix_added_start(present, &mut branch, new_rules.as_ref().or(old_rules)).await?;
        *work = branch.planned.work;
        Ok(())
    }

    /// Writes the terms of one start into its branch. Its input is checked now if it `has_outputs`,
    /// that is, all outputs that it uses; otherwise when the last of them comes.
    async fn fix_start(
        self,
        parent: &StartingTransaction<'_>,
        branch: &mut Branch,
        rules: Option<&Rules>,
        has_outputs: bool,
        depth: u32,
    ) -> Result<(), Problem> {
        let Some(call) = start_of(&branch.planned.work) else { return Ok(()) };
        let starter = self.api.resources.starts_at(&branch.resource)?.starter()?;
        if !self.api.is_migrated() {
            let detail = format!("a transaction cannot start a saga, because {NOT_MIGRATED}");
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure("Finish the upgrade."));
        }
        let is_skipped = is_wanted(rules, (&parent.terms.input, &parent.outputs)) == Some(false);
        let terms =
            starter.terms(saga_of(call), written_version(call), self.scope, depth + 1).await;
        match terms {
            Err(_) if is_skipped => return Ok(()),
            terms => terms?.write_to(&mut branch.planned.work),
        }
        if has_outputs {
            let checked = self.api.execution.check_start(parent, &branch.planned, rules).await;
            // The check has put the started run's gid into the log context, so restore the
            // parent's.
            note_gid(parent.gid);
            let locks = checked?;
            if self.api.isolation.may_queue_runs() {
                keep_order_under(&locks, &mut branch.planned.work, rules);
            }
        }
        Ok(())
    }
}
