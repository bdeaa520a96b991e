//! Checks requests that change a running transaction: adding a branch, editing a branch, and
//! declaring how a branch has ended. An added or edited branch must fit the branches that exist,
//! and an edit must not take away what the run relies on, such as an undo. So the stored plan is
//! converted back into a request, and passes the same checks as a new transaction. The API calls
//! this module, which also checks a saga's definition against the node's resources.

use handfast_core::{
    plan::{Calls, Kind, Planned},
    rules::Rules as BranchRules,
    transaction::{Branch, Command, Index, KnownBranch, Voted},
    vote::Proof,
    work::{Sql, Work},
};
use handfast_node_base::{
    platform::operator_commands::needed_reason,
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, BranchKind};

use super::{Rules, calls, fence, plan, repair, responses, retry, rules, within};
use crate::model::{requests::Present, start_deliveries};

impl Present {
    /// The first `count` branches as a request would describe them, as far as others depend on
    /// them.
    pub(super) fn described(&self, count: usize) -> Vec<wire::Branch> {
        let one = |(at, (branch, planned)): (Index, (&KnownBranch, &Planned))| {
            let name_of = |at: &u8| Some(self.branches.get(usize::from(*at))?.name.clone());
            let (sql, is_called) = match &planned.work {
                Work::Calls(_) if self.plan.is_wait(at) => (None, None),
                Work::Calls(calls) => {
                    let sql = calls.act.sql.as_deref().map(statement_texts);
                    (None, Some(wire::Call { sql, ..wire::Call::default() }))
                }
                Work::Sql(sql) if !planned.work.is_session() => (Some(statement_texts(sql)), None),
                Work::Sql(_) | Work::Keys(_) | Work::Events(_) => (None, None),
            };
            let (kind, act, attempt) = match planned.kind {
                Kind::Prepare => (BranchKind::Prepare, None, is_called),
                Kind::Step => (BranchKind::Step, is_called, None),
                Kind::Deliver => (BranchKind::Deliver, is_called, None),
            };
            let branch = wire::Branch {
                name: branch.name.clone(),
                resource: branch.resource.clone(),
                kind: Some(kind),
                after: Some(planned.after.iter().filter_map(name_of).collect()),
                act,
                attempt,
                sql,
                ..wire::Branch::default()
            };
            rules::described(branch, self.plan.rules(at))
        };
        (0..).zip(self.branches.iter().zip(&self.plan.branches)).take(count).map(one).collect()
    }

    /// The outputs that will not change any more, by the names of their branches.
    pub(crate) fn known_outputs(&self) -> Vec<(String, Proof)> {
        let output = |one: &KnownBranch| Some((one.name.clone(), self.output(one)?));
        self.branches.iter().filter_map(output).collect()
    }

    /// The output of a branch as JSON: empty if it has none, and `None` if it is not known yet.
    fn output(&self, branch: &KnownBranch) -> Option<Proof> {
        let is_known = branch.vote == Voted::Yes || !branch.proof.0.is_empty() || self.is_decided;
        is_known.then(|| branch.proof.clone())
    }

    /// Converts the durations of a branch that is added or edited.
    pub(crate) fn resolve_durations(&self, branch: &mut wire::Branch) -> Result<(), Problem> {
        let input = serde_json::from_str(&self.plan.terms.input).unwrap_or_default();
        handfast_saga::durations::resolve_branch(branch, Some(&input)).map_err(rules::problem)
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.branches.iter().position(|branch| branch.name == name)
    }
}

/// The statements without their parameters.
fn statement_texts(sql: &Sql) -> Vec<wire::Statement> {
    let texts = sql.statements.iter().map(|statement| statement.text.clone());
    texts.map(|text| wire::Statement(text, Vec::new(), Default::default())).collect()
}

impl Rules {
    /// A branch that is added to an open transaction. Without `after`, a step comes after all
    /// existing steps. If a branch of this name exists, this one gets the same position, so that
    /// equal branches are recognised. Its [rules](super::rules_of) must be added with it.
    ///
    /// # Errors
    /// The first error. Nothing has happened.
    pub fn add(
        &self,
        present: &Present,
        branch: wire::Branch,
        now_ms: u64,
    ) -> Result<Branch, Problem> {
        let name = branch.name.clone();
        self.check_added(present, branch, now_ms).map_err(|problem| problem.branch(&name))
    }

    fn check_added(
        &self,
        present: &Present,
        branch: wire::Branch,
        now_ms: u64,
    ) -> Result<Branch, Problem> {
        self.check_name("a branch name", &branch.name)?;
        let existing = present.position(&branch.name);
        let at = existing.unwrap_or(present.branches.len());
        let mut work = self.work(&present.gid, &branch, now_ms)?;
        if present.plan.terms.serializable {
            handfast_node_features::events::hold_streams(&mut work);
        }
        rules::check_may_abort(&branch)?;
        let mut planned = self.planned(present, at, &branch, work)?;
        if existing.is_none() {
            rules::check_time(&branch, &present.plan.terms.input, now_ms)?;
        }
        if let Some(before) = existing.map(|at| &present.plan.branches[at]) {
            // Older releases did not store `after: []`, and a repeat must still match their plans.
            planned.overtakes_commits &= before.overtakes_commits;
            if branch.retry.is_some_and(|asked| retry::has_values(&before.patience, &asked)) {
                planned.patience = before.patience.clone();
            }
            start_deliveries::keep_terms(&mut planned.work, &before.work);
            if calls::is_same_message(&before.work, &planned.work) {
                planned.work = before.work.clone();
            }
        }
        Ok(Branch { resource: super::called_resource(&branch), name: branch.name, planned })
    }

