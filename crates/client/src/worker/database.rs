//! Functions that run in a local transaction, behind the barrier.

#[cfg(feature = "barrier-rusqlite")]
mod rusqlite;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
mod sqlx;
#[cfg(feature = "barrier-tokio-postgres")]
pub(super) mod tokio_postgres;

use std::{marker::PhantomData, sync::Arc};

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::driver::Driver;
pub(super) use self::driver::{BarrierTable, RowKey, Work};
use super::{
    Context, Data, Failure,
    attempt::Attempt,
    context::read_own_output,
    declaration::{Function, Running},
    failure::FailureKind,
};
use crate::barrier::{self, Call, CallKind, Claim, Row, Settled, Verdict};

/// Succeeds if the barrier's table exists. Creating it needs more rights, even if it does.
#[allow(dead_code, reason = "only the drivers use it")]
const PROBE_TABLE: &str = "SELECT 1 FROM handfast_barrier WHERE 1 = 0";

/// `IF NOT EXISTS` does not see a table that another transaction is creating, so all SDKs take this
/// lock first. The statements are sent as one text, which is one transaction.
#[allow(dead_code, reason = "only the drivers use it")]
const CREATE_IN_POSTGRES: &str = concat!(
    "SELECT pg_advisory_xact_lock(hashtext('handfast_install'));\n",
    include_str!("../barrier/schema/postgres.sql"),
);

/// Takes the place of an output in a blanked row, so that a repeated call is done without one.
#[allow(dead_code, reason = "only the drivers use it")]
const BLANKED_OUTPUT: &[u8] = super::values::OMITTED.as_bytes();

pub(super) type SharedBarrierTable = Arc<dyn BarrierTable>;

/// The database of [transaction steps](super::Saga::transaction): a pool of sqlx for PostgreSQL,
/// MySQL or SQLite, or a `PostgresPool` over tokio-postgres. Each needs its feature of the barrier.
pub trait Database: Driver {}

impl<D: Driver> Database for D {}

/// The connection that a function gets from the database `D`: `&mut sqlx::PgConnection` and its
/// likes, or `&tokio_postgres::Client`.
pub type Connection<'t, D> = <<D as Driver>::Connection as barrier::Connection>::Ref<'t>;

/// An `async` function with the tuple of arguments `A`, whose future can be sent to another thread.
/// A bound with `AsyncFn` alone cannot say that.
pub trait SendFunction<A, O> {
    /// The function's future.
    type Future: Future<Output = Result<O, Failure>> + Send;

    /// Calls the function.
    fn start(self, arguments: A) -> Self::Future;
}

impl<F, R, A, B, O> SendFunction<(A, B), O> for F
where
    F: FnOnce(A, B) -> R,
    R: Future<Output = Result<O, Failure>> + Send,
{
    type Future = R;

    fn start(self, (a, b): (A, B)) -> R {
        self(a, b)
    }
}

impl<F, R, A, B, C, O> SendFunction<(A, B, C), O> for F
where
    F: FnOnce(A, B, C) -> R,
    R: Future<Output = Result<O, Failure>> + Send,
{
    type Future = R;

    fn start(self, (a, b, c): (A, B, C)) -> R {
        self(a, b, c)
    }
}

/// Not for users: these cannot be named outside of this crate.
mod driver {
    use super::{Arc, Attempt, BoxFuture, Deserialize, Failure, Running, Serialize, barrier};

    /// The key of a row in the barrier's table.
    #[derive(Clone, Debug, Serialize, Deserialize)]
    pub struct RowKey {
        /// Rows are read in its order. The node does not know it.
        #[serde(skip)]
        pub seen_ms: i64,
        pub gid: String,
        pub branch: String,
    }

    /// The barrier's table in one database.
    pub trait BarrierTable: Send + Sync + 'static {
        /// The same for all clones of one pool.
        fn pool_id(&self) -> usize;

        /// Creates the table if it is missing.
        fn install(&self) -> BoxFuture<'_, Result<(), Failure>>;

        /// The first rows after `last` whose `seen_ms` is below `until_ms`.
        fn keys_after(
            &self,
            last: RowKey,
            until_ms: i64,
            most: i64,
        ) -> BoxFuture<'_, Result<Vec<RowKey>, Failure>>;

        /// Blanks the outputs of rows in one transaction, and gives them this `seen_ms`.
        fn blank(&self, rows: Vec<RowKey>, seen_ms: i64) -> BoxFuture<'_, Result<(), Failure>>;

        /// Deletes blanked rows in one transaction.
        fn remove(&self, rows: Vec<RowKey>) -> BoxFuture<'_, Result<(), Failure>>;
    }

    pub trait Driver: BarrierTable + Clone {
        type Connection: barrier::Connection + 'static;

        /// Runs the work behind the barrier, and commits.
        fn run(
            self,
            attempt: Arc<Attempt>,
            work: Box<dyn Work<Self::Connection>>,
        ) -> Running<'static>;
    }

    /// One call of a user's function.
    pub trait Work<C: barrier::Connection>: Send {
        /// An undo finds its step's output in `step_output`.
        fn run<'t>(
            self: Box<Self>,
            connection: C::Ref<'t>,
            attempt: &'t Arc<Attempt>,
            step_output: &'t str,
        ) -> Result<Running<'t>, Failure>;
    }
}

struct Act<F, I, O>(F, PhantomData<fn(I) -> O>);

