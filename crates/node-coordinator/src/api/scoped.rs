//! Defines [`ScopedApi`], the handle through which one token uses transactions and resources, and
//! its checks of access. A *scope* limits a token to some resources, sagas and gid prefixes, so
//! that teams can share a node.
//!
//! Each request is checked against the scope before it is passed on, and names outside the scope
//! are removed from its response. For a token without a scope, no transaction has to be looked up
//! for this.

use std::sync::Arc;

use handfast_core::{
    id::check_name,
    transaction::{Live, Saved},
};
use handfast_node_base::{
    platform::{
        context::Permit,
        scope::{Hide, Scope},
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{
    Api,
    search::with_lookup_timeout,
    sessions::AddedSession,
    transactions::{OperatorCommand, note_gid},
};
use crate::model::{
    Rejected,
    checks::{Rules, Trace},
};

/// The requests about transactions, as a token with one scope may make them. Each method also
/// fails with `out_of_scope`, and then nothing has happened.
#[derive(Clone, Copy)]
pub struct ScopedApi<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) rules: &'a Rules,
    pub(super) scope: &'a Scope,
    pub(super) trace: Option<&'a Trace>,
}

impl<'a> ScopedApi<'a> {
    /// The same, with other limits for what a request contains.
    pub fn with_rules(self, rules: &'a Rules) -> Self {
        Self { rules, ..self }
    }
}

/// What decides whether a transaction is in a scope, besides its gid.
pub(super) struct SagaAndResources {
    saga: Option<String>,
    /// The name and the resource of each branch, but for those that other services have added.
    pub(super) branches: Vec<(String, String)>,
    /// The resource that is asked whether the caller's local transaction has committed.
    asked: Option<String>,
}

impl SagaAndResources {
    fn of((saved, live): (Saved, Live)) -> Option<Self> {
        let (plan, branches): (_, Vec<_>) = match (saved.known, live.voting) {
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
        let is_own = |at| plan.as_ref().is_none_or(|plan| !plan.is_joined(at));
        let branches =
            (0..).zip(branches).filter(|(at, _)| is_own(*at)).map(|(_, it)| it).collect();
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

impl<'a> ScopedApi<'a> {
    pub(crate) fn new(api: &'a Arc<Api>, rules: &'a Rules, scope: &'a Scope) -> Self {
        Self { api, rules, scope, trace: None }
    }

    /// Sets the trace for the spans of a leased transaction, which has no request that begins it.
    #[must_use]
    pub fn with_trace(self, trace: &'a Trace) -> Self {
        Self { trace: Some(trace), ..self }
    }

    /// Gives a new transaction a gid in the scope, if it has none. Returns whether that is new.
    pub(super) async fn fill_gid(
        self,
        wanted: &mut wire::BeginTransaction,
        permit: &dyn Permit,
    ) -> Result<bool, Problem> {
        // Other requests attach only to a transaction with their own branches.
        if let Some(gid) = wanted.gid.as_deref().filter(|_| wanted.open)
            && self.scope.resources().is_some()
            && self.content(gid).await?.is_some_and(|it| !it.is_in(self.scope, gid))
        {
            return Err(Rejected::OtherContent.into());
        }
        Ok(handfast_node_base::platform::context::fill_gid(&mut wanted.gid, self.scope, permit))
    }

    /// Whether a transaction that exists is in scope.
    pub async fn has(self, gid: &str) -> Result<bool, Problem> {
        let checked = match self.scope.resources().is_some() && !self.api.role.holds(gid) {
            true => with_lookup_timeout(self.show(gid, false)).await.map(drop),
            false => self.content_in_scope(gid).await.map(drop),
        };
        match checked {
            Err(problem) if matches!(problem.wire().status, 403 | 404) => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// The checks of a request about one transaction that do not need the transaction's state.
    pub(super) async fn check_gid(self, gid: &str) -> Result<(), Problem> {
        self.scope.check_name("gid", gid)?;
        self.api.role.ownership().check_for_open_work().await?;
        check_name(gid).map_err(|problem| {
            Problem::new(&codes::NO_SUCH_TRANSACTION, format!("no gid is {gid:?}: {problem}"))
        })?;
        note_gid(gid);
        Ok(())
    }

    /// All checks of a request about one transaction.
    pub(super) async fn check_transaction(
        self,
        gid: &str,
    ) -> Result<Option<SagaAndResources>, Problem> {
        self.check_gid(gid).await?;
        self.content_in_scope(gid).await
    }

    pub(super) async fn check_command(
        self,
        gid: &str,
        command: &OperatorCommand,
    ) -> Result<(), Problem> {
        if let OperatorCommand::Edit(edit) = command {
            self.scope.check_text(&[], std::slice::from_ref(&edit.branch))?;
        }
        let content = self.check_transaction(gid).await?;
        self.check_rerun(content.filter(|_| matches!(command, OperatorCommand::Rerun(_))))
    }

    /// A rerun sends statements again, so it needs their resources.
    pub(super) fn check_rerun(self, content: Option<SagaAndResources>) -> Result<(), Problem> {
        if content.is_some_and(|it| !self.scope.has_resources(it.resources())) {
            let detail = "`:rerun` sends statements, and needs all resources of the transaction";
            return Err(self.scope.no_resource(detail.into()));
        }
        Ok(())
    }

    /// Checks that a transaction is in scope. Returns its saga and resources, if the check had to
    /// read them.
    pub(super) async fn content_in_scope(
        self,
        gid: &str,
    ) -> Result<Option<SagaAndResources>, Problem> {
        self.scope.check_name("gid", gid)?;
        if self.scope.resources().is_none() {
            return Ok(None);
        }
        self.check_gid(gid).await?;
        let missing = || self.explain(Rejected::NoSuchTransaction);
        match Box::pin(self.content(gid)).await? {
            Some(content) if content.is_in(self.scope, gid) => Ok(Some(content)),
            // Other tokens use the same gids, so the response must not tell whether a gid is taken.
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

    async fn content(self, gid: &str) -> Result<Option<SagaAndResources>, Rejected> {
        let api = self.api;
        let look =
            async || Ok::<_, Rejected>(api.runs.look(gid).await?.and_then(SagaAndResources::of));
        if let Some(content) = look().await? {
            return Ok(Some(content));
        }
        // It may have moved from the queue to its machine meanwhile.
        let Some(queued) = api.isolation.admission().queued(gid) else { return look().await };
        let content =
            SagaAndResources { saga: None, branches: queued.branches.to_vec(), asked: None };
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
