//! Session branches in MySQL and MariaDB, for sqlx.
//!
//! The connection never returns to its pool. Nobody else can commit the branch while it lives, and
//! in MariaDB a reset of the connection would make that commit do nothing.

use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, MySql, MySqlConnection, MySqlPool,
    pool::PoolConnection, raw_sql,
};

use super::{Error, Local, Source, failed};

impl Source for &MySqlPool {
    const DIALECT: &'static str = "mysql";
    type Local = PoolConnection<MySql>;

    async fn start(self, sql: &[String]) -> Result<Self::Local, Error> {
        let mut connection = self.acquire().await.map_err(failed)?;
        connection.close_on_drop();
        for statement in sql {
            if statement.starts_with("XA START") {
                // While sqlx counts a transaction, it makes a savepoint of a `begin` in the work.
                let begun = connection.begin_with(AssertSqlSafe(statement.as_str())).await;
                std::mem::forget(begun.map_err(failed)?);
            } else {
                send(&mut connection, statement).await?;
            }
        }
        Ok(connection)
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

    async fn prepare(mut self, sql: &[String]) -> Result<(), Error> {
        for statement in sql {
            send(&mut self, statement).await?;
        }
        // After an error, the socket is closed all the same.
        let _ = self.close().await;
        Ok(())
    }
}

async fn send(on: &mut MySqlConnection, statement: &str) -> Result<(), Error> {
    on.execute(raw_sql(AssertSqlSafe(statement))).await.map(drop).map_err(failed)
}
