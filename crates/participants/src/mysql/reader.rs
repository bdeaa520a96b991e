//! A snapshot in MariaDB and MySQL: one read-only transaction with a consistent snapshot.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    vote::{
        Cause::{Passing, Request},
        Refusal,
    },
    work::{Rows, Sql, Work},
};
use tokio::{runtime::Handle, time::timeout};

use super::{
    Mysql,
    connect::IS_READ_ONLY,
    fetch, reads,
    sessions::{EVICT_TIMEOUT, Session, Sessions},
    statements,
    work::{Fault, exactness, limits},
    xa,
};
use crate::{
    Pending, Reader, Shared,
    reader::{self, in_time},
    refusal::{self, refusal},
    sql::RESULT_BYTES_MAX,
};

/// At other levels the servers ignore the wish for a snapshot, or lock what is read.
const BEGIN: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
                     START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";

/// A reader whose session has just answered.
pub(super) async fn reader(db: &Mysql, within: Duration) -> Result<Box<dyn Reader>, Refusal> {
    let alive = async {
        loop {
            let mut session = db.sessions.read().await?;
            let told = session.batch(&format!("SELECT CONNECTION_ID(), {IS_READ_ONLY}")).await;
            let takes_writes = told.as_ref().is_ok_and(|sets| xa::cell(sets, 1) == Some(0));
            // A new connection may lead to the new primary.
            if !takes_writes && session.reused {
                db.sessions.forget_idle();
                continue;
            }
            let sets = told.map_err(|stopped| Fault::from(stopped).refusal())?;
            (session.worked, session.is_tainted) = (true, !takes_writes);
            return Ok((session, xa::cell(&sets, 0)));
        }
    };
    let (session, number) = in_time(within, reader::NONE_FREE, alive).await?;
    Ok(Box::new(Snapshot {
        sessions: db.sessions.clone(),
        session: Some(session),
        number,
        statement_timeout: db.statement_timeout,
        lock_timeout: db.lock_timeout,
        is_open: false,
        is_busy: false,
    }))
}

struct Snapshot {
    sessions: Arc<Sessions>,
    /// None after an error.
    session: Option<Session>,
    /// The server's number of the session. A proxy tells the driver another.
    number: Option<u64>,
    statement_timeout: Duration,
    lock_timeout: Duration,
    is_open: bool,
    /// Whether the server may still be at work for it.
    is_busy: bool,
}

impl Reader for Snapshot {
    fn open<'a>(&'a mut self, _: &'a [Work], within: Duration) -> Pending<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let newest = self.sessions.newest_server.lock().clone();
            let session = self.session(false)?;
            // Commits go to the newest server, so only that has them all.
            if newest.as_ref() != Some(&session.identity) {
                return Err(refusal(refusal::UNREACHABLE, Passing, reader::MOVED));
            }
            let begun =
                async { session.batch(BEGIN).await.map_err(|why| Fault::from(why).refusal()) };
            in_time(within, reader::NOT_OPENED, begun).await?;
            (self.is_open, self.is_busy) = (true, false);
            Ok(())
        })
    }

    fn read<'a>(
        &'a mut self,
        _: usize,
        work: &'a Work,
        within: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>> {
        Box::pin(async move {
            let sql = reader::statements(work)?;
            let limit =
                sql.statement_timeout_ms.map_or(self.statement_timeout, Duration::from_millis);
            let (timeouts, sessions) = ((limit, self.lock_timeout), self.sessions.clone());
            let session = self.session(true)?;
            let read =
                async { Ok(read(session, sql, sessions.address.database(), timeouts).await) };
            let read = in_time(within, reader::NOT_READ, read).await?;
            self.is_busy = matches!(read, Err(Fault::Dead(_)));
            read.map_err(|fault| {
                self.end();
                reads::explained(fault.refusal())
            })
        })
    }

    fn share(&mut self) -> Pending<'_, Result<Shared, Refusal>> {
        let why = "MariaDB and MySQL cannot share a snapshot with another connection; read it in a \
                   transaction with the isolation `snapshot`";
        Box::pin(async move { Err(refusal(refusal::WRONG_WORK, Request, why)) })
    }
}

impl Snapshot {
    /// The session, which counts as busy from now on.
    fn session(&mut self, must_be_open: bool) -> Result<&mut Session, Refusal> {
        let is_ready = !self.is_busy && self.is_open == must_be_open;
        let session =
            self.session.as_mut().filter(|_| is_ready).ok_or_else(reader::out_of_order)?;
        self.is_busy = true;
        Ok(session)
    }

    fn end(&mut self) {
        let Some(mut session) = self.session.take() else { return };
        // Without a runtime the process is ending, and the server will see that itself.
        if Handle::try_current().is_err() {
            return;
        }
        let (sessions, number, is_busy) = (self.sessions.clone(), self.number, self.is_busy);
        self.sessions.background.spawn(timeout(EVICT_TIMEOUT, async move {
            if !is_busy {
                if session.batch("ROLLBACK AND NO CHAIN NO RELEASE").await.is_ok() {
                    session.give_back();
                }
                return;
            }
            // The server notices a closed connection only when the statement has ended. After its
            // restart, the number is somebody else's.
            let (Some(number), Ok(mut other)) = (number, sessions.alive().await) else { return };
            if other.identity != session.identity || xa::kill(&mut other, number).await.is_ok() {
                other.give_back();
            }
        }));
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.end();
    }
}

/// Runs one branch in the open transaction.
async fn read(
    session: &mut Session,
    sql: &Sql,
    database: &str,
    (statement_timeout, lock_timeout): (Duration, Duration),
) -> Result<Vec<Rows>, Fault> {
    let server = session.server;
    // An earlier branch may have raised the precision.
    let settings = format!(
        "SET {}, div_precision_increment = DEFAULT, {}",
        limits(server, sql, statement_timeout, lock_timeout),
        exactness(server, sql)
    );
    session.batch(&settings).await?;
    session.is_tainted |= !sql.statements.iter().all(statements::is_tidy);
    let (mut rows, mut room) = (Vec::new(), RESULT_BYTES_MAX);
    for statement in &sql.statements {
        reads::check(session, &statement.text, database).await?;
        let ran = fetch::run(session, statement, &mut room, None);
        rows.extend(fetch::in_time(statement, statement_timeout, ran).await?);
    }
    Ok(rows)
}
