//! Transaction steps over rusqlite, whose functions block.

use std::{
    future::ready,
    panic::resume_unwind,
    sync::{Arc, Mutex, PoisonError},
};

use futures_util::future::BoxFuture;
use rusqlite::{Connection, TransactionBehavior};
use tokio::task::spawn_blocking;

use super::{
    Attempt, BLANKED_OUTPUT, BarrierTable, Context, Data, Failure, Function, RowKey, Running, Work,
    behind_barrier, read_own_output, result_of,
};
use crate::{
    barrier::{self, Dialect, blocking, sql::SQLITE},
    worker::{Saga, Step, kind, saga::Role},
};

type SharedConnection = Arc<Mutex<Connection>>;

impl<I: Data> Saga<I> {
    /// As [`transaction`](Self::transaction), for rusqlite. The function blocks, so it runs in a
    /// thread of tokio's for such work, and is never dropped halfway.
    pub fn blocking_transaction<O, F>(
        &mut self,
        name: &'static str,
        connection: &Arc<Mutex<Connection>>,
        function: F,
    ) -> Step<'_, I, O, kind::Blocking>
    where
        O: Data,
        F: FnOnce(Context<I>, &Connection) -> Result<O, Failure> + Clone + Send + Sync + 'static,
    {
        let shared = Arc::clone(connection);
        let act = Function::new(function, move |function, attempt| {
            let work = BlockingWork::new(|db, attempt, _| {
                Ok(attempt.write_output(&function(Context::read(attempt)?, db)?)?)
            });
            run(Arc::clone(&shared), attempt, work)
        });
        let kind = kind::Blocking(Arc::clone(connection));
        self.add((name, Role::Step), act, Some(Arc::new(Arc::clone(connection))), kind)
    }
}

impl<I: Data, O: Data, T> Step<'_, I, O, kind::Blocking, T> {
    /// The function that reverses the step if the run aborts. It gets the step's output, and takes
    /// effect exactly once, and only if the step has committed.
    pub fn undo<F>(self, function: F) -> Self
    where
        F: FnOnce(Context<I>, &Connection, O) -> Result<(), Failure>,
        F: Clone + Send + Sync + 'static,
    {
        let shared = Arc::clone(&self.kind.0);
        self.functions.undo = Some(Function::new(function, move |function, attempt| {
            let work = BlockingWork::new(|db, attempt, step_output| {
                function(Context::read(attempt)?, db, read_own_output(step_output)?)?;
                Ok("null".into())
            });
            run(Arc::clone(&shared), attempt, work)
        }));
        self
    }
}

struct BlockingWork<F>(F);

impl<F> BlockingWork<F>
where
    F: FnOnce(&Connection, &Arc<Attempt>, &str) -> Result<String, Failure> + Send + 'static,
{
    fn new(function: F) -> Box<Self> {
        Box::new(Self(function))
    }
}

impl<F> Work<Connection> for BlockingWork<F>
where
    F: FnOnce(&Connection, &Arc<Attempt>, &str) -> Result<String, Failure> + Send,
{
    fn run<'t>(
        self: Box<Self>,
        connection: <Connection as barrier::Connection>::Ref<'t>,
        attempt: &'t Arc<Attempt>,
        step_output: &'t str,
    ) -> Result<Running<'t>, Failure> {
        Ok(Box::pin(ready((self.0)(connection, attempt, step_output))))
    }
}

fn run(
    shared: SharedConnection,
    attempt: Arc<Attempt>,
    work: Box<dyn Work<Connection>>,
) -> Running<'static> {
    let own = Arc::clone(&attempt);
    let transaction = with_connection(shared, move |connection| {
        let mut tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let settled = blocking::ready(behind_barrier(&mut tx, &own, work))?;
        tx.commit()?;
        result_of(settled)
    });
    Box::pin(async move { attempt.cancel.defer_during(transaction).await })
}

impl BarrierTable for SharedConnection {
    fn pool_id(&self) -> usize {
        Arc::as_ptr(self).addr()
    }

    fn install(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(with_connection(Arc::clone(self), |connection| {
            Ok(connection.execute_batch(barrier::schema(Dialect::Sqlite))?)
        }))
    }

    fn keys_after(
        &self,
        last: RowKey,
        until_ms: i64,
        most: i64,
    ) -> BoxFuture<'_, Result<Vec<RowKey>, Failure>> {
        Box::pin(with_connection(Arc::clone(self), move |connection| {
            let mut select = connection.prepare(SQLITE.keys_after)?;
            let values = (last.seen_ms, until_ms, last.seen_ms, last.gid, last.branch, most);
            let keys = select.query_map(values, |row| {
                Ok(RowKey { seen_ms: row.get(0)?, gid: row.get(1)?, branch: row.get(2)? })
            })?;
            Ok(keys.collect::<Result<_, _>>()?)
        }))
    }

    fn blank(&self, rows: Vec<RowKey>, seen_ms: i64) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(with_connection(Arc::clone(self), move |connection| {
            let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            for RowKey { gid, branch, .. } in rows {
                tx.execute(SQLITE.blank, (BLANKED_OUTPUT, seen_ms, gid, branch))?;
            }
            Ok(tx.commit()?)
        }))
    }

    fn remove(&self, rows: Vec<RowKey>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(with_connection(Arc::clone(self), move |connection| {
            let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            for RowKey { gid, branch, .. } in rows {
                tx.execute(SQLITE.remove, (gid, branch))?;
            }
            Ok(tx.commit()?)
        }))
    }
}

async fn with_connection<T: Send + 'static>(
    shared: SharedConnection,
    work: impl FnOnce(&mut Connection) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let span = tracing::Span::current();
    // The transaction of a function that has panicked is rolled back, so the connection is sound.
    let locked = move || work(&mut shared.lock().unwrap_or_else(PoisonError::into_inner));
    match spawn_blocking(move || span.in_scope(locked)).await {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        ended => ended?,
    }
}
