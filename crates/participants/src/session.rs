//! Session branches: the application works and prepares in its own connection.
//!
//! It first inserts the branch's mark, and a second row: the **gate**. An abort inserts the gate
//! alone. That cannot succeed while the application's transaction is open or prepared, and after it
//! no such transaction can begin. A gate's name is no branch id, so nobody takes it for a commit,
//! and it begins like one, so it is removed with the marks.

use std::{fmt::Display, time::Duration};

use handfast_core::vote::{Ack, Cause, Refusal};
use tokio::time::sleep;

use crate::{
    Finding, Level, Prepared, Unreachable,
    refusal::{NOT_PREPARED, WRONG_WORK, refusal},
};

/// Most time of a session's work. Its age counts from the vote, and that of its mark from the
/// beginning: they must differ by less than marks outlast what they prove.
pub(crate) const SESSION_MAX: Duration = Duration::from_secs(3600);

/// The answer to an abort while the application holds the branch, and may not be cut off.
pub(crate) const HELD: Ack = Ack::InProgress(250);

/// The pauses of [`await_own_rollback`], which add up to 100 ms.
const ROLLBACK_PAUSES_MS: [u64; 4] = [5, 15, 30, 50];

/// Gives an application a moment to leave an aborted branch, before its connection is ended.
///
/// An application often learns of an abort just as the node does, from a refused step or a failed
/// call. A server cannot check a connection's branch and end that connection in one step. So
/// without this wait, the node could end a connection that is already back in its pool.
pub(crate) async fn await_own_rollback<F: Future<Output = Result<bool, Unreachable>>>(
    has_branch: impl Fn() -> F,
) -> Result<(), Unreachable> {
    for pause_ms in ROLLBACK_PAUSES_MS {
        if !has_branch().await? {
            break;
        }
        sleep(Duration::from_millis(pause_ms)).await;
    }
    Ok(())
}

/// Why `begin` fails. MariaDB and MySQL cut such a message at a comma.
pub(crate) const ELSEWHERE: &str = "Handfast: this connection leads to another server or database \
                                    than the resource of the branch";
pub(crate) const LATE: &str = "Handfast: the deadline of the transaction has passed";
pub(crate) const READ_ONLY: &str =
    "Handfast: this server is read-only like an old primary after a switch-over";
pub(crate) const TAKEN: &str = "Handfast: another connection has this branch";

/// The statements of a session branch. None has parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionSql {
    /// The dialect: `postgres` or `mysql`.
    pub database: &'static str,
    /// Sent before the work.
    pub begin: Vec<String>,
    /// Sent after the work.
    pub prepare: Vec<String>,
    /// Sent instead of `prepare`, to give up.
    pub rollback: Vec<String>,
    /// Whether the connection must be closed after `prepare`.
    pub close: bool,
    /// If there are any, they can be sent after `prepare` instead of closing.
    pub reset: Vec<String>,
    /// If there are any, the application can keep the connection, and commit with these.
    pub commit: Vec<String>,
}

pub(crate) fn not_taken() -> Refusal {
    refusal(WRONG_WORK, Cause::Request, "an application cannot prepare a branch there")
}

/// Who has prepared a transaction under the id of a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preparer {
    /// A node, in a connection of its own.
    Node,
    /// An application, or anybody else who may use the database. Where the database does not tell,
    /// this includes the starts of the node that its log knows.
    Other {
        /// Who, as far as the database tells.
        who: String,
        /// Whether the node has the right to commit it or roll it back.
        can_finish: bool,
    },
    /// It is not prepared any more.
    Gone,
}

/// Follows the id of a branch in the name of its gate.
pub(crate) const GATE_END: &str = "_gate";

/// The name of a branch's gate in the marker table.
pub(crate) fn gate(branch: impl Display) -> String {
    format!("{branch}{GATE_END}")
}

/// The vote of a branch that is not prepared as it should be.
pub(crate) fn not_prepared(why: impl Into<String>) -> Prepared {
    Prepared::lost(refusal(NOT_PREPARED, Cause::Request, why))
}

/// The same, if nothing is prepared under its id.
pub(crate) fn nothing_prepared() -> Prepared {
    not_prepared(
        "nothing is prepared under the branch's id: send the statements of `begin` and `prepare` \
         before the commit, and give up after any error in between",
    )
}

/// The same, if what is prepared lacks the mark.
pub(crate) fn unmarked() -> Prepared {
    not_prepared(
        "what is prepared under the branch's id lacks its mark: send the statements of `begin` \
         first, in the same transaction, and outside of any savepoint",
    )
}

/// Adds for whom session branches work to the first finding, which describes the server.
pub(crate) fn report_working(found: &mut [Finding], who: &str) {
    if let Some(server) = found.first_mut() {
        server.message += &format!("; session branches work for {who}");
    }
}

/// The finding that session branches cannot be used, although other branches can.
pub(crate) fn unusable(why: &str, cure: &str) -> Finding {
    let message = format!("session branches cannot be used: {why}");
    Finding::new(Level::Warning, "sessions_unusable", message, cure)
}
