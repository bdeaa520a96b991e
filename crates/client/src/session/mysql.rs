//! Session branches in MySQL and MariaDB, for sqlx.
//!
//! The connection returns to its pool only after the session's `commit` or `reset`. Otherwise
//! nobody else can commit the branch while it lives, and in MariaDB a pool's reset would make that
//! commit do nothing.

use futures_util::future::BoxFuture;
use sqlx::{
    AssertSqlSafe, Connection as _, MySql, MySqlConnection, MySqlPool, pool::PoolConnection,
};

use super::{
    Error,
    driver::{Borrowed, Local, Pooled, Source, Statements as _},
    failed,
};
use crate::wire::Session;

/// After a deadlock has rolled the branch back, no statement may commit by itself.
const GUARD: &str = "SET @handfast_autocommit = @@autocommit, autocommit = 0";
const UNGUARD: &str = "SET autocommit = @handfast_autocommit";

impl Source for &MySqlPool {
    const DIALECT: &'static str = "mysql";
    type Local = PoolConnection<MySql>;

    async fn connect(self) -> Result<Borrowed<Self::Local>, Error> {
        let connection = self.acquire().await.map_err(failed)?;
        Ok(Borrowed::of_pool(connection, |mut used| used.close_on_drop(), self.clone()))
    }

    fn pool(&self) -> Option<Self> {
        Some(self)
    }
}

impl Local for PoolConnection<MySql> {
    type Connection = MySqlConnection;

    fn connection(&self) -> &MySqlConnection {
        self
    }

    fn connection_mut(&mut self) -> &mut MySqlConnection {
        self
    }

    async fn begin(local: &mut Borrowed<Self>, sql: &[String]) -> Result<(), Error> {
        let connection = local.connection_mut();
        connection.send(GUARD).await?;
        for statement in sql {
            if statement.contains("XA START ") {
                // While sqlx counts a transaction, it makes a savepoint of a `begin` in the work.
                let begun = connection.begin_with(AssertSqlSafe(statement.as_str())).await;
                std::mem::forget(begun.map_err(failed)?);
            } else {
                connection.send(statement).await?;
            }
        }
        Ok(())
    }

    async fn prepare(local: &mut Borrowed<Self>, session: &Session) -> Result<(), Error> {
        send_each(local.connection_mut(), &session.prepare).await
    }

    async fn leave(mut local: Borrowed<Self>, session: &Session) {
        let is_reset = !session.reset.is_empty()
            && send_each(local.connection_mut(), &session.reset).await.is_ok();
        free(local, is_reset).await;
    }
}

impl Pooled for Borrowed<PoolConnection<MySql>> {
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
            let connection = self.connection_mut();
            if is_prepared && sql.first().is_some_and(|first| first.starts_with("XA ")) {
                // MySQL commits a detached branch only with autocommit. With another, this fails.
                let _ = connection.send("SET autocommit = 1").await;
            }
            let committed = send_each(connection, sql).await;
            free(*self, committed.is_ok()).await;
            committed
        })
    }
}

async fn send_each(connection: &mut MySqlConnection, statements: &[String]) -> Result<(), Error> {
    for statement in statements {
        connection.send(statement).await?;
    }
    Ok(())
}

/// Returns the connection to its pool as it was found, or closes it.
async fn free(mut local: Borrowed<PoolConnection<MySql>>, has_left_branch: bool) {
    let is_reusable = has_left_branch && {
        let connection = local.connection_mut();
        // sqlx still counts the transaction that `begin` has forgotten. It refuses to begin another
        // in this way, and rolls back instead, which is the only way to end that count.
        drop(connection.begin_with("BEGIN").await);
        !connection.is_in_transaction() && connection.send(UNGUARD).await.is_ok()
    };
    let connection = local.into_inner();
    if !is_reusable {
        // After an error, the socket is closed all the same.
        let _ = connection.close().await;
    }
}
