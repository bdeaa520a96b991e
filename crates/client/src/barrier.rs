//! The barrier makes a service's local transaction safe against calls that arrive twice, too late
//! or in the wrong order.
//!
//! [`run`] writes a row for the branch in the same transaction as the service's work. So the row
//! exists if and only if the work was done. Calls of the same branch lock this row, so that they
//! run one after the other, even if they arrive at the same time.
//!
//! | the call | result |
//! |---|---|
//! | is the first one | the work runs, and its answer is recorded |
//! | was done before | the recorded answer; the work does not run again |
//! | is an undo or cancel before its do or try | [`Settled::Empty`] is recorded; no work runs |
//! | is a do or try after its undo or cancel | [`Settled::Late`]: refused, now and for ever |
//! | is a confirm, but no try was done | [`Settled::Missing`]; nothing is recorded |
//! | is a confirm after a cancel, or the reverse | [`Settled::Contradicted`] |
//! | fails, or is rolled back | nothing is recorded; the next attempt starts again |
//!
//! A service that answers 202 and replies later begins with [`accept`].
//!
//! For two-phase messages, [`mark`] writes such a row in the local transaction that belongs to the
//! message. [`ask`] answers Handfast's question whether that transaction has committed.
//!
//! With axum, the router needs a `signature::SignatureLayer`, or else the barrier refuses to work.
//!
//! `handfast barrier schema` prints the statements that create the table. It must be in the
//! database that the work changes. See `docs/reference/barrier.md` for more.
//!
//! ```no_run
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # mod example {
//! use handfast_client::barrier::{self, Call, Settled, Verdict};
//!
//! # type Error = Box<dyn std::error::Error + Send + Sync>;
//! async fn book(call: Call, pool: sqlx::PgPool, room: i64) -> Result<Settled, Error> {
//!     let mut tx = pool.begin().await?;
//!     let settled = barrier::run(&call, &mut tx, async |db| -> Result<_, Error> {
//!         let taken = sqlx::query("UPDATE room SET free = free - 1 WHERE id = $1 AND free > 0")
//!             .bind(room)
//!             .execute(&mut *db)
//!             .await?;
//!         Ok(match taken.rows_affected() {
//!             0 => Verdict::Refused(br#"{"why": "sold out"}"#.to_vec()),
//!             _ => Verdict::Done(format!(r#"{{"room": {room}}}"#).into_bytes()),
//!         })
//!     })
//!     .await?;
//!     tx.commit().await?; // In every case, and before the answer.
//!     Ok(settled)
//! }
//! # }
//! ```

#[cfg(feature = "barrier-axum")]
pub(crate) mod axum;
#[cfg(feature = "barrier-rusqlite")]
pub mod blocking;
pub(crate) mod call;
mod later;
mod record;
mod schema;
#[allow(dead_code, reason = "each driver uses some of them")]
pub(crate) mod sql;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
mod sqlx;
#[cfg(any(feature = "barrier-sqlx-postgres", feature = "barrier-tokio-postgres"))]
mod table_locks;
#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use self::record::Meeting;
pub use self::{
    call::{BadCall, Call, CallKind, LOCAL},
    later::{Accepted, accept},
    record::Row,
    schema::{Dialect, prune_statement, schema},
};

/// The maximum length of an answer, in bytes.
pub const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of branches that one [`prune`] deletes.
pub const PRUNE_MAX: u64 = 1_000;
/// The `seen_ms` of a row whose outputs a worker has blanked is this plus the time of the blanking.
pub const BLANKED_BASE_MS: i64 = 1_000_000_000_000_000;
/// Stands in `ended_answer` while a step's work runs, so a later call sees it only if that work has
/// committed by itself. All SDKs know it.
pub(crate) const UNFINISHED: &[u8] = b"unfinished";

/// The result of the work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The work is done. This answer, at most [`ANSWER_BYTES_MAX`] long, goes to this call and to
    /// every duplicate.
    Done(Vec<u8>),
    /// The work is refused for business reasons, with this answer. The barrier rolls back what the
    /// work has changed. The refusal of a do or try is final; any other call may succeed when it is
    /// repeated.
    Refused(Vec<u8>),
}

