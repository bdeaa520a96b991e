//! Local transactions that a participant commits itself, because it may publish only afterwards.

use crate::barrier::{Error, Transaction};

/// A local transaction that can be committed, and is rolled back if it is dropped. It is
/// implemented for the drivers of the [barrier](crate::barrier).
pub trait Commit: Transaction {
    /// Commits the transaction.
    fn commit(self) -> impl Future<Output = Result<(), Error>>;
}

#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
impl<D: sqlx::Database> Commit for sqlx::Transaction<'_, D>
where
    Self: Transaction,
{
    async fn commit(self) -> Result<(), Error> {
        sqlx::Transaction::commit(self).await.map_err(|error| Error::Database(error.into()))
    }
}

#[cfg(feature = "barrier-tokio-postgres")]
impl Commit for tokio_postgres::Transaction<'_> {
    async fn commit(self) -> Result<(), Error> {
        let committed = tokio_postgres::Transaction::commit(self).await;
        committed.map_err(|error| Error::Database(error.into()))
    }
}

#[cfg(feature = "barrier-rusqlite")]
impl Commit for rusqlite::Transaction<'_> {
    async fn commit(self) -> Result<(), Error> {
        rusqlite::Transaction::commit(self).map_err(|error| Error::Database(error.into()))
    }
}