    /// Checks whether this node can run the branches of a saga.
    ///
    /// # Errors
    /// The first error.
    pub fn check_definition(&self, definition: &wire::SagaDefinition) -> Result<(), Problem> {
        let wire::SagaDefinition { name, timeout_ms, deadline_ms, lock_wait_ms, branches, .. } =
            &handfast_saga::expanded(definition).map_err(rules::problem)?;
        self.timeout("timeout", *timeout_ms)?;
        self.timeout("lock_wait", *lock_wait_ms)?;
        within("deadline", *deadline_ms, plan::DEADLINE_MS_MAX)?;
        self.check_branches(branches, false)?;
        branches.iter().try_for_each(|branch| {
            let work = fence::check_not_in_saga(branch).and_then(|()| self.work(name, branch, 0));
            let checked = work.and_then(|_| retry::patience(branch, false));
            checked.map(drop).map_err(|problem| problem.branch(&branch.name))
        })
    }

    /// Plans a branch at the position `at`, after the branches that were there before it.
    pub(super) fn planned(
        &self,
        present: &Present,
        at: usize,
        branch: &wire::Branch,
        work: Work,
    ) -> Result<Planned, Problem> {
        let mut branches = present.described(at);
        let mut branch = branch.clone();
        if branch.after.is_none() && plan::kind(&branch) == BranchKind::Step {
            let steps = branches.iter().filter(|one| plan::kind(one) == BranchKind::Step);
            branch.after = Some(steps.map(|step| step.name.clone()).collect());
        }
        branches.push(branch);
        self.check_branches(&branches, false)?;
        if present.plan.terms.ask.is_some() {
            plan::check_asking(&branches[at..])?;
        }
        let order = plan::order(&branches)?;
        let input = rules::input_for(&branches[at], &present.plan.terms.input)?;
        let planned = plan::planned(&branches, at, work, &order, input)?;
        plan::check_calls(&branches[at], &planned.work, input, &present.known_outputs())?;
        Ok(planned)
    }

    /// The command that gives a branch other calls, conditions or times, and its reason.
    ///
    /// # Errors
    /// What is wrong with the command. Nothing has happened.
    pub fn edit(
        &self,
        present: &Present,
        edit: wire::Edit,
        now_ms: u64,
    ) -> Result<(Command, String), Problem> {
        let wire::Edit { mut branch, reason } = edit;
        present.resolve_durations(&mut branch)?;
        let name = branch.name.clone();
        let edited = || {
            let reason = needed_reason(reason)?;
            let at = present.position(&name).ok_or_else(|| {
                Problem::new(&codes::NO_SUCH_BRANCH, "the transaction has no such branch")
            })?;
            let (work, uses) = match repair::new_rules(present, plan::index(at), &branch) {
                Some(new) => self.work_with_new_rules(present, at, (branch, &new), now_ms)?,
                None if responses::only_adds_rules(&branch)
                    && branch.resource == present.branches[at].resource =>
                {
                    let Planned { work, uses, .. } = &present.plan.branches[at];
                    (self.with_added_rules(&branch, work)?, uses.clone())
                }
                None => self.work_after_edit(present, at, (branch, None), now_ms)?,
            };
            Ok((Command::Edit { branch: name.clone(), work, uses }, reason))
        };
        edited().map_err(|problem: Problem| problem.branch(&name))
    }

    /// The work of a branch that gets `new` rules, and perhaps new calls.
    fn work_with_new_rules(
        &self,
        present: &Present,
        at: usize,
        (branch, new): (wire::Branch, &BranchRules),
        now_ms: u64,
    ) -> Result<(Work, Vec<Index>), Problem> {
        let was = &present.plan.branches[at];
        let is_same = branch.resource == present.branches[at].resource
            && (branch.kind.is_none() || branch.kind == present.described(at + 1)[at].kind);
        let (work, uses) = match is_same && repair::keeps_calls(&branch, new) {
            true => (was.work.clone(), repair::uses(present, at, new)?),
            false => self.work_after_edit(present, at, (branch, Some(new)), now_ms)?,
        };
        repair::check_result(present, plan::index(at), new, now_ms)?;
        Ok(match work {
            Work::Calls(calls) => (Work::Calls(calls.with_rules(new).into()), uses),
            work => (work, uses),
        })
    }

