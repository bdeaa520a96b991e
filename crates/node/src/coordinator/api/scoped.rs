//! Transactions and resources as one token may use and see them.
//!
//! Each request is checked against the token's scope before it is passed on, and the names of
//! others are taken out of its answer. Without a scope, nothing is looked at.

use handfast_core::transaction::{Live, Saved};
use handfast_wire as wire;

use super::{
    at_holder::ShowTransaction,
    bulk::{self, BulkCommand},
    search,
};
use crate::{
    context::Permit,
    coordinator::{
        isolation::sessions::AddedSession,
        model::{
            checks::Trace,
            requests::{Begin, Rejected},
        },
        transactions::{OperatorCommand, Transactions, bad_query},
    },
    problem::{Problem, codes},
    scope::{Hide, Scope},
};

/// [`Transactions`] within a scope. Each method is the one of the same name there. It also fails
/// with `out_of_scope`, and then nothing has happened.
#[derive(Clone, Copy)]
pub struct Scoped<'a> {
    pub(crate) all: &'a Transactions,
    pub(crate) scope: &'a Scope,
}

/// What decides whether a transaction is in a scope, besides its gid.
struct Content {
    saga: Option<String>,
    /// The name and the resource of each branch.
    branches: Vec<(String, String)>,
    asked: Option<String>,
}

impl Content {
    fn of((saved, live): (Saved, Live)) -> Option<Self> {
        let (plan, branches) = match (saved.known, live.voting) {
            (Some(known), _) => {
                (known.plan, known.branches.into_iter().map(|it| (it.name, it.resource)).collect())
            }
            (None, Some(voting)) => {
                let branches = voting.branches.iter();
                (
                    voting.plan.clone(),
                    branches.map(|it| (it.name.clone(), it.resource.clone())).collect(),
                )
            }
            (None, None) => return None,
        };
        let terms = plan.as_ref().map(|plan| &plan.terms);
        let asked = terms.and_then(|terms| Some(terms.ask.as_ref()?.resource.clone()));
        Some(Self { saga: terms.and_then(|terms| terms.saga.clone()), branches, asked })
    }

    fn resources(&self) -> impl Iterator<Item = &str> {
        self.branches.iter().map(|(_, resource)| resource.as_str()).chain(self.asked.as_deref())
    }

    fn is_in(&self, scope: &Scope, gid: &str) -> bool {
        scope.has_transaction(gid, self.saga.as_deref(), self.resources())
    }
}