impl<C: barrier::Connection + 'static, F, I: Data, O: Data> Work<C> for Act<F, I, O>
where
    F: for<'t> SendFunction<(Context<I>, C::Ref<'t>), O> + Send + 'static,
{
    fn run<'t>(
        self: Box<Self>,
        connection: C::Ref<'t>,
        attempt: &'t Arc<Attempt>,
        _: &'t str,
    ) -> Result<Running<'t>, Failure> {
        Ok(with_json_output(self.0.start((Context::read(attempt)?, connection)), attempt))
    }
}

struct Undo<F, I, O>(F, PhantomData<fn(I) -> O>);

impl<C: barrier::Connection + 'static, F, I: Data, O: Data> Work<C> for Undo<F, I, O>
where
    F: for<'t> SendFunction<(Context<I>, C::Ref<'t>, O), ()> + Send + 'static,
{
    fn run<'t>(
        self: Box<Self>,
        connection: C::Ref<'t>,
        attempt: &'t Arc<Attempt>,
        step_output: &'t str,
    ) -> Result<Running<'t>, Failure> {
        let arguments = (Context::read(attempt)?, connection, read_own_output(step_output)?);
        Ok(with_json_output(self.0.start(arguments), attempt))
    }
}

/// An output without JSON fails, because the transaction can still be rolled back.
pub(super) fn with_json_output<'t, O: Data>(
    function: impl Future<Output = Result<O, Failure>> + Send + 't,
    attempt: &'t Attempt,
) -> Running<'t> {
    Box::pin(async move { Ok(attempt.write_output(&function.await?)?) })
}

pub(super) fn act<I: Data, O: Data, D: Database, F>(database: &D, function: F) -> Function
where
    F: for<'t> SendFunction<(Context<I>, Connection<'t, D>), O> + Clone + Send + Sync + 'static,
{
    let database = database.clone();
    Function::new(function, move |function, attempt| {
        database.clone().run(attempt, Box::new(Act::<F, I, O>(function, PhantomData)))
    })
}

pub(super) fn undo<I: Data, O: Data, D: Database, F>(database: &D, function: F) -> Function
where
    F: for<'t> SendFunction<(Context<I>, Connection<'t, D>, O), ()> + Clone + Send + Sync + 'static,
{
    let database = database.clone();
    Function::new(function, move |function, attempt| {
        database.clone().run(attempt, Box::new(Undo::<F, I, O>(function, PhantomData)))
    })
}

/// A function whose calls run the work that `work_of` makes of a copy of it.
pub(super) fn function_of<D: Database, F, W>(
    database: &D,
    function: F,
    work_of: impl Fn(F) -> W + Send + Sync + 'static,
) -> Function
where
    F: Clone + Send + Sync + 'static,
    W: Work<D::Connection> + 'static,
{
    let database = database.clone();
    Function::new(function, move |function, attempt| {
        database.clone().run(attempt, Box::new(work_of(function)))
    })
}

pub(super) fn table_in(database: &impl Database) -> SharedBarrierTable {
    Arc::new(database.clone())
}

/// Runs the work if the barrier allows it. After an error, the transaction must be rolled back.
#[allow(dead_code, reason = "only the drivers use it")]
async fn behind_barrier<T: barrier::Transaction>(
    tx: &mut T,
    attempt: &Arc<Attempt>,
    work: Box<dyn Work<T::Connection>>,
) -> Result<Settled, Failure> {
    let kind = if attempt.is_undo() { CallKind::Undo } else { CallKind::Do };
    let keep_ms = attempt.call.headers.get("handfast-keep-ms").map(String::as_str);
    let call = Call::new(&attempt.call.gid, &attempt.call.branch, kind)?.kept_longer(keep_ms)?;
    let call = call.claiming_now();
    let row = match barrier::claim(&call, tx).await? {
        Claim::Work(row) => row,
        Claim::Settled(settled) => return Ok(settled),
    };
    // No driver can be made to refuse the function's own `COMMIT`. The result replaces this mark.
    tx.write(&call, &Row { ended_answer: Some(barrier::UNFINISHED.into()), ..row.clone() }).await?;
    let step_output = String::from_utf8(row.begun_answer.clone().unwrap_or_default())?;
    let running = work.run(tx.connection(), attempt, &step_output);
    let verdict = match async { running?.await }.await {
        Ok(output) => Verdict::Done(output.into()),
        Err(Failure(FailureKind::Refusal(body))) => Verdict::Refused(body.into()),
        Err(failure) => return Err(failure),
    };
    let (Verdict::Done(answer) | Verdict::Refused(answer)) = &verdict;
    if answer.len() > barrier::ANSWER_BYTES_MAX {
        return Err(barrier::Error::AnswerTooLong(answer.len()).into());
    }
    Ok(barrier::record(&call, tx, row, verdict).await?)
}

/// The function's result, once the transaction has committed.
#[allow(dead_code, reason = "only the drivers use it")]
fn result_of(settled: Settled) -> Result<String, Failure> {
    let json = |answer: barrier::Answer| match answer.bytes.is_empty() {
        true => Ok("null".into()),
        false => String::from_utf8(answer.bytes),
    };
    match settled {
        Settled::Done(answer) => Ok(json(answer)?),
        Settled::Empty => Ok("null".into()),
        Settled::Refused(answer) => Err(Failure(FailureKind::Refusal(json(answer)?))),
        Settled::Late => Err(Failure::refusal(
            json!({ "code": "late_call", "detail": "the call came after its undo" }),
        )),
        Settled::Missing | Settled::Contradicted => {
            Err("the barrier's row of this step is that of a reservation".into())
        }
    }
}