/// The result of a call. Commit the transaction in every case, then answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The work is done.
    Done(Answer),
    /// The work was refused for business reasons, and changed nothing.
    Refused(Answer),
    /// An undo or cancel of a branch that was never done, or was refused: there is nothing to undo.
    Empty,
    /// A do or try that arrived after its undo or cancel. It never runs.
    Late,
    /// A confirm, but no try was done. Either the caller made a mistake, or the row was pruned.
    Missing,
    /// A confirm of a branch that was cancelled, or a cancel of one that was confirmed: a mistake
    /// of the caller.
    Contradicted,
}

impl Settled {
    /// The HTTP status of this result for Handfast: 200, 409 (refused) or 412 (stuck).
    pub fn status(&self) -> u16 {
        match self {
            Self::Done(_) | Self::Empty => 200,
            Self::Refused(_) | Self::Late => 409,
            Self::Missing | Self::Contradicted => 412,
        }
    }
}

/// The answer of the work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The bytes that the work returned, unchanged.
    pub bytes: Vec<u8>,
    /// Whether the answer was recorded by an earlier call.
    pub repeated: bool,
}

/// Why a call has no result. Nothing of it has happened once the transaction is rolled back.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The database reported an error. This includes deadlocks: a new transaction may succeed.
    #[error("failed to use the barrier's table: {0}")]
    Database(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The work's answer is longer than [`ANSWER_BYTES_MAX`].
    #[error("the answer has {0} bytes, more than {ANSWER_BYTES_MAX}")]
    AnswerTooLong(usize),
    /// The row's claim is gone: the work rolled the transaction back, or the database did so while
    /// the work ran.
    #[error("the transaction ended while the work ran")]
    Ended,
    /// The work has refused after a failed statement. PostgreSQL does not tell afterwards why a
    /// statement has failed, and this one may have met a conflict, which a retry overcomes.
    #[error(
        "the work has refused after a failed statement, which may have met a serialization failure \
         or a deadlock: return such errors, and run a statement whose error you handle in a \
         savepoint"
    )]
    PossibleConflict,
    /// The work of an earlier call has committed by itself, and has not finished. Another call
    /// would repeat that part, and an undo would leave it.
    #[error(
        "an earlier attempt has committed a part of its work by itself: remove that commit from \
         the code, take that part back, and set `ended_answer` to NULL in `handfast_barrier` for \
         the gid `{gid}` and the branch `{branch}`"
    )]
    #[non_exhaustive]
    PartlyCommitted {
        /// The gid of the barrier's row.
        gid: String,
        /// The branch of that row.
        branch: String,
    },
    /// Handfast has already asked for this mark, and was answered that the local transaction will
    /// never commit. So the message is dropped. Roll back.
    #[error("the local transaction comes after it was asked for")]
    Late,
    /// A local transaction with this mark has already committed, so this one is a duplicate. Roll
    /// back, and submit the message again.
    #[error("the local transaction has committed already")]
    Marked,
    /// [`ask`] was given a call of another kind. Nothing has happened.
    #[error("the call is `{}` and not `ask`", .0.name())]
    NotAsk(CallKind),
    /// The gid given to [`mark`] is not valid.
    #[error(transparent)]
    BadCall(#[from] BadCall),
    /// The table contains a state that this version does not know.
    #[error("the barrier's table holds an unknown state `{0}`")]
    UnknownState(String),
    /// The call comes from the extractor of axum, and nothing has checked who has sent it.
    #[error(
        "the call's signature is not checked: add `SignatureLayer::new(verifier)` to the router, \
         or `SignatureLayer::unsigned()` if only Handfast can reach this service"
    )]
    Unverified,
}

/// A connection of a database driver.
///
/// The work gets the connection and not the transaction, because the type of a transaction has a
/// lifetime. With it, the future of a function that is generic over the work could not be sent to
/// another thread.
pub trait Connection {
    /// The reference through which the driver uses the connection: shared or exclusive.
    type Ref<'t>;
}

