//! Starts of sagas that happen if and only if a transaction commits.

use serde_json::json;
use tokio::task::futures::TaskLocalFuture;

use super::strings;
use crate::{
    Error, Handfast, Value, path_segment,
    wire::{Branch, Call, RunSaga, header},
};

tokio::task_local! {
    /// Whether the code of a block or of a joined request runs.
    static IN_BLOCK: bool;
    /// The gid of the run whose step runs.
    static PARENT: Option<String>;
}

/// Runs a step of the run `gid`, which becomes the parent of the sagas that it starts.
#[cfg(feature = "worker")]
pub(crate) fn as_parent<F: Future>(
    gid: Option<String>,
    function: F,
) -> TaskLocalFuture<Option<String>, F> {
    PARENT.scope(gid, function)
}

impl Handfast {
    /// The same client for the work of a step of the transaction `gid`. A bulk restart leaves the
    /// sagas that it starts to that parent. Inside a worker's function, this is not needed.
    pub fn with_parent(&self, gid: &str) -> Self {
        let mut client = self.clone();
        if let Ok(value) = gid.try_into() {
            client.link.headers.insert(header::PARENT, value);
        }
        client
    }

    /// The parent of the sagas that this client starts now.
    pub(crate) fn parent(&self) -> Option<String> {
        let given = self.link.headers.get(header::PARENT).and_then(|it| it.to_str().ok());
        given.map(String::from).or_else(|| PARENT.try_with(Clone::clone).ok().flatten())
    }
}

/// A branch of a definition that starts `saga` after the decision to commit. `run` needs a gid, and
/// takes no `wait` or `ack`. Its strings are templates, like all of a definition: `ship-{{gid}}`.
///
/// For users' text, use [`Open::start_saga`](crate::Open::start_saga).
pub fn start_branch(branch: &str, saga: &str, run: &RunSaga) -> Branch {
    branch_with_body(branch, saga, json!(run))
}

/// A start whose plain strings arrive unchanged, as those of [`Sagas::run`](crate::Sagas::run) do.
pub(crate) fn literal_branch(branch: &str, saga: &str, run: &RunSaga) -> Branch {
    let mut body = json!(run);
    strings::make_literal(&mut body);
    branch_with_body(branch, saga, body)
}

fn branch_with_body(branch: &str, saga: &str, body: Value) -> Branch {
    let call = format!("START /{}", path_segment(saga));
    Branch::deliver(branch, "sagas", Call::from(call.as_str()).body(body))
}

/// Runs `work` as if it were outside the block around it. It may then start a saga through the
/// client, and that run goes on even if the block rolls back.
pub fn outside_transaction<F: IntoFuture>(work: F) -> impl Future<Output = F::Output> {
    IN_BLOCK.scope(false, work.into_future())
}

/// Marks `block` as the code of a transaction, for [`check_not_in_block`].
pub(crate) fn in_block<F: Future>(block: F) -> TaskLocalFuture<bool, F> {
    IN_BLOCK.scope(true, block)
}

/// Refuses a start that would survive the rollback of the block around it.
pub(crate) fn check_not_in_block(saga: &str) -> Result<(), Error> {
    if !IN_BLOCK.try_get().unwrap_or(false) {
        return Ok(());
    }
    Err(Error::Setup(format!(
        "the saga `{saga}` is started inside a transaction's block, and would run even if the \
         block rolls back. To start it with the commit, use `tx.start_saga` or `with_commit`; to \
         start it in any case, wrap the call in `outside_transaction`"
    )))
}
