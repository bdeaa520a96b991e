//! The statements on the outbox table, for each driver. None has a name, so any pooler works.

use std::error::Error as StdError;

use futures_util::future::BoxFuture;

use super::Error;

#[cfg(any(feature = "barrier-sqlx-postgres", feature = "barrier-tokio-postgres"))]
const POSTGRES_INSERT: &str = "INSERT INTO handfast_outbox (request) VALUES ($1)";
#[cfg(feature = "barrier-sqlx-mysql")]
const MYSQL_INSERT: &str = "INSERT INTO handfast_outbox (request) VALUES (?)";
const SELECT: &str = "SELECT request FROM handfast_outbox ORDER BY number";
/// The SQLSTATE of a missing table in PostgreSQL, and in MariaDB and MySQL.
const MISSING_TABLE: [&str; 2] = ["42P01", "42S02"];

/// A transaction, or a connection on which one is open, at PostgreSQL, MariaDB or MySQL.
///
/// It is implemented for exclusive references to the transactions and connections of sqlx, and for
/// references to the transaction and the client of tokio-postgres.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is no transaction or connection at PostgreSQL, MariaDB or MySQL",
    note = "pass `&mut tx` for sqlx and `&tx` for tokio-postgres, or dereference a wrapper; a pool \
            has no transaction",
    note = "each driver needs its feature `barrier-…`"
)]
pub trait Connection: Driver {}

/// Users cannot name it, so it seals [`Connection`].
pub trait Driver: Send {
    fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>>;

    fn select(&mut self) -> BoxFuture<'_, Result<Vec<String>, Error>>;
}

fn failed(sqlstate: Option<String>, error: impl StdError + Send + Sync + 'static) -> Error {
    match sqlstate.is_some_and(|state| MISSING_TABLE.contains(&state.as_str())) {
        true => Error::MissingTable(error.into()),
        false => Error::Database(error.into()),
    }
}

/// A connection is never refused for having no transaction: sqlx counts only those that it has
/// begun itself, and misses a plain `BEGIN` or a session branch.
#[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
mod sqlx_drivers {
    use super::{BoxFuture, Connection, Driver, Error, SELECT, failed};

    /// A macro, because a generic implementation would have more trait bounds than code.
    macro_rules! driver {
        ($db:ty, $connection:ty, $insert:expr) => {
            impl Connection for &mut $db {}

            impl Driver for &mut $db {
                fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>> {
                    let connection: &mut $connection = self;
                    Box::pin(async move {
                        let insert = sqlx::query($insert).bind(request).persistent(false);
                        insert.execute(connection).await.map(drop).map_err(error_of)
                    })
                }

                fn select(&mut self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
                    let connection: &mut $connection = self;
                    Box::pin(async move {
                        let select = sqlx::query_scalar(SELECT).persistent(false);
                        select.fetch_all(connection).await.map_err(error_of)
                    })
                }
            }
        };
    }

    #[cfg(feature = "barrier-sqlx-postgres")]
    driver!(sqlx::PgConnection, sqlx::PgConnection, super::POSTGRES_INSERT);
    #[cfg(feature = "barrier-sqlx-postgres")]
    driver!(sqlx::Transaction<'_, sqlx::Postgres>, sqlx::PgConnection, super::POSTGRES_INSERT);
    #[cfg(feature = "barrier-sqlx-mysql")]
    driver!(sqlx::MySqlConnection, sqlx::MySqlConnection, super::MYSQL_INSERT);
    #[cfg(feature = "barrier-sqlx-mysql")]
    driver!(sqlx::Transaction<'_, sqlx::MySql>, sqlx::MySqlConnection, super::MYSQL_INSERT);

    fn error_of(error: sqlx::Error) -> Error {
        let sqlstate = error.as_database_error().and_then(|error| error.code());
        failed(sqlstate.map(Into::into), error)
    }
}

#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres_driver {
    use tokio_postgres::{Client, Transaction, types::Type};

    use super::{BoxFuture, Connection, Driver, Error, POSTGRES_INSERT, SELECT, failed};

    impl Connection for &Client {}

    impl Driver for &Client {
        fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>> {
            Box::pin(insert(self, request))
        }

        fn select(&mut self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
            Box::pin(select(self))
        }
    }

    impl Connection for &Transaction<'_> {}

    impl Driver for &Transaction<'_> {
        fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>> {
            Box::pin(insert(self.client(), request))
        }

        fn select(&mut self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
            Box::pin(select(self.client()))
        }
    }

    async fn insert(client: &Client, request: String) -> Result<(), Error> {
        let inserted = client.query_typed(POSTGRES_INSERT, &[(&request, Type::TEXT)]).await;
        inserted.map(drop).map_err(error_of)
    }

    async fn select(client: &Client) -> Result<Vec<String>, Error> {
        let rows = client.query_typed(SELECT, &[]).await.map_err(error_of)?;
        rows.iter().map(|row| row.try_get(0).map_err(error_of)).collect()
    }

    fn error_of(error: tokio_postgres::Error) -> Error {
        failed(error.code().map(|state| state.code().into()), error)
    }
}
