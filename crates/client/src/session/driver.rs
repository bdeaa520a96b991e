//! What a driver provides for session branches. These names cannot be used outside of this crate.

use futures_util::future::BoxFuture;

use super::Error;
use crate::wire::Session;

pub trait Source: Sized {
    /// As in [`Session::database`](crate::wire::Session::database).
    const DIALECT: &'static str;
    type Local: Local;

    /// Takes a connection. It may be dropped at any moment.
    fn connect(self) -> impl Future<Output = Result<Borrowed<Self::Local>, Error>> + Send;

    /// A copy, if this has more than one connection to give.
    fn pool(&self) -> Option<Self>;
}

/// A connection with a begun branch.
pub trait Local: Sized {
    type Connection;

    fn connection(&self) -> &Self::Connection;

    fn connection_mut(&mut self) -> &mut Self::Connection;

    /// Sends the statements that begin the branch.
    fn begin(
        local: &mut Borrowed<Self>,
        sql: &[String],
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Takes a failed `begin` back, on a connection without a pool.
    fn start_again(_: &mut Borrowed<Self>) -> impl Future<Output = Result<(), Error>> + Send {
        std::future::ready(Ok(()))
    }

    fn prepare(
        local: &mut Borrowed<Self>,
        session: &Session,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Gives up the connection of a prepared session.
    fn leave(local: Borrowed<Self>, session: &Session) -> impl Future<Output = ()> + Send;
}

/// A connection of a pool, which can outlive its [`Joined`](super::Joined).
pub trait Pooled: Send {
    fn prepare<'a>(&'a mut self, session: &'a Session) -> BoxFuture<'a, Result<(), Error>>;

    fn leave(self: Box<Self>, session: &Session) -> BoxFuture<'_, ()>;

    /// Sends a session's `commit`, or its `decide` if it is not prepared, and frees the connection.
    fn commit(
        self: Box<Self>,
        sql: &[String],
        is_prepared: bool,
    ) -> BoxFuture<'_, Result<(), Error>>;
}

/// Tells whether the next user of a pool would have to wait.
pub type IsExhausted = Box<dyn Fn() -> bool + Send + Sync>;
type IntoPooled<L> = fn(Borrowed<L>) -> Box<dyn Pooled>;

#[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
impl<L: Local + 'static> Borrowed<L>
where
    Self: Pooled,
{
    pub fn of_pool<D: sqlx::Database>(local: L, release: fn(L), pool: sqlx::Pool<D>) -> Self {
        let is_exhausted =
            move || pool.num_idle() == 0 && pool.size() >= pool.options().get_max_connections();
        let mut borrowed = Self::new(local, release);
        borrowed.pool = Some((|borrowed| Box::new(borrowed), Box::new(is_exhausted)));
        borrowed
    }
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
    pub pool: Option<(IntoPooled<L>, IsExhausted)>,
}

crate::debug::by_name!([L] Borrowed<L>);

const PRESENT: &str = "it is taken only at the end";

#[allow(dead_code, reason = "only the drivers use all of it")]
impl<L: Local> Borrowed<L> {
    pub fn new(local: L, release: fn(L)) -> Self {
        Self { local: Some(local), release, has_snapshot: false, pool: None }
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
