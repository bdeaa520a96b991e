//! Transaction steps over tokio-postgres, which has no pool of its own.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_postgres::Client;

use super::{
    Attempt, CREATE_IN_POSTGRES, Driver, Failure, PROBE_TABLE, Running, Work, behind_barrier,
    result_of,
};

type Checkout = BoxFuture<'static, Result<Box<dyn PooledClient>, Failure>>;

/// Any pool of tokio-postgres, as the [database](super::Database) of transaction steps.
#[derive(Clone)]
pub struct PostgresPool(Arc<dyn Fn() -> Checkout + Send + Sync>);

impl PostgresPool {
    /// `get` takes a connection, which is dropped after one transaction, and `client` finds the
    /// driver's client in it. With deadpool-postgres, that is
    /// `PostgresPool::new(async move || pool.get().await, |connection| connection)`.
    pub fn new<C, E, F, R>(get: F, client: fn(&mut C) -> &mut Client) -> Self
    where
        C: Send + 'static,
        E: Into<Failure>,
        F: FnOnce() -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<C, E>> + Send + 'static,
    {
        Self(Arc::new(move || {
            let connection = get.clone()();
            Box::pin(async move {
                let connection = connection.await.map_err(Into::into)?;
                Ok(Box::new((connection, client)) as Box<dyn PooledClient>)
            })
        }))
    }
}

trait PooledClient: Send {
    fn client(&mut self) -> &mut Client;
}

impl<C: Send> PooledClient for (C, fn(&mut C) -> &mut Client) {
    fn client(&mut self) -> &mut Client {
        (self.1)(&mut self.0)
    }
}

impl Driver for PostgresPool {
    type Connection = Client;

    fn install_barrier(self) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let client = connection.client();
            if client.batch_execute(PROBE_TABLE).await.is_ok() {
                return Ok(());
            }
            let created = client.batch_execute(CREATE_IN_POSTGRES).await;
            // The creation may have met a migration, which takes no lock.
            Ok(client.batch_execute(PROBE_TABLE).await.or(created)?)
        })
    }

    fn run(self, attempt: Arc<Attempt>, work: Box<dyn Work<Client>>) -> Running<'static> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let mut tx = connection.client().transaction().await?;
            let settled = behind_barrier(&mut tx, &attempt, work).await?;
            attempt.cancel.defer_during(tx.commit()).await?;
            result_of(settled)
        })
    }
}
