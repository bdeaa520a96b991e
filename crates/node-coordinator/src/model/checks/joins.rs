//! Checks the requests of a *joinable* transaction, to which other services may add branches. The
//! caller that opens it is its *owner*, and gives those services a *ticket*, which must let them
//! neither commit nor read the owner's data. The API calls these checks when such a transaction is
//! opened, joined or committed.
//!
//! The ticket's secret is a hash of the owner, and the log keeps a hash of the secret. So the log
//! gives away neither, a ticket does not give away the owner, and a repeated request gets the same
//! ticket.

use handfast_core::{
    plan::Responses,
    transaction::{AckWhen, Command, CommitRequest},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::{
    Expression,
    responses::Rule,
    template::{self, GID},
};
use handfast_wire::{self as wire, BeginTransaction, BranchKind, join::Ticket, template::Name};
use sha2::{Digest, Sha256};

use super::{Rules, check_owner, hex, responses::planned};
use crate::model::{requests::Present, response_rules};

/// The shortest `owner` of a joinable transaction. Whoever guesses it can commit.
const OWNER_BYTES_MIN: usize = 16;

/// The ticket of the transaction that this owner opens.
pub(crate) fn ticket_of(gid: &str, owner: &str) -> Ticket {
    Ticket::new(gid, &hash(&format!("{gid}/{owner}")))
}

/// What the log keeps of a ticket.
pub(crate) fn ticket_hash(ticket: &Ticket) -> String {
    hash(ticket.secret())
}

fn hash(text: &str) -> String {
    hex(&Sha256::digest(text)[..16])
}

/// The hash for the terms of a new transaction; empty if it is not joinable.
pub(super) fn hash_for_terms(gid: &str, request: &BeginTransaction) -> Result<String, Problem> {
    let wrong =
        |detail: &str, cure: &str| Err(Problem::new(&codes::WRONG_SHAPE, detail).cure(cure));
    match request.owner.as_deref().filter(|owner| owner.len() >= OWNER_BYTES_MIN) {
        _ if !request.joinable => Ok(String::new()),
        _ if !request.open => wrong("`joinable` needs `open`", "Add `\"open\": true`."),
        _ if request.ask.is_some() || request.branches.iter().any(|it| it.no_return) => wrong(
            "`joinable` goes with neither `ask` nor `no_return`: the transaction must be able to \
             abort until its owner commits it",
            "Leave one of them out.",
        ),
        None => wrong(
            &format!("`joinable` needs an `owner` of at least {OWNER_BYTES_MIN} characters"),
            "Use a random one, such as a UUID: whoever knows it can commit.",
        ),
        Some(owner) => Ok(ticket_hash(&ticket_of(gid, owner))),
    }
}

/// Refuses a branch that a ticket does not allow. It could do work that the owner cannot take back,
/// send the owner's data to a resource of the service, or reveal that data by what happens to it.
/// `of_resource` are the rules for the responses of its resource.
pub(crate) fn check_joined(
    present: &Present,
    call: &str,
    branch: &wire::Branch,
    of_resource: Option<&Responses>,
) -> Result<(), Problem> {
    let is_own = |name: &String| {
        let mut all = present.branches.iter().zip(&present.plan.branches);
        all.any(|(known, planned)| {
            known.name == *name && planned.joined_by.as_ref().is_some_and(|by| by.call == call)
        })
    };
    let conditions = [&branch.only_if, &branch.for_each, &branch.accept];
    let detail = if branch.kind != Some(BranchKind::Deliver) {
        "`kind`: a ticket allows only `session` and `deliver`".into()
    } else if conditions.iter().any(|it| it.is_some()) || branch.require.is_some() {
        "a ticket allows no `if`, `require`, `for_each` or `accept`".into()
    } else if let Some((field, name)) = value_of_owner(present, branch)? {
        format!("`{field}` uses {{{{{name}}}}}, which a ticket does not allow")
    } else if times(branch).any(|it| it.contains("{{")) {
        "a ticket allows no template in `delay`, `until` or another time".into()
    } else if own_rules(branch).any(|rules| reads_input(&rules)) {
        "a rule in `responses` reads `input`, which a ticket does not allow".into()
    } else if of_resource.is_some_and(reads_input) {
        let name = &branch.resource;
        format!(
            "a rule in `resources.{name}.responses` reads `input`, which a ticket does not allow"
        )
    } else if let Some(other) = branch.after.iter().flatten().find(|name| !is_own(name)) {
        format!("`after` names {other:?}, which this call has not added")
    } else {
        return Ok(());
    };
    Err(Problem::new(&codes::NOT_OWNER, detail).branch(&branch.name))
}

/// The first value of the transaction that a template of the branch reads, with its field.
fn value_of_owner(
    present: &Present,
    branch: &wire::Branch,
) -> Result<Option<(&'static str, String)>, Problem> {
    let uses = template::uses_among(branch, &|_| true).map_err(|(field, why)| {
        Problem::new(&codes::BAD_TEMPLATE, format!("`{field}`: {why}")).branch(&branch.name)
    })?;
    // If a branch is called `gid`, that name stands for its output.
    let is_secret = |root: &str| root != GID || present.position(GID).is_some();
    let secret = uses.iter().find(|used| is_secret(used.name.root));
    Ok(secret.map(|used| (used.field, used.name.to_string())))
}

/// The times and durations of a branch, which can be templates.
fn times(branch: &wire::Branch) -> impl Iterator<Item = &String> {
    let wire::Branch { delay, until, within, reply_within, poll, .. } = branch;
    let own = [delay, until, within, reply_within, &branch.statement_timeout, &branch.lock_timeout];
    own.into_iter().chain(poll.iter().flat_map(|poll| [&poll.every, &poll.within])).flatten()
}

fn own_rules(branch: &wire::Branch) -> impl Iterator<Item = Box<Responses>> {
    let wire::Branch { act, undo, attempt, confirm, cancel, poll, responses, .. } = branch;
    let calls = [act, undo, attempt, confirm, cancel].into_iter().flatten();
    let of_calls = calls.filter_map(|call| call.responses.as_deref());
    of_calls.chain(responses).chain(poll.iter().map(|poll| &poll.responses)).filter_map(planned)
}

/// Whether a rule reads the input. A service could learn the value of such a rule from whether its
/// response is retried.
fn reads_input(rules: &Responses) -> bool {
    let is_status = |rule: &Rule<'_>| rule.text.len() == "404".len();
    let all = response_rules(rules).into_iter().filter(|rule| !is_status(rule));
    let mut conditions = all.filter_map(|rule| Expression::compile(rule.text).ok());
    conditions.any(|it| it.reads().iter().chain(it.key_tests()).any(|it| it.root == Name::INPUT))
}

impl Rules {
    /// The command for the body of a `:commit`.
    pub(crate) fn commit(
        &self,
        gid: &str,
        wanted: wire::CommitTransaction,
    ) -> Result<Command, Problem> {
        let wire::CommitTransaction { owner, joined, ack, .. } = wanted;
        if owner.is_none() && joined.is_empty() && ack.is_none() {
            return Ok(Command::Commit);
        }
        owner.as_deref().map_or(Ok(()), check_owner)?;
        joined.iter().try_for_each(|name| self.check_name("a name in `joined`", name))?;
        let mut commit = CommitRequest {
            ticket_hash: owner.map(|it| ticket_hash(&ticket_of(gid, &it))).unwrap_or_default(),
            joined,
            ..Default::default()
        };
        // A response that is read twice reports its branches twice.
        commit.joined.sort_unstable();
        commit.joined.dedup();
        if commit.joined.len() > self.limits.branches_max {
            let (count, max) = (commit.joined.len(), self.limits.branches_max);
            let detail = format!("`joined` has {count} names; the limit is {max}");
            return Err(Problem::new(&codes::TOO_MANY_BRANCHES, detail));
        }
        if ack == Some(wire::AckWhen::Applied) {
            commit.ack = AckWhen::PreparedApplied;
        }
        Ok(Command::CommitWith(commit.into()))
    }
}
