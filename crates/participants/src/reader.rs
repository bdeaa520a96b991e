//! Readers: one state of a participant, kept for as long as it is read.

use std::time::Duration;

use handfast_core::{
    vote::{Cause, Refusal},
    work::{Rows, Sql, Work},
};
use tokio::time::timeout;

use crate::{
    Pending,
    refusal::{SQL_ERROR, SQL_NOT_ALLOWED, TIMEOUT, WRONG_WORK, refusal},
};

pub(crate) const NONE_FREE: &str = "no connection for a snapshot was free or could be made";
pub(crate) const NOT_OPENED: &str = "the snapshot was not opened";
pub(crate) const NOT_READ: &str = "the statements did not end";
pub(crate) const MOVED: &str = "the server was restarted or replaced";

/// Reads one state of a participant, writes nothing, and locks no rows.
///
/// Dropping it ends the snapshot, and stops a statement that runs. After an error, or a call whose
/// future was dropped, it is of no more use.
pub trait Reader: Send {
    /// Fixes the snapshot, quickly: commits wait meanwhile. `work` is all that will be read; a
    /// system that keeps no versions reads it now. It is called once.
    fn open<'a>(
        &'a mut self,
        work: &'a [Work],
        within: Duration,
    ) -> Pending<'a, Result<(), Refusal>>;

    /// The rows of `work`, which stood at `index` in the list given to [`Reader::open`].
    fn read<'a>(
        &'a mut self,
        index: usize,
        work: &'a Work,
        within: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>>;

    /// Lets others read the open snapshot, for as long as this reader lives.
    fn share(&mut self) -> Pending<'_, Result<Shared, Refusal>> {
        let why =
            "it cannot share a snapshot; read it in a transaction with the isolation `snapshot`";
        Box::pin(async move { Err(refusal(WRONG_WORK, Cause::Request, why)) })
    }
}

/// How an application joins a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shared {
    /// The database's name for it.
    pub snapshot: Option<String>,
    /// The statements that begin a transaction in it.
    pub begin: Vec<String>,
    /// The event store's last position in it.
    pub position: Option<u64>,
}

pub(crate) fn not_taken() -> Refusal {
    refusal(WRONG_WORK, Cause::Request, "it takes no snapshots; leave `isolation` out")
}

/// How many readers a database has at once, beside so many connections for branches. Kept
/// cuts may have two of them for long.
pub(crate) fn readers_max(connections_max: usize) -> usize {
    (connections_max / 2).max(3)
}

/// The statements of work for a database.
pub(crate) fn statements(work: &Work) -> Result<&Sql, Refusal> {
    match work {
        Work::Sql(sql) if !sql.statements.is_empty() => Ok(sql),
        _ => {
            let why = "this resource is a database: a snapshot reads it with `sql`";
            Err(refusal(WRONG_WORK, Cause::Request, why))
        }
    }
}

/// The refusal of a statement that does more than read.
pub(crate) fn only_reads(what: &str) -> Refusal {
    let why = format!(
        "a snapshot only reads, and locks nothing (to write or lock, use the isolation \
         `serializable`); {what}"
    );
    refusal(SQL_NOT_ALLOWED, Cause::Request, why)
}

pub(crate) fn out_of_order() -> Refusal {
    refusal(SQL_ERROR, Cause::Passing, "the reader has failed before, or was not opened just once")
}

/// Runs a step of a reader. `late` says what it means if that takes too long.
pub(crate) async fn in_time<T>(
    within: Duration,
    late: &str,
    step: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    let late = |_| refusal(TIMEOUT, Cause::Passing, format!("{late} in time"));
    timeout(within, step).await.map_err(late)?
}
