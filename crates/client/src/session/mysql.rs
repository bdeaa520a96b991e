//! Session branches in MySQL and MariaDB, for sqlx.
//!
//! The connection never returns to its pool. Nobody else can commit the branch while it lives, and
//! in MariaDB a reset of the connection would make that commit do nothing.

use sqlx::{
    AssertSqlSafe, Connection as _, MySql, MySqlConnection, MySqlPool, pool::PoolConnection,
};

use super::{
    Error,
    driver::{Borrowed, Local, Source, Statements as _},
    failed,
};

impl Source for &MySqlPool {
    const DIALECT: &'static str = "mysql";
    type Local = PoolConnection<MySql>;

    async fn start(self, sql: &[String]) -> Result<Borrowed<Self::Local>, Error> {
        let mut connection = self.acquire().await.map_err(failed)?;
        connection.close_on_drop();
        // After a deadlock has rolled the branch back, no statement may commit by itself.
        connection.send("SET autocommit = 0").await?;
        for statement in sql {
            if statement.starts_with("XA START") {
                // While sqlx counts a transaction, it makes a savepoint of a `begin` in the work.
                let begun = connection.begin_with(AssertSqlSafe(statement.as_str())).await;
                std::mem::forget(begun.map_err(failed)?);
            } else {
                connection.send(statement).await?;
            }
        }
        Ok(Borrowed::new(connection, drop))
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

    async fn prepare(local: Borrowed<Self>, sql: &[String]) -> Result<(), Error> {
        let mut connection = local.into_inner();
        for statement in sql {
            connection.send(statement).await?;
        }
        // After an error, the socket is closed all the same.
        let _ = connection.close().await;
        Ok(())
    }
}