impl Transactions {
    /// These transactions, for a token with this scope.
    pub fn within<'a>(&'a self, scope: &'a Scope) -> Scoped<'a> {
        Scoped { all: self, scope }
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's comment has them")]
impl Scoped<'_> {
    /// Runs a transaction. A gid that the node makes begins with the first prefix.
    pub async fn begin(
        self,
        mut wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        if self.scope.is_all() {
            return self.all.begin(wanted, trace, permit).await;
        }
        // Boxed, because every request holds this future.
        let scoped = Box::pin(async move {
            self.scope.check_begin(&wanted)?;
            self.all.check_active().await?;
            // Other requests attach only to a transaction with their own branches.
            if let Some(gid) = wanted.gid.as_deref().filter(|_| wanted.open)
                && self.scope.resources().is_some()
                && self.content(gid).await?.is_some_and(|it| !it.is_in(self.scope, gid))
            {
                return Err(Rejected::OtherContent.into());
            }
            let is_new = crate::context::fill_gid(&mut wanted.gid, self.scope, permit);
            if wanted.isolation == Some(wire::TransactionIsolation::Snapshot) {
                return self.all.begin(wanted, trace, permit).await;
            }
            let begin = self.all.checked_begin(wanted, trace, permit)?;
            self.all.run_under(Begin { is_new, ..begin }, trace).await
        });
        self.scope.hidden(scoped.await)
    }

    /// A page of transactions, the newest first.
    pub async fn list(self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Problem> {
        self.all.check_active().await?;
        self.all.check_limit(filter.limit)?;
        let page = self.all.coordinator().list_within(filter, self.scope).await;
        self.scope.hidden(page.map_err(bad_query))
    }

    /// The current state of a transaction; for an operator `with_values`.
    pub async fn show(self, gid: &str, with_values: bool) -> Result<wire::Transaction, Problem> {
        if let Some(shares) = self.all.coordinator().shares() {
            self.scope.check_name("gid", gid)?;
            self.all.check_about(gid).await?;
            let scope = self.scope.clone();
            return ShowTransaction { gid: gid.into(), scope, with_values }.ask(shares).await;
        }
        self.check_gid(gid).await?;
        self.scope.hidden(match with_values {
            true => self.all.show_with_values(gid).await,
            false => self.all.show(gid).await,
        })
    }

    /// Adds a branch to an open transaction.
    pub async fn add(
        self,
        gid: &str,
        branch: wire::Branch,
    ) -> Result<(bool, wire::Transaction), Problem> {
        self.scope.check_text(&[], std::slice::from_ref(&branch))?;
        self.check_gid(gid).await?;
        self.scope.hidden(self.all.add(gid, branch).await)
    }

    /// Adds a branch that the application prepares in its own connection.
    pub async fn add_session(
        self,
        gid: &str,
        wanted: wire::SessionBranch,
        permit: &dyn Permit,
    ) -> Result<AddedSession, Problem> {
        self.scope.check_resource("resource", &wanted.resource)?;
        self.make_room(gid, permit).await?;
        self.scope.hidden(self.all.add_session(gid, wanted).await)
    }

    /// Lets a request about this transaction wait without taking the place of others.
    pub async fn make_room(self, gid: &str, permit: &dyn Permit) -> Result<(), Problem> {
        self.check_gid(gid).await?;
        self.all.make_room(gid, permit).await
    }

    /// Gives a transaction a command.
    pub async fn command(
        self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.check_command(gid, &command).await?;
        self.scope.hidden(self.all.command(gid, command, by).await)
    }

    /// What a command would do.
    pub async fn dry_run(
        self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::DryRun, Problem> {
        self.check_command(gid, &command).await?;
        self.scope.hidden(self.all.dry_run(gid, command, by).await)
    }

    /// Gives a command to one page of the transactions in scope.
    pub async fn bulk(self, command: BulkCommand, by: &str) -> Result<wire::BulkDone, Problem> {
        if let BulkCommand::Edit(edit) = &command {
            self.scope.check_text(&[], std::slice::from_ref(&edit.branch))?;
        }
        bulk::give(self, command, by).await
    }

    /// Sends a signal.
    pub async fn signal(
        self,
        gid: &str,
        signal: wire::SendSignal,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_gid(gid).await?;
        self.all.signal(gid, signal, by).await
    }

    /// Reports how a call ended. That is the word of the step's resource, so the token needs the
    /// resource: who may only run a saga cannot say that its payment is done.
    pub async fn reply(
        self,
        gid: &str,
        mut reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        if let Some(content) = self.checked(gid).await? {
            let known = self.all.coordinator().recorded(gid).await?;
            let named = known.and_then(|known| self.all.named(&known, &reply.branch));
            reply.branch = named.unwrap_or(reply.branch);
            let step = content.branches.iter().find(|(name, _)| *name == reply.branch);
            let (_, resource) = step.ok_or(Rejected::NoSuchBranch)?;
            self.scope.check_resource("branch", resource)?;
        }
        self.all.reply(gid, reply, by).await
    }

    /// Cancels a delayed delivery.
    pub async fn cancel(
        self,
        gid: &str,
        cancel: wire::CancelDelivery,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.check_gid(gid).await?;
        self.all.cancel(gid, cancel, by).await
    }

    /// The token's resources.
    pub async fn resources(self) -> Vec<wire::Resource> {
        let mut resources = self.all.resources().await;
        resources.retain(|resource| self.scope.has_resource(&resource.name));
        resources.iter_mut().for_each(|resource| resource.hide(self.scope));
        resources
    }

    /// Checks a resource.
    pub async fn check_resource(self, name: &str) -> Result<Vec<wire::Finding>, Problem> {
        self.scope.check_resource("name", name)?;
        self.all.check_resource(name).await
    }

    /// Whether a transaction that exists is in scope.
    pub(crate) async fn has(self, gid: &str) -> Result<bool, Problem> {
        let checked = match self.all.coordinator().shares().and(self.scope.resources()) {
            Some(_) => search::promptly(self.show(gid, false)).await.map(drop),
            None => self.check_gid(gid).await,
        };
        match checked {
            Err(problem) if matches!(problem.wire().status, 403 | 404) => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    async fn check_command(self, gid: &str, command: &OperatorCommand) -> Result<(), Problem> {
        if let OperatorCommand::Edit(edit) = command {
            self.scope.check_text(&[], std::slice::from_ref(&edit.branch))?;
        }
        self.check_told(gid, matches!(command, OperatorCommand::Rerun(_))).await
    }

    /// Checks a command. A rerun sends statements again, so it needs their resources.
    pub(crate) async fn check_told(self, gid: &str, is_rerun: bool) -> Result<(), Problem> {
        let content = self.checked(gid).await?;
        if is_rerun && content.is_some_and(|it| !self.scope.has_resources(it.resources())) {
            let detail = "`:rerun` sends statements, and needs all resources of the transaction";
            return Err(self.scope.no_resource(detail.into()));
        }
        Ok(())
    }

    async fn check_gid(self, gid: &str) -> Result<(), Problem> {
        self.checked(gid).await.map(drop)
    }

    /// Checks that a transaction is in scope. Returns its content, if that had to be looked at.
    async fn checked(self, gid: &str) -> Result<Option<Content>, Problem> {
        self.scope.check_name("gid", gid)?;
        if self.scope.resources().is_none() {
            return Ok(None);
        }
        self.all.check_about(gid).await?;
        let content = Box::pin(self.content(gid)).await?;
        let missing =
            || self.all.coordinator().inner.loss.explain(Rejected::NoSuchTransaction.into());
        match content {
            Some(content) if content.is_in(self.scope, gid) => Ok(Some(content)),
            // Others use the same gids, so the answer must not tell whether one is taken.
            _ if self.scope.prefixes().is_none() => Err(missing().cure(
                "Check the gid. A transaction outside the token's scope gets this answer too: only \
                 a token without a scope can tell that it did not commit.",
            )),
            None => Err(missing()),
            // The token may have begun it under a wider scope, and "not known" means "not done".
            Some(_) => {
                let detail = "`gid`: the transaction uses a resource or saga outside the scope";
                Err(Problem::new(&codes::OUT_OF_SCOPE, detail))
            }
        }
    }

    async fn content(self, gid: &str) -> Result<Option<Content>, Rejected> {
        let coordinator = self.all.coordinator();
        let look = async || Ok::<_, Rejected>(coordinator.look(gid).await?.and_then(Content::of));
        if let Some(content) = look().await? {
            return Ok(Some(content));
        }
        // It may have moved from the queue to its machine meanwhile.
        let Some(queued) = coordinator.inner.admission.queued(gid) else { return look().await };
        let content = Content { saga: None, branches: queued.branches.to_vec(), asked: None };
        if self.scope.sagas().is_some() && !content.is_in(self.scope, gid) {
            // The queue does not know whether it is the run of a listed saga.
            return Err(Rejected::Overloaded("the transaction waits for its turn".into()));
        }
        Ok(Some(content))
    }
}

impl Hide for AddedSession {
    fn hide(&mut self, scope: &Scope) {
        if let Self::NotTaken(known) = self {
            known.hide(scope);
        }
    }
}
