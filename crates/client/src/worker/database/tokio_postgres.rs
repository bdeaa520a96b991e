//! Transaction steps over tokio-postgres, which has no pool of its own.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_postgres::{
    Client, IsolationLevel,
    types::{ToSql, Type},
};

use super::{
    Attempt, BLANKED_OUTPUT, BarrierTable, CREATE_IN_POSTGRES, Driver, Failure, PROBE_TABLE,
    RowKey, Running, Work, behind_barrier, result_of,
};
use crate::{barrier::sql::POSTGRES, wire::Isolation};

type Checkout = BoxFuture<'static, Result<Box<dyn PooledClient>, Failure>>;

/// Any pool of tokio-postgres, as the [database](super::Database) of transaction steps.
#[derive(Clone)]
pub struct PostgresPool(Arc<dyn Fn() -> Checkout + Send + Sync>);

crate::debug::by_name!(PostgresPool);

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

impl BarrierTable for PostgresPool {
    fn pool_id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    fn install(&self) -> BoxFuture<'_, Result<(), Failure>> {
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

    fn keys_after(
        &self,
        last: RowKey,
        until_ms: i64,
        most: i64,
    ) -> BoxFuture<'_, Result<Vec<RowKey>, Failure>> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let values: [(&(dyn ToSql + Sync), Type); 6] = [
                (&last.seen_ms, Type::INT8),
                (&until_ms, Type::INT8),
                (&last.seen_ms, Type::INT8),
                (&last.gid, Type::TEXT),
                (&last.branch, Type::TEXT),
                (&most, Type::INT8),
            ];
            let rows = connection.client().query_typed(POSTGRES.keys_after, &values).await?;
            let mut keys = Vec::new();
            for row in rows {
                keys.push(RowKey { seen_ms: row.get(0), gid: row.get(1), branch: row.get(2) });
            }
            Ok(keys)
        })
    }

    fn blank(&self, rows: Vec<RowKey>, seen_ms: i64) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let tx = connection.client().transaction().await?;
            for RowKey { gid, branch, .. } in &rows {
                let values: [(&(dyn ToSql + Sync), Type); 4] = [
                    (&BLANKED_OUTPUT, Type::BYTEA),
                    (&seen_ms, Type::INT8),
                    (gid, Type::TEXT),
                    (branch, Type::TEXT),
                ];
                tx.query_typed(POSTGRES.blank, &values).await?;
            }
            Ok(tx.commit().await?)
        })
    }

    fn remove(&self, rows: Vec<RowKey>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let tx = connection.client().transaction().await?;
            for RowKey { gid, branch, .. } in &rows {
                tx.query_typed(POSTGRES.remove, &[(gid, Type::TEXT), (branch, Type::TEXT)]).await?;
            }
            Ok(tx.commit().await?)
        })
    }
}

impl Driver for PostgresPool {
    type Connection = Client;

    fn run(self, attempt: Arc<Attempt>, work: Box<dyn Work<Client>>) -> Running<'static> {
        Box::pin(async move {
            let mut connection = (self.0)().await?;
            let mut begin = connection.client().build_transaction();
            if let Some(level) = attempt.functions().isolation {
                begin = begin.isolation_level(match level {
                    Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
                    Isolation::RepeatableRead => IsolationLevel::RepeatableRead,
                    Isolation::Serializable => IsolationLevel::Serializable,
                });
            }
            let mut tx = begin.start().await?;
            let settled = behind_barrier(&mut tx, &attempt, work).await?;
            attempt.cancel.defer_during(tx.commit()).await?;
            result_of(settled)
        })
    }
}
