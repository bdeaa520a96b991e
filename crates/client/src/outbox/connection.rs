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
/// Fails without a transaction. The drivers know only of those that they have begun themselves, and
/// miss a plain `BEGIN` or a session branch.
const NEEDS_TRANSACTION: &str = "SAVEPOINT handfast_outbox; RELEASE SAVEPOINT handfast_outbox";
/// The SQLSTATE of that failure in PostgreSQL, and in MariaDB and MySQL.
const NO_TRANSACTION: [&str; 2] = ["25P01", "42000"];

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

fn failed_check(sqlstate: Option<String>, error: impl StdError + Send + Sync + 'static) -> Error {
    match sqlstate.is_some_and(|state| NO_TRANSACTION.contains(&state.as_str())) {
        true => Error::NoTransaction,
        false => Error::Database(error.into()),
    }
}

#[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
mod sqlx_drivers {
    use super::{
        BoxFuture, Connection, Driver, Error, NEEDS_TRANSACTION, SELECT, failed, failed_check,
    };

    /// A macro, because a generic implementation would have more trait bounds than code.
    macro_rules! driver {
        ($db:ty, $connection:ty, $insert:expr, $is_postgres:expr) => {
            impl Connection for &mut $db {}

            impl Driver for &mut $db {
                fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>> {
                    let connection: &mut $connection = self;
                    Box::pin(async move {
                        // A deadlock ends a transaction of MariaDB or MySQL, unknown to sqlx.
                        if !($is_postgres && sqlx::Connection::is_in_transaction(connection)) {
                            let checked = sqlx::Executor::execute(
                                &mut *connection,
                                sqlx::raw_sql(NEEDS_TRANSACTION),
                            );
                            checked.await.map_err(|error| failed_check(sqlstate(&error), error))?;
                        }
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
    driver!(sqlx::PgConnection, sqlx::PgConnection, super::POSTGRES_INSERT, true);
    #[cfg(feature = "barrier-sqlx-postgres")]
    driver!(
        sqlx::Transaction<'_, sqlx::Postgres>,
        sqlx::PgConnection,
        super::POSTGRES_INSERT,
        true
    );
    #[cfg(feature = "barrier-sqlx-mysql")]
    driver!(sqlx::MySqlConnection, sqlx::MySqlConnection, super::MYSQL_INSERT, false);
    #[cfg(feature = "barrier-sqlx-mysql")]
    driver!(sqlx::Transaction<'_, sqlx::MySql>, sqlx::MySqlConnection, super::MYSQL_INSERT, false);

    fn error_of(error: sqlx::Error) -> Error {
        failed(sqlstate(&error), error)
    }

    fn sqlstate(error: &sqlx::Error) -> Option<String> {
        error.as_database_error().and_then(|error| error.code()).map(Into::into)
    }
}

#[cfg(feature = "barrier-tokio-postgres")]
mod tokio_postgres_driver {
    use tokio_postgres::{Client, Transaction, types::Type};

    use super::{
        BoxFuture, Connection, Driver, Error, NEEDS_TRANSACTION, POSTGRES_INSERT, SELECT, failed,
        failed_check,
    };

    impl Connection for &Client {}

    impl Driver for &Client {
        fn insert(&mut self, request: String) -> BoxFuture<'_, Result<(), Error>> {
            Box::pin(async move {
                let checked = self.batch_execute(NEEDS_TRANSACTION).await;
                checked.map_err(|error| failed_check(sqlstate(&error), error))?;
                insert(self, request).await
            })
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
        failed(sqlstate(&error), error)
    }

    fn sqlstate(error: &tokio_postgres::Error) -> Option<String> {
        error.code().map(|state| state.code().into())
    }
}
