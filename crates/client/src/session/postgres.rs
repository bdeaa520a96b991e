//! Session branches in PostgreSQL, for sqlx.
//!
//! The branch is a transaction of sqlx, so that sqlx rolls it back when it is dropped, and makes a
//! savepoint of a `begin` in the work. Otherwise the `commit` of that would commit the branch.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection, PgPool, Postgres, Transaction, raw_sql};

use super::{Error, Local, Source, failed};

impl Source for &PgPool {
    const DIALECT: &'static str = "postgres";
    type Local = Transaction<'static, Postgres>;

    async fn start(self, sql: &[String]) -> Result<Self::Local, Error> {
        // In a task: if sqlx is dropped while it waits for `BEGIN`, it does not roll back.
        let pool = self.clone();
        let begun = tokio::spawn(async move { pool.begin().await });
        let mut tx = begun.await.map_err(failed)?.map_err(failed)?;
        for statement in sql.iter().filter(|statement| *statement != "BEGIN") {
            send(&mut tx, statement).await?;
        }
        Ok(tx)
    }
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

    async fn prepare(mut self, sql: &[String]) -> Result<(), Error> {
        for statement in sql {
            send(&mut self, statement).await?;
        }
        // The driver now rolls back, and the server would log a warning if there were nothing.
        let _ = send(&mut self, "BEGIN").await;
        Ok(())
    }
}

async fn send(on: &mut PgConnection, statement: &str) -> Result<(), Error> {
    on.execute(raw_sql(AssertSqlSafe(statement))).await.map(drop).map_err(failed)
}
