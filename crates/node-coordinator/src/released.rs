//! The released handles and methods that take and return the first forms of the wire's types. Each
//! converts its values, and calls its successor. **Add nothing to this module.**

use std::ops::Deref;

use handfast_node_base::{platform::context::Permit, problem::Problem};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use crate::{
    api::{BulkOperation, OperatorCommand, ScopedApi},
    model::{
        Begin,
        checks::{Rules, Trace},
    },
};

/// [`Transactions`](crate::Transactions) within a scope. Each method is the one of the same name
/// there. It also fails with `out_of_scope`, and then nothing has happened.
#[derive(Clone, Copy)]
pub struct Scoped<'a> {
    api: ScopedApi<'a>,
}

/// The methods whose types have no successor need no conversion.
impl<'a> Deref for Scoped<'a> {
    type Target = ScopedApi<'a>;

    fn deref(&self) -> &ScopedApi<'a> {
        &self.api
    }
}

impl<'a> Scoped<'a> {
    pub(crate) fn new(api: ScopedApi<'a>) -> Self {
        Self { api }
    }

    /// Runs a transaction. A gid that the node makes begins with the first prefix.
    pub async fn begin(
        self,
        wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        self.api.begin(wanted.into(), trace, permit).await.map(Into::into)
    }

    /// Makes an open, joinable transaction of one that has begun under a leased gid.
    pub async fn open_leased(
        self,
        gid: &str,
        wanted: wire::OpenLeased,
        trace: &Trace,
    ) -> Result<wire::Transaction, Problem> {
        self.api.open_leased(gid, wanted, trace).await.map(Into::into)
    }

    /// A page of transactions, the newest first.
    pub async fn list(self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Problem> {
        self.api.list(filter.into()).await.map(Into::into)
    }

    /// The current state of a transaction; for an operator `with_values`.
    pub async fn show(self, gid: &str, with_values: bool) -> Result<wire::Transaction, Problem> {
        self.api.show(gid, with_values).await.map(Into::into)
    }

    /// Adds a branch to an open transaction.
    pub async fn add(
        self,
        gid: &str,
        branch: wire::Branch,
    ) -> Result<(bool, wire::Transaction), Problem> {
        let (is_added, view) = self.api.add(gid, branch, None).await?;
        Ok((is_added, view.into()))
    }

    /// Commits a transaction that is held or open.
    pub async fn commit(
        self,
        gid: &str,
        wanted: wire::CommitTransaction,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.api.commit(gid, wanted, by).await.map(Into::into)
    }

    /// Gives a transaction a command, and returns its state after that.
    pub async fn command(
        self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.api.command(gid, command, by).await.map(Into::into)
    }

    /// Gives a command to one page of the transactions in scope.
    pub async fn bulk(self, command: BulkCommand, by: &str) -> Result<wire::BulkDone, Problem> {
        self.api.bulk(command.into(), by).await
    }

    /// Sends a signal to the wait that has its name.
    pub async fn signal(
        self,
        gid: &str,
        signal: wire::SendSignal,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.api.signal(gid, signal, by).await.map(Into::into)
    }

    /// Reports the result of a call that a service has accepted.
    pub async fn reply(
        self,
        gid: &str,
        reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.api.reply(gid, reply, by).await.map(Into::into)
    }

    /// Cancels a delayed delivery of which no call can have arrived.
    pub async fn cancel(
        self,
        gid: &str,
        cancel: wire::CancelDelivery,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.api.cancel(gid, cancel, by).await.map(Into::into)
    }
}

/// An operator command to one page of the transactions that a filter selects.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BulkCommand {
    /// Commits those that are held or open.
    Commit(wire::Bulk),
    /// Aborts those that are not decided.
    Abort(wire::Bulk),
    /// Tries their waiting branches again now.
    Retry(wire::Bulk),
    /// Gives a branch of each the same new calls.
    Edit(Box<wire::BulkEdit>),
    /// Declares how their stuck branches ended.
    Resolve(wire::BulkResolve),
    /// Repeats the work of their branches that a database has lost.
    Rerun(wire::Bulk),
}

impl From<BulkCommand> for BulkOperation {
    fn from(command: BulkCommand) -> Self {
        match command {
            BulkCommand::Commit(bulk) => Self::Commit(bulk.into()),
            BulkCommand::Abort(bulk) => Self::Abort(bulk.into()),
            BulkCommand::Retry(bulk) => Self::Retry(bulk.into()),
            BulkCommand::Edit(bulk) => Self::Edit(Box::new((*bulk).into())),
            BulkCommand::Resolve(bulk) => Self::Resolve(bulk.into()),
            BulkCommand::Rerun(bulk) => Self::Rerun(bulk.into()),
        }
    }
}

impl Rules {
    /// Converts a request to the types of the core, and checks everything that can be checked
    /// without running it, except for its times. `now_ms` is the time in its messages.
    ///
    /// # Errors
    /// The first error. Nothing has happened.
    pub fn begin(
        &self,
        request: wire::BeginTransaction,
        trace: &Trace,
        now_ms: u64,
    ) -> Result<Begin, Problem> {
        self.check_request(request.into(), trace, now_ms)
    }

    /// Checks a saga's definition against the limits and resources of the node.
    ///
    /// # Errors
    /// The first error.
    pub fn check_saga(&self, definition: &wire::SagaDefinition) -> Result<(), Problem> {
        self.check_definition(&definition.clone().into())
    }
}
