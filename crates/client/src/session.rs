//! Session branches: the application works in its own database connection, as part of a
//! transaction.
//!
//! ```no_run
//! # use handfast_client::{Error, Handfast};
//! # #[cfg(feature = "barrier-sqlx-postgres")]
//! # async fn pay(hf: Handfast, pool: sqlx::PgPool) -> Result<(), Error> {
//! type Failure = Box<dyn std::error::Error + Send + Sync>;
//!
//! let ran = hf.transaction("order-42").run_with(async |tx| -> Result<(), Failure> {
//!     let mut ledger = tx.join("pay", "ledger", &pool).await?;
//!     sqlx::query("UPDATE account SET v = v - 100 WHERE id = 7").execute(&mut *ledger).await?;
//!     Ok(ledger.prepare().await?)
//! });
//! println!("{:?}", ran.await?.outcome);
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "barrier-sqlx-mysql")]
mod mysql;
#[cfg(feature = "barrier-sqlx-postgres")]
mod postgres;
#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres;

use std::{
    error::Error as StdError,
    ops::{Deref, DerefMut},
};

use self::driver::{Local, Source};
use crate::{Cut, NotDone, Open};

/// What a session branch takes its connection from: `&sqlx::PgPool`, `&sqlx::MySqlPool` or
/// `&mut tokio_postgres::Client`. With another driver, use [`Open::session`].
pub trait Database: Source {}

impl<S: Source> Database for S {}

/// Not for users: these traits cannot be named outside of this crate.
mod driver {
    use super::Error;

    pub trait Source {
        /// As in [`Session::database`](crate::wire::Session::database).
        const DIALECT: &'static str;
        type Local: Local;

        /// Takes a connection and sends the statements. It may be dropped at any moment.
        fn start(self, sql: &[String]) -> impl Future<Output = Result<Self::Local, Error>> + Send;
    }

    /// A connection with a begun branch. Dropping it must end the work, and must not leave the
    /// connection to others inside a transaction.
    pub trait Local {
        type Connection;

        fn connection(&self) -> &Self::Connection;

        fn connection_mut(&mut self) -> &mut Self::Connection;

        /// Sends the statements, and gives up the connection.
        fn prepare(self, sql: &[String]) -> impl Future<Output = Result<(), Error>> + Send;
    }
}

/// Why a session branch was not begun or prepared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The node has not handed out the branch.
    #[error(transparent)]
    NotDone(#[from] NotDone),
    /// The connection is not to the kind of database that the resource is.
    #[error("`{resource}` is a {dialect} database: join it with a connection to that database")]
    OtherDialect {
        /// The name of the resource.
        resource: String,
        /// Its dialect.
        dialect: String,
    },
    /// The database or its driver reported an error.
    #[error("failed to begin or prepare in the application's connection: {0}")]
    Database(#[source] Box<dyn StdError + Send + Sync>),
}

/// A connection that works in a session branch. It dereferences to the connection of sqlx, or to
/// the transaction of tokio-postgres.
///
/// End it with [`prepare`](Self::prepare). If it is dropped before, its work is rolled back, and
/// the whole transaction can only abort.
#[must_use = "the work is rolled back unless `prepare` is called"]
pub struct Joined<L> {
    local: L,
    prepare: Vec<String>,
}

impl Open {
    /// Adds a session branch at the database `resource`, and begins it on a connection to that
    /// database. The work must not commit or roll back; savepoints are allowed.
    ///
    /// Use it in [`run_with`](crate::Transaction::run_with), which keeps a second run under the
    /// same gid out.
    ///
    /// # Errors
    /// No work can be done. Abort the transaction.
    pub async fn join<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
    ) -> Result<Joined<D::Local>, Error> {
        let session = self.session(branch, resource).await?;
        if session.database != D::DIALECT {
            let (resource, dialect) = (resource.into(), session.database);
            return Err(Error::OtherDialect { resource, dialect });
        }
        Ok(Joined { local: database.start(&session.begin).await?, prepare: session.prepare })
    }
}

impl<L: Local> Joined<L> {
    /// Prepares the work, so that Handfast can commit it. Its rows stay locked until the decision.
    /// A connection to PostgreSQL is then free for other work; one to MySQL or MariaDB is closed.
    ///
    /// # Errors
    /// The work may not be prepared. Abort the transaction.
    pub async fn prepare(self) -> Result<(), Error> {
        self.local.prepare(&self.prepare).await
    }
}

impl<L: Local> Deref for Joined<L> {
    type Target = L::Connection;

    fn deref(&self) -> &L::Connection {
        self.local.connection()
    }
}

impl<L: Local> DerefMut for Joined<L> {
    fn deref_mut(&mut self) -> &mut L::Connection {
        self.local.connection_mut()
    }
}

/// A connection that reads a [`Cut`], and cannot write. It dereferences as [`Joined`] does.
/// Dropping it ends its transaction.
#[must_use = "the connection leaves the cut when this is dropped"]
pub struct Reading<L>(L);

impl Cut {
    /// Begins a transaction in the cut, on a connection to the database `resource`.
    ///
    /// # Errors
    /// The cut has no such database, or has expired, or the connection is to another database.
    pub async fn join<D: Database>(
        &self,
        resource: &str,
        database: D,
    ) -> Result<Reading<D::Local>, Error> {
        let Some(at) = self.at(resource).filter(|at| !at.begin.is_empty()) else {
            let why = format!("`{resource}` is no database of the cut: name it in `snapshot`");
            return Err(NotDone::from(crate::Error::Setup(why)).into());
        };
        if D::DIALECT != "postgres" {
            let (resource, dialect) = (resource.into(), "postgres".into());
            return Err(Error::OtherDialect { resource, dialect });
        }
        // The drivers send their own `BEGIN`.
        let inside = |sql: &String| match sql.strip_prefix("BEGIN ") {
            Some(modes) => format!("SET TRANSACTION {modes}"),
            None => sql.clone(),
        };
        let begin: Vec<_> = at.begin.iter().map(inside).collect();
        database.start(&begin).await.map(Reading)
    }
}

impl<L: Local> Deref for Reading<L> {
    type Target = L::Connection;

    fn deref(&self) -> &L::Connection {
        self.0.connection()
    }
}

impl<L: Local> DerefMut for Reading<L> {
    fn deref_mut(&mut self) -> &mut L::Connection {
        self.0.connection_mut()
    }
}

#[allow(dead_code, reason = "only the drivers use it")]
fn failed(error: impl StdError + Send + Sync + 'static) -> Error {
    Error::Database(error.into())
}