/// The reference to the connection that the work of a transaction `T` gets.
pub type Ref<'t, T> = <<T as Transaction>::Connection as Connection>::Ref<'t>;

/// A local transaction, as the barrier needs it. It is implemented for the transactions of sqlx
/// (PostgreSQL, MySQL, SQLite), tokio-postgres and rusqlite. To use another driver, implement it on
/// the table that [`schema`] creates.
pub trait Transaction {
    /// The type of the transaction's connection, which the work uses.
    type Connection: Connection;

    /// The connection of this transaction.
    fn connection(&mut self) -> Ref<'_, Self>;

    /// Inserts an empty row for the branch, or locks the existing one and sets its `seen_ms`. It
    /// must wait for any other transaction that has locked the row, return the newest committed
    /// state, and keep the row locked until the transaction ends.
    fn claim(&mut self, call: &Call, now_ms: i64) -> impl Future<Output = Result<Row, Error>>;

    /// Updates the claimed row. It must fail with [`Error::Ended`] if the row is gone.
    fn write(&mut self, call: &Call, row: &Row) -> impl Future<Output = Result<(), Error>>;

    /// Sets the savepoint for [`take_back`](Self::take_back).
    fn mark(&mut self) -> impl Future<Output = Result<(), Error>>;

    /// Rolls back to the savepoint. It can be called more than once.
    fn take_back(&mut self) -> impl Future<Output = Result<(), Error>>;

    /// Deletes at most [`PRUNE_MAX`] rows whose `seen_ms` is less than `before_ms`, and returns how
    /// many.
    fn prune(&mut self, before_ms: i64) -> impl Future<Output = Result<u64, Error>>;
}

