//! Session branches for tokio-postgres. The driver rolls its transaction back when it is dropped,
//! before any later statement of the client.

use futures_util::FutureExt as _;
use tokio_postgres::{Client, SimpleQueryMessage, Transaction};

use super::{
    Error,
    driver::{Borrowed, Local, Source, Statements},
    failed, read_only, table_locks,
};
use crate::wire::Session;

/// The driver sends only the first setting when it connects. A pooler sends neither, or both.
const IS_DIRECT: &str = "'client_encoding' = ANY (startup) AND 'DateStyle' <> ALL (startup)";

impl<'c> Source for &'c mut Client {
    const DIALECT: &'static str = "postgres";
    type Local = Transaction<'c>;

    async fn connect(self) -> Result<Borrowed<Transaction<'c>>, Error> {
        Ok(Borrowed::new(self.transaction().await.map_err(failed)?, release))
    }

    fn pool(&self) -> Option<Self> {
        None
    }
}

fn release(tx: Transaction<'_>) {
    // The first poll sends it.
    let _ = tx.batch_execute(&read_only::release()).now_or_never();
}

impl Statements for Transaction<'_> {
    async fn send(&mut self, sql: &str) -> Result<(), Error> {
        self.batch_execute(sql).await.map_err(failed)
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

    async fn begin(tx: &mut Borrowed<Self>, sql: &[String]) -> Result<(), Error> {
        let begin = read_only::begin(IS_DIRECT, sql);
        let messages = tx.connection_mut().simple_query(&begin).await.map_err(failed)?;
        let level = messages.iter().rev().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0),
            _ => None,
        });
        tx.has_snapshot = level.is_some_and(table_locks::has_one_snapshot);
        Ok(())
    }

    async fn start_again(tx: &mut Borrowed<Self>) -> Result<(), Error> {
        tx.connection_mut().send(&read_only::release()).await
    }

    async fn prepare(tx: &mut Borrowed<Self>, session: &Session) -> Result<(), Error> {
        tx.connection_mut().send(&read_only::prepare(&session.prepare)).await
    }

    async fn leave(tx: Borrowed<Self>, _: &Session) {
        // The query has ended the guard, so the driver's own rollback is all that is left to do.
        drop(tx.into_inner());
    }
}
