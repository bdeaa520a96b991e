//! Checks that the transactions, branches and saga definitions that a token sends stay within its
//! scope. A branch can name a resource, a lock, a stream or another saga in many fields, and a
//! field that is not checked would reach another team's data. The API calls these checks before it
//! begins a transaction, adds a branch, or stores or runs a saga.

use handfast_saga::{gid_started_by, saga_started_by};
use handfast_wire::{self as wire, EventCheck, NewEvent};

use super::Scope;
use crate::problem::Problem;

/// The resource of the node's event store.
const EVENTS: &str = "events";

/// A name that needs a prefix, and the field that has it.
type FieldAndName<'a> = (&'static str, &'a str);

impl Scope {
    /// Checks a transaction.
    ///
    /// # Errors
    /// The first resource or name outside the scope.
    pub fn check_request(&self, wanted: &wire::BeginTransaction) -> Result<(), Problem> {
        wanted.gid.iter().try_for_each(|gid| self.check_name("gid", gid))?;
        wanted.ask.iter().try_for_each(|ask| self.check_resource("ask.resource", &ask.resource))?;
        wanted.sessions.values().try_for_each(|at| self.check_resource("sessions", at))?;
        let locks_reads = wanted.isolation != Some(wire::TransactionIsolation::Snapshot);
        self.check_locks_and_branches(&wanted.locks, &wanted.branches, locks_reads)
    }

    /// Checks the locks and branches of a transaction or a saga. A template needs the prefix before
    /// its first value, so that no value can lead outside.
    pub fn check_text(&self, locks: &[String], branches: &[wire::Branch]) -> Result<(), Problem> {
        self.check_locks_and_branches(locks, branches, true)
    }

    /// With `locks_reads`, the events that the branches read stay locked until the transaction
    /// ends.
    fn check_locks_and_branches(
        &self,
        locks: &[String],
        branches: &[wire::Branch],
        locks_reads: bool,
    ) -> Result<(), Problem> {
        locks.iter().try_for_each(|lock| self.check_name("locks", lock))?;
        branches.iter().try_for_each(|branch| self.check_branch_names(branch, locks_reads))?;
        if !self.has_resources([]) {
            return Err(
                self.no_resource("`branches`: the token may not send its own branches".into())
            );
        }
        Ok(())
    }

    /// Checks a branch.
    ///
    /// # Errors
    /// Its resource, or the first of its names, is outside the scope.
    pub fn check_branch(&self, branch: &wire::Branch) -> Result<(), Problem> {
        self.check_branch_names(branch, true)
    }

    fn check_branch_names(&self, branch: &wire::Branch, locks_reads: bool) -> Result<(), Problem> {
        if self.is_all() {
            return Ok(());
        }
        if let Some(delivery) = handfast_saga::signals::undo_of(branch) {
            return self.check_branch_names(&delivery, locks_reads);
        }
        let check = || {
            if !branch.resource.is_empty() {
                self.check_resource("resource", &branch.resource)?;
            }
            if let Some(saga) = saga_started_by(branch) {
                self.check_saga("do", saga)?;
            }
            names(branch).into_iter().try_for_each(|(field, name)| self.check_name(field, name))?;
            if let Some(read) = branch.read.as_ref().filter(|it| locks_reads && it.stream.is_none())
            {
                let one = [wire::EventQuery { types: Vec::new(), tags: read.tags.clone() }];
                let query = if read.query.is_empty() { &one[..] } else { &read.query };
                self.check_held_query("read", query)?;
            }
            branch.checks.iter().try_for_each(|check| match check {
                EventCheck::Query(check) => self.check_held_query("checks.query", &check.query),
                EventCheck::Stream(_) => Ok(()),
            })
        };
        check().map_err(|problem| problem.branch(&branch.name))
    }

    /// Checks the run of a saga that is in the token's list; or, without `run`, every run of it.
    ///
    /// The saga's author has chosen its names, and whoever listed the saga has allowed them. But a
    /// name that begins with a value is the caller's choice.
    pub fn check_chosen(
        &self,
        written: &wire::SagaDefinition,
        run: Option<&wire::BeginTransaction>,
    ) -> Result<(), Problem> {
        let fixed = all_names(&written.locks, &written.branches);
        let filled = run.map_or_else(|| fixed.clone(), |run| all_names(&run.locks, &run.branches));
        let chosen = fixed.iter().zip(filled).filter(|((_, text), _)| text.starts_with("{{"));
        chosen.into_iter().try_for_each(|(_, (field, name))| self.check_name(field, name))
    }
}

/// The names in the order of the text, which filling in values does not change.
fn all_names<'a>(locks: &'a [String], branches: &'a [wire::Branch]) -> Vec<FieldAndName<'a>> {
    let locks = locks.iter().map(|lock| ("locks", lock.as_str()));
    locks.chain(branches.iter().flat_map(names)).collect()
}

fn names(branch: &wire::Branch) -> Vec<FieldAndName<'_>> {
    let mut names = Vec::new();
    names.extend(branch.fence.iter().map(|fence| ("fence.lock", fence.lock.as_str())));
    names.extend(branch.order_key.as_deref().map(|key| ("order_key", key)));
    names.extend(branch.read.iter().map(|read| match &read.stream {
        Some(stream) => ("read.stream", stream.as_str()),
        None => ("read.prefix", read.prefix.as_str()),
    }));
    // The transaction's own gid has a prefix, and the filled one is checked again.
    let started = gid_started_by(branch).filter(|gid| !gid.starts_with("{{gid}}"));
    names.extend(started.map(|gid| ("do.body.gid", gid)));
    // At a broker, `to` is a topic, and the broker's own rights decide.
    let message = branch.message.iter().filter(|_| branch.resource == EVENTS);
    names.extend(message.filter_map(|message| Some(("message.to", message.to.as_deref()?))));
    for NewEvent { stream, personal, .. } in branch.events.iter().flatten() {
        names.push(("events.stream", stream.as_str()));
        names.extend(personal.keys().map(|subject| ("events.personal", subject.as_str())));
    }
    names.extend(branch.checks.iter().filter_map(|check| match check {
        EventCheck::Stream(check) => Some(("checks.stream", check.stream.as_str())),
        EventCheck::Query(_) => None,
    }));
    names
}
