//! Commands of operators.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde::Serialize;

use crate::{
    Error, Handfast, Outcome,
    connection::{
        http,
        link::{escape, json},
    },
    wire::{
        self, Because, Bulk, BulkDone, BulkEdit, BulkResolve, BulkRestart, BulkRestarted, DryRun,
        Edit, Reconcile, Reconciled, Rerun, Resolve, Restart, Restarted, RetryNow,
    },
};

/// A command to a transaction. [`Handfast::dry_run`] returns what it would do.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Commits a transaction that is held or open.
    Commit(Because),
    /// Aborts a transaction that is not decided.
    Abort(Because),
    /// Tries unfinished branches now.
    Retry(RetryNow),
    /// Declares how a branch ended, as it was seen at the participant.
    Resolve(Resolve),
    /// Gives a branch other calls.
    Edit(Box<Edit>),
}

impl Handfast {
    /// Commits a transaction that is held or open. If it is already decided, the result is its
    /// outcome.
    ///
    /// # Errors
    /// The command had no effect: for example, the transaction is neither held nor open, or the
    /// node cannot be reached.
    pub async fn commit(&self, gid: &str, reason: &str) -> Result<Outcome, Error> {
        self.decide(gid, "commit", &Because { reason: reason.into() }, Duration::ZERO).await
    }

    /// Aborts a transaction that is not decided. If it is already decided, the result is its
    /// outcome.
    ///
    /// # Errors
    /// The command had no effect: for example, the node does not know the gid, or cannot be
    /// reached.
    pub async fn abort(&self, gid: &str, reason: &str) -> Result<Outcome, Error> {
        self.decide(gid, "abort", &Because { reason: reason.into() }, Duration::ZERO).await
    }

