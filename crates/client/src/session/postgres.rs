//! Session branches in PostgreSQL, for sqlx.
//!
//! The branch is a transaction of sqlx, so that sqlx makes a savepoint of a `begin` in the work.
//! Otherwise the `commit` of that would commit the branch.

use futures_util::future::BoxFuture;
use sqlx::{Connection as _, PgConnection, PgPool, Postgres, Row as _, Transaction};
use tokio::runtime::Handle;

use super::{
    Error,
    driver::{Borrowed, Local, Pooled, Source, Statements as _},
    failed, read_only, table_locks,
};
use crate::wire::Session;

/// sqlx sends this setting when it connects, unless it is told that there is a pooler.
const IS_DIRECT: &str = "'extra_float_digits' = ANY (startup)";
/// Each attempt can get the error of one earlier statement whose future was dropped.
const RELEASE_ATTEMPTS: usize = 8;

impl Source for &PgPool {
    const DIALECT: &'static str = "postgres";
    type Local = Transaction<'static, Postgres>;

    async fn connect(self) -> Result<Borrowed<Self::Local>, Error> {
        // In a task: if sqlx is dropped while it waits for `BEGIN`, it does not roll back.
        let pool = self.clone();
        let begun = tokio::spawn(async move { pool.begin().await });
        Ok(Borrowed::of_pool(begun.await.map_err(failed)?.map_err(failed)?, release, self.clone()))
    }

    fn pool(&self) -> Option<Self> {
        Some(self)
    }
}

fn release(mut tx: Transaction<'static, Postgres>) {
    let Ok(runtime) = Handle::try_current() else { return };
    runtime.spawn(async move {
        let connection: &mut PgConnection = &mut tx;
        for _ in 0..RELEASE_ATTEMPTS {
            if connection.send(&read_only::release()).await.is_ok() {
                break;
            }
        }
        // After a savepoint has failed to begin, sqlx counts no transaction to roll back.
        if !connection.is_in_transaction() {
            let _ = connection.send("ROLLBACK").await;
        }
    });
}

// For any lifetime: otherwise the compiler cannot prove that a block can be sent to another thread.
impl Local for Transaction<'_, Postgres> {
    type Connection = PgConnection;

    fn connection(&self) -> &PgConnection {
        self
    }

    fn connection_mut(&mut self) -> &mut PgConnection {
        self
    }

    async fn begin(tx: &mut Borrowed<Self>, sql: &[String]) -> Result<(), Error> {
        let begin = sqlx::raw_sql(sqlx::AssertSqlSafe(read_only::begin(IS_DIRECT, sql)));
        let rows = sqlx::Executor::fetch_all(tx.connection_mut(), begin).await.map_err(failed)?;
        let level = rows.last().and_then(|row| row.try_get::<&str, _>(0).ok());
        tx.has_snapshot = level.is_some_and(table_locks::has_one_snapshot);
        Ok(())
    }

    async fn prepare(tx: &mut Borrowed<Self>, session: &Session) -> Result<(), Error> {
        tx.connection_mut().send(&read_only::prepare(&session.prepare)).await
    }

    async fn leave(tx: Borrowed<Self>, _: &Session) {
        free(tx);
    }
}

/// A query has ended the guard, so sqlx's own rollback is all that is left to do.
fn free(tx: Borrowed<Transaction<'_, Postgres>>) {
    if tx.connection().is_in_transaction() {
        drop(tx.into_inner());
    }
}

impl Pooled for Borrowed<Transaction<'static, Postgres>> {
    fn prepare<'a>(&'a mut self, session: &'a Session) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(Local::prepare(self, session))
    }

    fn leave(self: Box<Self>, session: &Session) -> BoxFuture<'_, ()> {
        Box::pin(Local::leave(*self, session))
    }

    fn commit(
        mut self: Box<Self>,
        sql: &[String],
        is_prepared: bool,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            if !is_prepared {
                self.connection_mut().send(&read_only::prepare(sql)).await?;
                free(*self);
                return Ok(());
            }
            let mut tx = self.into_inner();
            // sqlx refuses this, and instead rolls back the empty transaction that it still counts.
            drop(tx.begin_with("BEGIN").await);
            for statement in sql {
                tx.send(statement).await?;
            }
            Ok(())
        })
    }
}
