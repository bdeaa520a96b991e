//! Savepoints that also take back the deliveries that were added inside them.

use super::{Error, driver::Statements};
use crate::{
    NotDone, Open,
    transactions::open::progress::{Unconfirmed, holding},
    wire::Branch,
};

/// A connection with an open transaction: a connection of sqlx, or a transaction of tokio-postgres.
pub trait Connection: Statements {}

impl<S: Statements> Connection for S {}

impl Open {
    /// Runs `block` in a savepoint of `connection`, which is a joined one, or has the local
    /// transaction of a two-phase message. If the block returns an error, its writes are rolled
    /// back, the branches that it has added are dropped, and the transaction can continue.
    ///
    /// Steps and waits run at once, so they stay. So do deliveries for an abort, and what another
    /// task adds meanwhile.
    ///
    /// # Errors
    /// The block's error. Or the savepoint has failed, or the node has refused one of its branches:
    /// the transaction can then only abort, as it can if this future is dropped.
    pub async fn savepoint<C: Connection, T, E: From<Error>>(
        &self,
        connection: &mut C,
        block: impl AsyncFnOnce(&mut C) -> Result<T, E>,
    ) -> Result<T, E> {
        let number = self.progress.lock().start_savepoint();
        // MySQL would replace an outer savepoint of the same name.
        let savepoint = format!("SAVEPOINT handfast_{number}");
        connection.send(&savepoint).await?;
        let (result, mut branches) = holding(self, block(connection)).await;
        if result.is_err() {
            connection.send(&format!("ROLLBACK TO {savepoint}")).await?;
            branches.clear();
        }
        connection.send(&format!("RELEASE {savepoint}")).await?;
        self.end_savepoint(number, branches).await.map_err(Error::from)?;
        result
    }

    /// Adds the branches that stay. Inside another savepoint, they are held again.
    async fn end_savepoint(&self, number: u64, branches: Vec<Branch>) -> Result<(), NotDone> {
        for branch in branches {
            self.add(branch).await?;
        }
        self.progress.lock().confirm(&Unconfirmed::Savepoint(number));
        Ok(())
    }
}

/// These methods take the place of sqlx's own, which cannot tell the client how a savepoint ended.
#[cfg(any(feature = "barrier-sqlx-mysql", feature = "barrier-sqlx-postgres"))]
mod of_sqlx {
    use futures_util::future::BoxFuture;
    use sqlx::{Connection, Error, Transaction};

    use super::holding;
    use crate::session::{Joined, driver::Local};

    impl<L: Local<Connection = C>, C: Connection> Joined<L> {
        /// A savepoint of sqlx.
        ///
        /// # Errors
        /// As [`Connection::begin`].
        #[deprecated = "a delivery that is added inside this savepoint is sent even if the \
                        savepoint is rolled back: use `Open::savepoint`"]
        pub fn begin<'c>(
            &'c mut self,
        ) -> impl Future<Output = Result<Transaction<'c, C::Database>, Error>> + Send + 'c
        where
            C: 'c,
        {
            Connection::begin(&mut **self)
        }

        /// As [`Connection::transaction`]. Branches that `callback` adds are treated as in
        /// [`Open::savepoint`](crate::Open::savepoint).
        ///
        /// # Errors
        /// The callback's error, or the savepoint or one of its branches has failed.
        pub fn transaction<'a, F, R, E>(
            &'a mut self,
            callback: F,
        ) -> impl Future<Output = Result<R, E>> + Send + 'a
        where
            for<'c> F: FnOnce(&'c mut Transaction<'_, C::Database>) -> BoxFuture<'c, Result<R, E>>,
            F: Send + Sync + 'a,
            C: 'a,
            R: Send + 'a,
            E: From<Error> + Send + 'a,
        {
            let open = self.open.clone();
            let savepoint = Connection::transaction(&mut **self, callback);
            async move {
                let number = open.progress.lock().start_savepoint();
                let (result, branches) = holding(&open, savepoint).await;
                let branches = if result.is_ok() { branches } else { Vec::new() };
                let ended = open.end_savepoint(number, branches).await;
                ended.map_err(|error| Error::Io(std::io::Error::other(error)))?;
                result
            }
        }
    }
}
