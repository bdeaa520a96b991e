//! Other services add branches to an open run with its ticket, and only its owner commits it.
//!
//! * The owner names the branches that the services reported to it. Any other branch belongs to a
//!   call that failed, is still running, or lost its response and may have been made again.
//! * A request that arrives twice makes the service execute its handler twice. Only the execution
//!   that first adds a branch for that call may add more, so the call's work cannot commit twice.

use alloc::{format, string::String, vec::Vec};

use crate::{
    plan::Joiner,
    transaction::{AckWhen, Known, Reason, Voting},
    vote::Cause,
};

/// The options of a caller's `:commit`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommitRequest {
    /// The [hash](crate::plan::Terms::ticket_hash) that follows from its `owner`; empty for none.
    pub ticket_hash: String,
    /// The names of the branches that other services have reported to it.
    pub joined: Vec<String>,
    /// When the caller is answered.
    pub ack: AckWhen,
}

impl Default for CommitRequest {
    fn default() -> Self {
        Self { ticket_hash: String::new(), joined: Vec::new(), ack: AckWhen::Decided }
    }
}

impl Known {
    /// In the words by which the log finds a run, this precedes the name of a resource that only
    /// other services have added.
    pub const JOINED: &str = "!joined@";

    /// The resources of the branches that the transaction's own caller has chosen.
    pub fn own_resources(&self) -> impl Iterator<Item = &str> {
        let is_own = |at| self.plan.as_ref().is_none_or(|plan| !plan.is_joined(at));
        (0..).zip(&self.branches).filter(move |(at, _)| is_own(*at)).map(|(_, it)| &*it.resource)
    }
}

impl Voting {
    /// Whether the caller may commit: anybody may, unless the run is joinable and so has an owner.
    pub(crate) fn may_be_committed_by(&self, commit: &CommitRequest) -> bool {
        let hash = self.plan.as_ref().map_or("", |plan| &plan.terms.ticket_hash);
        hash.is_empty() || hash == commit.ticket_hash
    }

    /// Whether another execution of the handler has added a branch for the same call.
    pub(crate) fn has_other_run_of(&self, joiner: &Joiner) -> bool {
        let planned = self.plan.iter().flat_map(|plan| &plan.branches);
        let mut joiners = planned.filter_map(|planned| planned.joined_by.as_deref());
        joiners.any(|other| other.call == joiner.call && other.owner != joiner.owner)
    }

    /// Why the run must abort, unless exactly the `reported` branches have joined it.
    pub(crate) fn join_report_mismatch(&self, reported: &[String]) -> Option<Reason> {
        let planned = self.plan.iter().flat_map(|plan| &plan.branches);
        let joined = self.branches.iter().zip(planned);
        let joined =
            joined.filter_map(|(it, planned)| Some((&it.name, planned.joined_by.as_ref()?)));
        let unreported = joined.clone().find(|(name, _)| !reported.contains(name));
        let (branch, message) = match unreported {
            Some((name, joiner)) => {
                let call = &joiner.call;
                (
                    Some(name.clone()),
                    format!("`{call}` has added it, but `joined` does not list it"),
                )
            }
            None => {
                let name =
                    reported.iter().find(|it| joined.clone().all(|(name, _)| name != *it))?;
                (None, format!("`joined` lists `{name}`, but no service has added such a branch"))
            }
        };
        Some(Reason::from_coordinator(branch, "unreported_branch", message, Cause::Passing))
    }
}