/// Runs the work of a call, if the [rules](self) allow it to run.
///
/// Waits while another transaction works on the same branch, at most as long as the database lets a
/// transaction wait for a lock. The work must not end the transaction, nor run another barrier in
/// it. If the future is dropped before it is ready, the transaction must be rolled back.
///
/// Above PostgreSQL's read committed, the barrier takes the snapshot, so send `LOCK TABLE` before
/// it. After such a lock in the work, the call fails if others have committed meanwhile.
///
/// # Errors
/// Errors of the work, and [`Error`] for those of the barrier. The changes of the work are rolled
/// back if the connection still allows it. Roll back the transaction, and answer in such a way that
/// the call is repeated.
pub async fn run<T, E, W>(call: &Call, tx: &mut T, work: W) -> Result<Settled, E>
where
    T: Transaction,
    E: From<Error>,
    W: AsyncFnOnce(Ref<'_, T>) -> Result<Verdict, E>,
{
    let call = &call.claiming_now();
    let row = match claim(call, tx).await? {
        Claim::Work(row) => row,
        Claim::Settled(settled) => return Ok(settled),
    };
    let settled = attempt(call, tx, row, work).await;
    if settled.is_err() {
        // Even if the caller commits by mistake, half of the work must not remain. An error of this
        // rollback is ignored, because the first error says more.
        let _ = tx.take_back().await;
    }
    settled
}

async fn attempt<T, E, W>(call: &Call, tx: &mut T, row: Row, work: W) -> Result<Settled, E>
where
    T: Transaction,
    E: From<Error>,
    W: AsyncFnOnce(Ref<'_, T>) -> Result<Verdict, E>,
{
    let verdict = work(tx.connection()).await?;
    let (Verdict::Done(answer) | Verdict::Refused(answer)) = &verdict;
    if answer.len() > ANSWER_BYTES_MAX {
        return Err(Error::AnswerTooLong(answer.len()).into());
    }
    Ok(record(call, tx, row, verdict).await?)
}

/// A call that has locked its row.
pub(crate) enum Claim {
    /// Its work must run now. What it changes can be rolled back alone.
    Work(Row),
    /// It has this result without any work.
    Settled(Settled),
}

/// Locks the row of a call, and decides whether its work runs.
pub(crate) async fn claim<T: Transaction>(call: &Call, tx: &mut T) -> Result<Claim, Error> {
    if call.signature_check.as_ref().is_some_and(|check| check.0.get().is_none()) {
        return Err(Error::Unverified);
    }
    let mut row = tx.claim(call, call.seen_ms()).await?;
    if row.ended.is_none() && row.ended_answer.as_deref() == Some(UNFINISHED) {
        let (gid, branch) = (call.gid().into(), call.branch().into());
        return Err(Error::PartlyCommitted { gid, branch });
    }
    match row.meet(call.kind())? {
        Meeting::Known(settled) => Ok(Claim::Settled(settled)),
        Meeting::New(settled) => {
            tx.write(call, &row).await?;
            Ok(Claim::Settled(settled))
        }
        Meeting::Work => {
            tx.mark().await?;
            Ok(Claim::Work(row))
        }
    }
}

/// Records the result of the work in the claimed row. If the work was refused, its changes are
/// rolled back.
pub(crate) async fn record<T: Transaction>(
    call: &Call,
    tx: &mut T,
    mut row: Row,
    verdict: Verdict,
) -> Result<Settled, Error> {
    match verdict {
        Verdict::Done(bytes) => {
            row.done(call.kind(), &bytes);
            tx.write(call, &row).await?;
            Ok(Settled::Done(Answer { bytes, repeated: false }))
        }
        Verdict::Refused(bytes) => {
            tx.take_back().await?;
            if row.refused(call.kind(), &bytes) {
                tx.write(call, &row).await?;
            }
            Ok(Settled::Refused(Answer { bytes, repeated: false }))
        }
    }
}

/// Marks the local transaction that belongs to a two-phase message: the message is delivered if and
/// only if this transaction commits. Call it once in the transaction, at any place.
///
/// # Errors
/// After [`Error::Late`] and [`Error::Marked`] this transaction must not commit. After any error,
/// roll back.
pub async fn mark<T: Transaction>(gid: &str, tx: &mut T) -> Result<(), Error> {
    let call = Call::new(gid, LOCAL, CallKind::Do)?;
    let mut row = tx.claim(&call, now_ms()).await?;
    match row.meet(call.kind())? {
        Meeting::Work => {
            row.done(call.kind(), &[]);
            tx.write(&call, &row).await
        }
        Meeting::Known(Settled::Done(_)) => Err(Error::Marked),
        Meeting::Known(_) | Meeting::New(_) => Err(Error::Late),
    }
}

/// Answers whether the local transaction of a two-phase message has committed. [`Settled::Done`]
/// means that it has. [`Settled::Refused`] means that it never will, because its [`mark`] fails
/// from now on.
///
/// If a marked transaction has not ended, this waits for it, at most as long as the database lets a
/// transaction wait for a lock. [`run`] answers such a call in the same way.
///
/// # Errors
/// The database reported an error, or the call is not [`CallKind::Ask`]. Roll back, and answer in
/// such a way that the call is repeated.
pub async fn ask<T: Transaction>(call: &Call, tx: &mut T) -> Result<Settled, Error> {
    match call.kind() {
        CallKind::Ask => run(call, tx, async |_| Err(Error::NotAsk(CallKind::Ask))).await,
        other => Err(Error::NotAsk(other)),
    }
}

/// Deletes the rows of branches that have had no call for `older_than`: the oldest first, at most
/// [`PRUNE_MAX`] at a time. Returns how many; if it is fewer than [`PRUNE_MAX`], no such row is
/// left.
///
/// After that, a late call counts as the first one: a do runs, and an undo finds nothing to undo.
/// So `older_than` must be longer than any call can be on its way, and longer than a transaction
/// may be stuck. The time that a run may wait does not count: Handfast sends it with the call, and
/// the row is kept that much longer.
///
/// # Errors
/// The database reported an error. Nothing is deleted then.
pub async fn prune<T: Transaction>(tx: &mut T, older_than: Duration) -> Result<u64, Error> {
    let age_ms = i64::try_from(older_than.as_millis()).unwrap_or(i64::MAX);
    tx.prune(now_ms().saturating_sub(age_ms)).await
}

/// The time of the service's clock, not the database's: this avoids time zones and differing types.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
