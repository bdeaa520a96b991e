//! Checks what concerns other services: a joinable transaction, its ticket, and its `:commit`.
//!
//! The ticket's secret is a hash of the owner, and the log keeps a hash of the secret. So the log
//! gives away neither, a ticket does not give away the owner, and a repeated request gets the same
//! ticket.

use handfast_core::transaction::{AckWhen, Command, CommitRequest};
use handfast_saga::template;
use handfast_wire::{self as wire, BeginTransaction, BranchKind, join::Ticket};
use sha2::{Digest, Sha256};

use super::{Rules, check_owner, hex};
use crate::{
    coordinator::model::requests::Present,
    problem::{Problem, codes},
};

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
/// or send the owner's data to a resource of the service.
pub(crate) fn check_joined(
    present: &Present,
    call: &str,
    branch: &wire::Branch,
) -> Result<(), Problem> {
    let is_own = |name: &String| {
        let mut all = present.branches.iter().zip(&present.plan.branches);
        all.any(|(known, planned)| {
            known.name == *name && planned.joined_by.as_ref().is_some_and(|by| by.call == call)
        })
    };
    // The usual checks say what is wrong with a template.
    let uses = template::uses_among(branch, &|_| true).unwrap_or_default();
    let detail = if branch.kind != Some(BranchKind::Deliver) {
        "`kind`: a ticket allows only `session` and `deliver`".into()
    } else if let Some(used) = uses.iter().find(|used| used.name.root != template::GID) {
        format!("`{}` uses {{{{{}}}}}, which a ticket does not allow", used.field, used.name)
    } else if branch.only_if.is_some() || branch.require.is_some() || branch.for_each.is_some() {
        "a ticket allows no `if`, `require` or `for_each`".into()
    } else if [&branch.delay, &branch.until].into_iter().flatten().any(|it| it.contains("{{")) {
        "a ticket allows no template in `delay` or `until`".into()
    } else if let Some(other) = branch.after.iter().flatten().find(|name| !is_own(name)) {
        format!("`after` names {other:?}, which this call has not added")
    } else {
        return Ok(());
    };
    Err(Problem::new(&codes::NOT_OWNER, detail).branch(&branch.name))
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
        let mut commit = CommitRequest::default();
        commit.ticket_hash = owner.map(|it| ticket_hash(&ticket_of(gid, &it))).unwrap_or_default();
        commit.joined = joined;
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
