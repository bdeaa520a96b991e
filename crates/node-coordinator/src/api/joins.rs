//! Lets a called service add its work to its caller's transaction, so that both commit or abort
//! together. The service proves its right with a *ticket*: a secret that the caller passes in the
//! header `Handfast-Join`.
//!
//! The ticket stands in for the scope's check of the transaction, but not for its list of
//! resources. The service sees the outcome and its own branches, and nothing else.

use handfast_core::plan::Joiner;
use handfast_node_base::{
    platform::{context::Permit, scope::Scope},
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, join::JoinHeader};

use super::{scoped::ScopedApi, sessions::AddedSession, transactions::OperatorCommand};
use crate::model::{Present, Rejected, checks, view};

/// One transaction, as one run of a called service may use it. The methods are those of
/// [`ScopedApi`].
pub struct Joined<'a> {
    /// The service's own scope.
    scope: &'a Scope,
    unscoped: ScopedApi<'a>,
    present: Present,
    joiner: Joiner,
}

impl<'a> ScopedApi<'a> {
    /// Checks a ticket for the transaction `gid`. `owner` names the run of the service's handler.
    ///
    /// # Errors
    /// The ticket is not that of this transaction, or the node cannot tell now.
    pub async fn with_ticket(
        self,
        gid: &str,
        header: JoinHeader,
        owner: &str,
    ) -> Result<Joined<'a>, Problem> {
        let bad = |detail: &str| Problem::new(&codes::BAD_TICKET, detail);
        checks::check_owner(owner)
            .map_err(|_| bad("`Handfast-Owner` must have 1 to 64 letters, digits and `. _ - :`"))?;
        let unscoped = ScopedApi { scope: &Scope::ALL, ..self };
        unscoped.check_gid(gid).await?;
        Box::pin(unscoped.await_opening(gid)).await?;
        // The same answer whether the transaction exists or not.
        let wrong = || bad("`Handfast-Join` does not have the ticket of this transaction");
        let present = match self.api.present(gid).await {
            Err(Rejected::NoSuchTransaction | Rejected::WrongState(_)) => return Err(wrong()),
            present => present?,
        };
        if present.plan.terms.ticket_hash != checks::ticket_hash(&header.ticket) {
            return Err(wrong());
        }
        let joiner = Joiner::new(header.call, owner.into());
        Ok(Joined { scope: self.scope, unscoped, present, joiner })
    }
}

impl Joined<'_> {
    /// Adds a delivery. Returns whether it was added, and the service's view of the transaction.
    pub async fn add(
        &self,
        branch: wire::Branch,
        written: Option<wire::RawJson>,
    ) -> Result<(bool, wire::Transaction), Problem> {
        self.scope.check_text(&[], std::slice::from_ref(&branch))?;
        let rules = self.unscoped.api.resources.get(&branch.resource).map(|it| &it.responses);
        checks::check_joined(&self.present, &self.joiner.call, &branch, rules)?;
        // A start runs with the rights of the service that adds it.
        let scoped = ScopedApi { scope: self.scope, ..self.unscoped };
        let added = scoped.add_to(&self.present, branch, written, Some(&self.joiner)).await;
        let (is_added, known) = self.scope.hidden(added)?;
        Ok((is_added, self.own_part(known)))
    }

    /// Adds a branch that the service prepares in its own database connection.
    pub async fn add_session(
        &self,
        wanted: wire::SessionBranch,
        permit: &dyn Permit,
    ) -> Result<AddedSession, Problem> {
        self.scope.check_resource("resource", &wanted.resource)?;
        self.unscoped.make_room(&self.present.gid, permit).await?;
        let added = self.unscoped.add_session_to(&self.present, wanted, Some(&self.joiner)).await;
        Ok(match self.scope.hidden(added)? {
            AddedSession::NotTaken(known) => AddedSession::NotTaken(self.own_part(*known).into()),
            AddedSession::Ready(mut session) => {
                // The service responds before the decision, so it cannot commit the branch itself.
                session.commit.clear();
                AddedSession::Ready(session)
            }
        })
    }

    /// Aborts the transaction.
    pub async fn abort(
        &self,
        wanted: wire::AbortTransaction,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        // Unlike the owner, a service cannot know that it has not committed in the lost period.
        if self.unscoped.api.runs.held(&self.present.gid).await?.is_some() {
            return Ok(self.own_part(view::recorded(&self.present.gid)));
        }
        let command = OperatorCommand::AbortWith(wanted);
        match self.scope.hidden(self.unscoped.command(&self.present.gid, command, by).await) {
            Ok(known) => Ok(self.own_part(known)),
            Err(mut problem) => {
                let known = &mut problem.wire_mut().transaction;
                *known = known.take().map(|known| self.own_part(*known).into());
                Err(problem)
            }
        }
    }

    /// Reduces a transaction to its outcome and the branches that this service has added.
    fn own_part(&self, known: wire::Transaction) -> wire::Transaction {
        let wire::Transaction { gid, outcome, state, mut reason, mut branches, .. } = known;
        branches.retain(|branch| branch.joined_by.as_ref() == Some(&self.joiner.call));
        if let Some(reason) = &mut reason
            && branches.iter().all(|own| Some(&own.name) != reason.branch.as_ref())
        {
            (reason.branch, reason.body) = (None, None);
            reason.message = "the transaction is aborted; its owner can see why".into();
        }
        let bare = view::unknown(&gid);
        wire::Transaction { outcome, state, reason, branches, joinable: true, ..bare }
    }
}
