//! Session branches for tokio-postgres. The driver rolls its transaction back when it is dropped,
//! before any later statement of the client.

use tokio_postgres::{Client, Transaction};

use super::{Error, Local, Source, failed};

impl<'c> Source for &'c mut Client {
    const DIALECT: &'static str = "postgres";
    type Local = Transaction<'c>;

    async fn start(self, sql: &[String]) -> Result<Transaction<'c>, Error> {
        let tx = self.transaction().await.map_err(failed)?;
        for statement in sql.iter().filter(|statement| *statement != "BEGIN") {
            tx.batch_execute(statement).await.map_err(failed)?;
        }
        Ok(tx)
    }
}

impl Local for Transaction<'_> {
    type Connection = Self;

    fn connection(&self) -> &Self {
        self
    }

    fn connection_mut(&mut self) -> &mut Self {
        self
    }

    async fn prepare(self, sql: &[String]) -> Result<(), Error> {
        for statement in sql {
            self.batch_execute(statement).await.map_err(failed)?;
        }
        // The driver now rolls back, and the server would log a warning if there were nothing.
        let _ = self.batch_execute("BEGIN").await;
        Ok(())
    }
}
