//! The barrier for rusqlite, whose transactions block. Use it in `spawn_blocking` or in a thread of
//! its own.
//!
//! Begin the transaction with `TransactionBehavior::Immediate`, and set a busy timeout for the
//! connection. A deferred transaction that has read something before the barrier cannot wait for
//! the lock, and fails.

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use rusqlite::params;

use super::{
    Accepted, Call, Connection, Error, PRUNE_MAX, Row, Settled, Transaction, Verdict,
    sql::{SQLITE, SQLITE_WRITE},
};

/// [`barrier::run`](super::run) as a blocking function.
///
/// # Errors
/// Errors of the work, and [`Error`] for those of the barrier. The changes of the work are rolled
/// back.
pub fn run<E: From<Error>>(
    call: &Call,
    tx: &mut rusqlite::Transaction<'_>,
    work: impl FnOnce(&rusqlite::Connection) -> Result<Verdict, E>,
) -> Result<Settled, E> {
    ready(super::run(call, tx, async |db: &rusqlite::Connection| work(db)))
}

/// [`barrier::accept`](super::accept) as a blocking function.
///
/// # Errors
/// As [`run`].
pub fn accept<E: From<Error>>(
    call: &Call,
    tx: &mut rusqlite::Transaction<'_>,
    store: impl FnOnce(&rusqlite::Connection) -> Result<(), E>,
) -> Result<Accepted, E> {
    ready(super::accept(call, tx, async |db: &rusqlite::Connection| store(db)))
}

/// [`barrier::mark`](super::mark) as a blocking function.
///
/// # Errors
/// Those of [`barrier::mark`](super::mark).
pub fn mark(gid: &str, tx: &mut rusqlite::Transaction<'_>) -> Result<(), Error> {
    ready(super::mark(gid, tx))
}

/// [`barrier::ask`](super::ask) as a blocking function.
///
/// # Errors
/// Those of [`barrier::ask`](super::ask).
pub fn ask(call: &Call, tx: &mut rusqlite::Transaction<'_>) -> Result<Settled, Error> {
    ready(super::ask(call, tx))
}

/// [`barrier::prune`](super::prune) as a blocking function.
///
/// # Errors
/// The database reported an error. Nothing is deleted then.
pub fn prune(tx: &mut rusqlite::Transaction<'_>, older_than: Duration) -> Result<u64, Error> {
    ready(super::prune(tx, older_than))
}

/// Runs a future that waits only for SQLite, which blocks, so that one poll completes it.
pub(crate) fn ready<O>(future: impl Future<Output = O>) -> O {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("there is no await in it that could be pending"),
    }
}

impl Connection for rusqlite::Connection {
    type Ref<'t> = &'t Self;
}

impl Transaction for rusqlite::Transaction<'_> {
    type Connection = rusqlite::Connection;

    fn connection(&mut self) -> &rusqlite::Connection {
        self
    }

    async fn claim(&mut self, call: &Call, now_ms: i64) -> Result<Row, Error> {
        let mut claim = self.prepare_cached(SQLITE.claim).map_err(failed)?;
        let row = |row: &rusqlite::Row<'_>| {
            Ok(Row {
                begun: row.get(0)?,
                begun_answer: row.get(1)?,
                ended: row.get(2)?,
                ended_answer: row.get(3)?,
            })
        };
        claim.query_row(params![call.gid(), call.branch(), now_ms], row).map_err(failed)
    }

    async fn write(&mut self, call: &Call, row: &Row) -> Result<(), Error> {
        let mut write = self.prepare_cached(&SQLITE_WRITE).map_err(failed)?;
        let Row { begun, begun_answer, ended, ended_answer } = row;
        let params = params![
            begun,
            begun_answer,
            ended,
            ended_answer,
            call.gid(),
            call.branch(),
            call.claim_ms
        ];
        if write.exists(params).map_err(failed)? { Ok(()) } else { Err(Error::Ended) }
    }

    async fn mark(&mut self) -> Result<(), Error> {
        self.execute_batch(SQLITE.mark).map_err(failed)
    }

    async fn take_back(&mut self) -> Result<(), Error> {
        self.execute_batch(SQLITE.take_back).map_err(failed)
    }

    async fn prune(&mut self, before_ms: i64) -> Result<u64, Error> {
        let gone = self.execute(SQLITE.prune, params![before_ms, PRUNE_MAX as i64]);
        gone.map(|gone| gone as u64).map_err(failed)
    }
}

fn failed(error: rusqlite::Error) -> Error {
    Error::Database(error.into())
}