    /// Tries the unfinished branches again now.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn retry(&self, gid: &str, reason: &str) -> Result<wire::Transaction, Error> {
        self.told(gid, "retry", &RetryNow { reason: reason.into(), ..RetryNow::default() }).await
    }

    /// Tries one branch again now.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn retry_branch(
        &self,
        gid: &str,
        branch: &str,
        reason: &str,
    ) -> Result<wire::Transaction, Error> {
        let (branch, reason) = (Some(branch.into()), reason.into());
        self.told(gid, "retry", &RetryNow { branch, reason }).await
    }

    /// Tries one branch again now, under a new idempotency key. Use it for a service that remembers
    /// an error and repeats it. What was done under the old key may be done again.
    ///
    /// # Errors
    /// The node did not confirm the command. If it is sent again, the call gets another new key, so
    /// the client does not repeat it after a lost answer.
    pub async fn retry_with_fresh_key(
        &self,
        gid: &str,
        branch: &str,
        reason: &str,
    ) -> Result<wire::Transaction, Error> {
        let (branch, reason) = (Some(branch.into()), reason.into());
        let retry = RetryNow { branch, reason };
        self.asked_once(format!("{}?fresh_key=true", word(gid, "retry")), json(&retry)).await
    }

    /// Returns what [`retry_with_fresh_key`](Self::retry_with_fresh_key) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_retry_with_fresh_key(
        &self,
        gid: &str,
        branch: &str,
        reason: &str,
    ) -> Result<DryRun, Error> {
        let (branch, reason) = (Some(branch.into()), reason.into());
        let retry = RetryNow { branch, reason };
        let path = format!("{}?fresh_key=true&dry_run=true", word(gid, "retry"));
        self.asked(path, json(&retry)).await
    }

    /// Gives a branch other calls, and tries it again.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn edit(&self, gid: &str, edit: &Edit) -> Result<wire::Transaction, Error> {
        self.told(gid, "edit", edit).await
    }

    /// Declares how a branch ended, as an operator saw it at the participant.
    ///
    /// # Errors
    /// A later branch would lack a value of the step's `output`, or the node did not confirm the
    /// command. It is safe to send it again.
    pub async fn resolve(&self, gid: &str, resolve: &Resolve) -> Result<wire::Transaction, Error> {
        self.told(gid, "resolve", resolve).await
    }

    /// Declares how a branch ended, even if it can still end by itself. Handfast then continues to
    /// tell the branch to end in this way. If its database has ended it in the other way, the
    /// transaction is mixed.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn resolve_anyway(
        &self,
        gid: &str,
        resolve: &Resolve,
    ) -> Result<wire::Transaction, Error> {
        self.asked(format!("{}?anyway=true", word(gid, "resolve")), json(resolve)).await
    }

    /// Repeats the work of branches that their databases have lost. Nothing is done twice.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn rerun(&self, gid: &str, rerun: &Rerun) -> Result<wire::Transaction, Error> {
        self.told(gid, "rerun", rerun).await
    }

    /// Returns what [`rerun`](Self::rerun) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_rerun(&self, gid: &str, rerun: &Rerun) -> Result<DryRun, Error> {
        self.asked(format!("{}?dry_run=true", word(gid, "rerun")), json(rerun)).await
    }

    /// Moves the time at which a wait ends or times out, or at which a delayed delivery leaves.
    ///
    /// # Errors
    /// The branch does not wait, or the node did not confirm the command. It is safe to send it
    /// again.
    pub async fn reschedule(
        &self,
        gid: &str,
        reschedule: &wire::Reschedule,
    ) -> Result<wire::Transaction, Error> {
        self.told(gid, "reschedule", reschedule).await
    }

    /// Returns what [`reschedule`](Self::reschedule) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_reschedule(
        &self,
        gid: &str,
        reschedule: &wire::Reschedule,
    ) -> Result<DryRun, Error> {
        self.asked(format!("{}?dry_run=true", word(gid, "reschedule")), json(reschedule)).await
    }

    /// Moves the deadline of a run that is not decided.
    ///
    /// # Errors
    /// No deadline can abort the run, or the node did not confirm the command. If it is sent again,
    /// the deadline may move twice, so the client does not repeat it after a lost answer.
    pub async fn extend(
        &self,
        gid: &str,
        extend: &wire::Extend,
    ) -> Result<wire::Transaction, Error> {
        self.asked_once(word(gid, "extend"), json(extend)).await
    }

    /// Returns what [`extend`](Self::extend) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_extend(&self, gid: &str, extend: &wire::Extend) -> Result<DryRun, Error> {
        self.asked(format!("{}?dry_run=true", word(gid, "extend")), json(extend)).await
    }

    /// Returns what [`resolve_anyway`](Self::resolve_anyway) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_resolve_anyway(&self, gid: &str, resolve: &Resolve) -> Result<DryRun, Error> {
        let path = format!("{}?anyway=true&dry_run=true", word(gid, "resolve"));
        self.asked(path, json(resolve)).await
    }

    /// Repeats the work of lost branches in many transactions.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn rerun_all(&self, bulk: &Bulk) -> Result<BulkDone, Error> {
        self.send_bulk("rerun", json(bulk)).await
    }

    /// Compares one page of the transactions that ended at a resource with its data.
    ///
    /// # Errors
    /// There is no such resource, or the resource or the node did not answer. It is safe to repeat
    /// the call.
    pub async fn reconcile(&self, resource: &str, page: &Reconcile) -> Result<Reconciled, Error> {
        self.asked(format!("/v1/resources/{}:reconcile", escape(resource)), json(page)).await
    }

    /// What the node cannot know after a restore or another loss.
    ///
    /// # Errors
    /// The node did not answer.
    pub async fn loss(&self) -> Result<wire::Loss, Error> {
        self.link.read("/v1/loss".into()).await
    }

    /// Lets a node that is on hold after a loss grant locks, and run new keys and transactions.
    /// Returns what it still cannot know.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn resume(&self, reason: &str) -> Result<wire::Loss, Error> {
        self.asked("/v1/loss:resume".into(), json(&Because { reason: reason.into() })).await
    }

    /// Lets a node start that is on hold because its data directory is a copy. The original must
    /// not have run since it was copied, and must never run again.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn resume_moved(&self, reason: &str) -> Result<wire::Loss, Error> {
        let command = wire::EndHold { reason: reason.into(), moved: true };
        self.asked("/v1/loss:resume".into(), json(&command)).await
    }

    /// Commits or rolls back the prepared branches of a run that the node's log has lost.
    ///
    /// # Errors
    /// The command was refused, or the node did not confirm it: then see [`Handfast::loss`].
    pub async fn end_branches(
        &self,
        wanted: &wire::EndBranches,
    ) -> Result<wire::EndedBranches, Error> {
        self.asked_once("/v1/loss:end".into(), json(wanted)).await
    }

    /// Returns what a command would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_run(&self, gid: &str, command: &Command) -> Result<DryRun, Error> {
        let (verb, body) = match command {
            Command::Commit(because) => ("commit", json(because)),
            Command::Abort(because) => ("abort", json(because)),
            Command::Retry(retry) => ("retry", json(retry)),
            Command::Resolve(resolve) => ("resolve", json(resolve)),
            Command::Edit(edit) => ("edit", json(edit)),
        };
        self.asked(format!("{}?dry_run=true", word(gid, verb)), body).await
    }

    /// Tries the unfinished branches of many transactions again now.
    ///
    /// # Errors
    /// The node did not confirm the command; some transactions may have received it. It is safe to
    /// send it again. The client does not, because the result would lack those that have ended.
    pub async fn retry_all(&self, bulk: &Bulk) -> Result<BulkDone, Error> {
        self.send_bulk("retry", json(bulk)).await
    }

    /// Commits many transactions that are held or open.
    ///
    /// # Errors
    /// The node did not confirm the command; some transactions may have received it. The client
    /// does not repeat it after a lost answer, because the filter may select others by then.
    pub async fn commit_all(&self, bulk: &Bulk) -> Result<BulkDone, Error> {
        self.send_bulk("commit", json(bulk)).await
    }

    /// Aborts many transactions that are not decided.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn abort_all(&self, bulk: &Bulk) -> Result<BulkDone, Error> {
        self.send_bulk("abort", json(bulk)).await
    }

    /// Gives the same new calls to a branch of many transactions.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn edit_all(&self, bulk: &BulkEdit) -> Result<BulkDone, Error> {
        self.send_bulk("edit", json(bulk)).await
    }

    /// Declares how branches of many transactions ended, as an operator saw them.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn resolve_all(&self, bulk: &BulkResolve) -> Result<BulkDone, Error> {
        self.send_bulk("resolve", json(bulk)).await
    }

    /// Moves the deadlines of many runs.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn extend_all(&self, bulk: &wire::BulkExtend) -> Result<BulkDone, Error> {
        self.send_bulk("extend", json(bulk)).await
    }

    /// Begins the next try of an aborted saga, with its input and labels. At most one try commits.
    /// The [cautions](Restarted::cautions) do not stop it, so make a dry run first.
    ///
    /// # Errors
    /// The run cannot be restarted, or the node did not confirm the command. It is safe to send it
    /// again.
    pub async fn restart(&self, gid: &str, restart: &Restart) -> Result<Restarted, Error> {
        self.asked(word(gid, "restart"), json(restart)).await
    }

    /// Returns what [`restart`](Self::restart) would do. Nothing happens.
    ///
    /// # Errors
    /// The command would be refused, or the node did not answer.
    pub async fn dry_restart(&self, gid: &str, restart: &Restart) -> Result<Restarted, Error> {
        self.asked(format!("{}?dry_run=true", word(gid, "restart")), json(restart)).await
    }

    /// Restarts one page of the aborted sagas that match the filter. Runs that have a caution are
    /// left out.
    ///
    /// # Errors
    /// As [`commit_all`](Self::commit_all).
    pub async fn restart_all(&self, bulk: &BulkRestart) -> Result<BulkRestarted, Error> {
        let body = json(bulk);
        self.link.parsed(self.link.post_slow_once("/v1/transactions:restart".into(), body).await)
    }

    /// `own` is the time that the node itself may need before it answers.
    pub(crate) async fn decide(
        &self,
        gid: &str,
        verb: &str,
        body: &(impl Serialize + Sync),
        own: Duration,
    ) -> Result<Outcome, Error> {
        let call = self.tell(word(gid, verb), json(body), own).await;
        self.outcome_of(gid, call)
    }

    async fn told<B: Serialize>(
        &self,
        gid: &str,
        verb: &str,
        body: &B,
    ) -> Result<wire::Transaction, Error> {
        self.asked(word(gid, verb), json(body)).await
    }

    async fn asked<T>(&self, path: String, body: Bytes) -> Result<T, Error>
    where
        T: serde::de::DeserializeOwned,
    {
        let call = self.link.call_within(Method::POST, path, Some(body), Duration::ZERO).await;
        self.link.parsed(call)
    }

    async fn send_bulk(&self, verb: &str, body: Bytes) -> Result<BulkDone, Error> {
        self.link.parsed(self.link.post_slow_once(format!("/v1/transactions:{verb}"), body).await)
    }

    async fn asked_once<T>(&self, path: String, body: Bytes) -> Result<T, Error>
    where
        T: serde::de::DeserializeOwned,
    {
        self.link
            .parsed(self.link.call_once(Method::POST, path, Some(body), self.link.timeout).await)
    }

    /// Sends a decision about a transaction that has begun, so it never fails fast.
    pub(crate) async fn tell(&self, path: String, body: Bytes, own: Duration) -> http::Call {
        self.link.with_retries().call_within(Method::POST, path, Some(body), own).await
    }
}

pub(crate) fn word(gid: &str, verb: &str) -> String {
    format!("/v1/transactions/{}:{verb}", escape(gid))
}