    /// The work of a branch whose calls an edit replaces, and the branches whose outputs it uses.
    fn work_after_edit(
        &self,
        present: &Present,
        at: usize,
        (branch, new_rules): (wire::Branch, Option<&BranchRules>),
        now_ms: u64,
    ) -> Result<(Work, Vec<Index>), Problem> {
        let was = &present.plan.branches[at];
        let all = present.described(present.branches.len());
        let changed = |what: &str| {
            let detail = format!("an edit cannot change the branch's {what}");
            Err(Problem::new(&codes::NOT_EDITABLE, detail))
        };
        if branch.resource != present.branches[at].resource {
            return changed("resource");
        }
        let mut branch = match new_rules {
            Some(new) => rules::described(branch, Some(new)),
            None => with_same_rules(branch, &all[at])?,
        };
        if plan::kind(&branch) != plan::kind(&all[at]) {
            return changed("kind");
        }
        let Work::Calls(before) = &was.work else {
            return changed("statements: a branch that prepares cannot be edited");
        };
        let asked_retries = branch.retry;
        let undo_retry = branch.undo_retry.is_some();
        let after = branch.after.take();
        branch.after = after.clone().or_else(|| all[at].after.clone());
        let mut work = self.work(&present.gid, &branch, now_ms)?;
        fence::keep_after_edit(&mut work, before);
        start_deliveries::keep_route(&mut work, &before.act);
        keep_order_key(&mut work, before);
        responses::keep_after_edit(&mut work, &branch, before);
        // The first response of a step that is polled stays in use.
        branch.poll = branch.poll.or_else(|| before.poll.as_ref().map(|_| Box::default()));
        if before.undo.is_some() && matches!(&work, Work::Calls(calls) if calls.undo.is_none()) {
            let detail = "an edit cannot take a step's `undo` away: it would stay done for ever";
            return Err(Problem::new(&codes::NOT_EDITABLE, detail).cure("Give the `undo` again."));
        }
        let mut branches = all;
        branches[at] = branch;
        let order = plan::order(&branches)?;
        let input = rules::input_for(&branches[at], &present.plan.terms.input)?;
        let wanted = plan::planned(&branches, at, work, &order, input)?;
        if after.is_some() && wanted.after != was.after {
            return changed("place");
        }
        let persists = was.kind == Kind::Deliver || plan::must_succeed(&branches, at, &order);
        let old_retries = if persists { &was.persistence } else { &was.patience };
        if asked_retries.is_some_and(|asked| !retry::has_values(old_retries, &asked))
            || undo_retry && wanted.persistence != was.persistence
        {
            return changed("retries");
        }
        let outputs = present.known_outputs();
        plan::check_outputs(&branches[at], &outputs)?;
        plan::check_calls(&branches[at], &wanted.work, input, &outputs)?;
        Ok((wanted.work, wanted.uses))
    }
}

/// An edit that names no order key keeps the delivery's place. The key that a start has got from
/// the locks of its run is chosen anew.
fn keep_order_key(work: &mut Work, before: &Calls) {
    if let Work::Calls(calls) = work
        && !before.leaves_order_if_stuck
        && (calls.order_key.is_none() || before.act.method == start_deliveries::OUTBOX)
    {
        calls.order_key.clone_from(&before.order_key);
    }
}

/// Gives an edited branch the rules that it had `before`, unless the edit has other ones.
fn with_same_rules(edit: wire::Branch, before: &wire::Branch) -> Result<wire::Branch, Problem> {
    let kept = rules::rules_of(before);
    // Without its calls, because a command has a time for its reply even if none is given.
    let given = rules::rules_of(&wire::Branch { act: None, ..edit.clone() });
    if before.wait || given.is_some() && rules::rules_of(&edit) != kept {
        let detail = "an edit cannot change the branch's waits, times or conditions: leave them \
                      out, or give all as they are";
        let cure = "`if`, `require`, and an existing time or list can be changed only while the \
                    branch is stuck because of them.";
        return Err(Problem::new(&codes::NOT_EDITABLE, detail).cure(cure));
    }
    Ok(rules::described(edit, kept.as_ref()))
}

/// The command that declares how a branch ended, and its reason.
///
/// # Errors
/// What is wrong with the command. Nothing has happened.
pub fn resolve(resolve: wire::Resolve, anyway: bool) -> Result<(Command, String), Problem> {
    let wire::Resolve { branch, outcome, reason, .. } = resolve;
    let checked = needed_reason(reason).and_then(|reason| Ok((seen(outcome)?, reason)));
    let (committed, reason) = checked.map_err(|problem| problem.branch(&branch))?;
    Ok((Command::Resolve { branch, committed, anyway }, reason))
}

/// Whether the operator saw that a branch was committed.
///
/// # Errors
/// The outcome is `unknown`.
pub fn seen(outcome: wire::Outcome) -> Result<bool, Problem> {
    match outcome {
        wire::Outcome::Committed => Ok(true),
        wire::Outcome::Aborted => Ok(false),
        wire::Outcome::Unknown => Err(Problem::new(&codes::BAD_OUTCOME, "`outcome` is `unknown`")),
    }
}
