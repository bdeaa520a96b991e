//! What a driver provides for session branches. These names cannot be used outside of this crate.

use super::Error;
use crate::wire::Session;

pub trait Source {
    /// As in [`Session::database`](crate::wire::Session::database).
    const DIALECT: &'static str;
    type Local: Local;

    /// Takes a connection and sends the statements. It may be dropped at any moment.
    fn start(
        self,
        sql: &[String],
    ) -> impl Future<Output = Result<Borrowed<Self::Local>, Error>> + Send;
}

/// A connection with a begun branch.
pub trait Local: Sized {
    type Connection;

    fn connection(&self) -> &Self::Connection;

    fn connection_mut(&mut self) -> &mut Self::Connection;

    /// Prepares the session, and gives up the connection.
    fn prepare(
        local: Borrowed<Self>,
        session: &Session,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

pub trait Statements {
    /// Sends SQL without parameters.
    fn send(&mut self, sql: &str) -> impl Future<Output = Result<(), Error>> + Send;
}

/// The application's connection, while Handfast's statements are in effect on it.
pub struct Borrowed<L> {
    local: Option<L>,
    /// Ends the work, and leaves the connection to others only as it was found.
    release: fn(L),
    /// Whether Handfast's statements have taken the snapshot that the work will read.
    pub has_snapshot: bool,
}

const PRESENT: &str = "it is taken only at the end";

#[allow(dead_code, reason = "only the drivers use all of it")]
impl<L: Local> Borrowed<L> {
    pub fn new(local: L, release: fn(L)) -> Self {
        Self { local: Some(local), release, has_snapshot: false }
    }

    pub fn connection(&self) -> &L::Connection {
        self.local.as_ref().expect(PRESENT).connection()
    }

    pub fn connection_mut(&mut self) -> &mut L::Connection {
        self.local.as_mut().expect(PRESENT).connection_mut()
    }

    /// The connection, without its release.
    pub fn into_inner(mut self) -> L {
        self.local.take().expect(PRESENT)
    }
}

impl<L> Drop for Borrowed<L> {
    fn drop(&mut self) {
        if let Some(local) = self.local.take() {
            (self.release)(local);
        }
    }
}

#[allow(unused_macros, reason = "only the features of sqlx use it")]
macro_rules! statements_of_sqlx {
    ($connection:ty) => {
        impl Statements for $connection {
            async fn send(&mut self, sql: &str) -> Result<(), Error> {
                let sql = sqlx::raw_sql(sqlx::AssertSqlSafe(sql));
                sqlx::Executor::execute(self, sql).await.map(drop).map_err(super::failed)
            }
        }
    };
}

#[cfg(feature = "barrier-sqlx-mysql")]
statements_of_sqlx!(sqlx::MySqlConnection);
#[cfg(feature = "barrier-sqlx-postgres")]
statements_of_sqlx!(sqlx::PgConnection);
#[cfg(feature = "barrier-sqlx-sqlite")]
statements_of_sqlx!(sqlx::SqliteConnection);
