//! Connections to databases, with drivers that the Rust client can join.

use sqlx::{
    AssertSqlSafe, Executor as _, MySql, MySqlPool, Row as _, mysql::MySqlPoolOptions,
    pool::PoolConnection,
};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::Result;

/// Connects to PostgreSQL.
pub async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// One connection to PostgreSQL, MySQL or MariaDB.
pub enum Link {
    Postgres(Client),
    /// The pool replaces a connection that was closed after a prepare.
    Mysql(MySqlPool, Option<PoolConnection<MySql>>),
}

impl Link {
    pub async fn connect(url: &str) -> Result<Self> {
        if url.starts_with("postgres") {
            return Ok(Self::Postgres(connect(url).await?));
        }
        let options = MySqlPoolOptions::new().max_connections(1).test_before_acquire(false);
        Ok(Self::Mysql(options.connect(url).await?, None))
    }

    pub fn is_postgres(&self) -> bool {
        matches!(self, Self::Postgres(_))
    }

    /// Sends SQL in one round trip, and returns its first value, which must be text.
    pub async fn send(&mut self, sql: &str) -> Result<Option<String>> {
        match self {
            Self::Postgres(client) => {
                let messages = client.simple_query(sql).await;
                let messages = messages.map_err(|error| format!("{error:?}"))?;
                Ok(messages.iter().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0).map(String::from),
                    _ => None,
                }))
            }
            Self::Mysql(pool, held) => {
                let connection = match held {
                    Some(connection) => connection,
                    None => held.insert(pool.acquire().await?),
                };
                let rows = connection.fetch_all(sqlx::raw_sql(AssertSqlSafe(sql))).await?;
                Ok(rows.first().map(|row| row.try_get_unchecked(0)).transpose()?)
            }
        }
    }

    /// Sends each statement by itself.
    pub async fn send_each(&mut self, statements: &[String]) -> Result<()> {
        for statement in statements {
            self.send(statement).await?;
        }
        Ok(())
    }

    /// Sends the statements in as few round trips as the clients do.
    pub async fn send_list(&mut self, statements: &[String]) -> Result<()> {
        match self {
            Self::Postgres(_) => self.send(&statements.join(";")).await.map(drop),
            Self::Mysql(..) => self.send_each(statements).await,
        }
    }

    /// Closes a connection to MySQL. The next statement opens a new one.
    pub async fn close(&mut self) -> Result<()> {
        if let Self::Mysql(_, held) = self
            && let Some(connection) = held.take()
        {
            connection.close().await?;
        }
        Ok(())
    }
}
