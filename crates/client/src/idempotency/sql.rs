//! Idempotency keys in the service's own database: the answer to a request commits in the same
//! transaction as its work. So the work is done exactly once, whoever crashes when.
//!
//! A key is a branch of the [barrier](crate::barrier) that is done once, and is kept in the same
//! table. `handfast barrier schema` prints the statements that create it. See
//! `docs/reference/barrier.md`.
//!
//! A pool of sqlx is a [`Store`](super::Store), and handlers work in the transaction [`Tx`]. For
//! the other drivers of the barrier there is [`run`].

#[cfg(feature = "barrier-rusqlite")]
pub mod blocking;
#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
mod pool;
mod record;

#[cfg(any(
    feature = "barrier-sqlx-mysql",
    feature = "barrier-sqlx-postgres",
    feature = "barrier-sqlx-sqlite",
))]
pub use self::pool::{Database, Run, Tx};
use self::record::{Request, read, time, write};
use super::{Begun, refusal::Refusal};
use crate::{
    barrier::{Error, Ref, Transaction},
    wire::{BeginKey, KeyEnd, KeyReplay, StoredResponse},
};

/// The result of [`run`]. Commit the transaction in every case, then answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Answered {
    /// The work ran, and this is its answer.
    New(StoredResponse),
    /// The work ran earlier, and this was its answer. If it ran for an empty
    /// [former caller](BeginKey::former_caller), the answer is the error `key_unknown`.
    Replay(KeyReplay),
    /// The key was used for another request: these parts of the fingerprint differ. Answer 422.
    Differs(Vec<String>),
}

/// Runs the work of a request, unless it was done before with this key.
///
/// An answer with a status from 400 on is recorded, too, but what the work changed is rolled back.
/// Return an error instead if the request may succeed when it is repeated.
///
/// Waits while another transaction works on the same key, at most as long as the database lets a
/// transaction wait for a lock; [`BeginKey::wait_ms`] and [`BeginKey::look`] have no effect. The
/// work must not end the transaction.
///
/// # Errors
/// Errors of the work, and [`Error`] for those of the table. Roll back the transaction, and answer
/// in such a way that the request is repeated.
pub async fn run<T, E, W>(key: &str, begin: BeginKey, tx: &mut T, work: W) -> Result<Answered, E>
where
    T: Transaction,
    E: From<Error>,
    W: AsyncFnOnce(Ref<'_, T>) -> Result<StoredResponse, E>,
{
    let request = Request::new(key, begin).map_err(Error::from)?;
    let former = match &request.former_call {
        Some(call) => read(call, tx, time()).await?,
        None => None,
    };
    match request.meet(read(&request.call, tx, time()).await?, former) {
        Begun::Unknown => return Ok(Answered::Replay(unknown())),
        Begun::Done(replay) => return Ok(Answered::Replay(replay)),
        Begun::Differs(parts) => return Ok(Answered::Differs(parts)),
        _ => {}
    }
    let answered = attempt(&request, tx, work).await;
    if answered.is_err() {
        // Even if the caller commits by mistake, half of the work must not remain.
        let _ = tx.take_back().await;
    }
    answered.map(Answered::New)
}

fn unknown() -> KeyReplay {
    let problem = Refusal::Unknown.response("");
    let response = StoredResponse {
        status: problem.status().as_u16(),
        headers: [("content-type".into(), "application/problem+json".into())].into(),
        body: String::from_utf8_lossy(problem.body()).into(),
        ..StoredResponse::default()
    };
    KeyReplay { response, done_at_ms: time(), expires_at_ms: time() }
}

async fn attempt<T, E, W>(request: &Request, tx: &mut T, work: W) -> Result<StoredResponse, E>
where
    T: Transaction,
    E: From<Error>,
    W: AsyncFnOnce(Ref<'_, T>) -> Result<StoredResponse, E>,
{
    let response = work(tx.connection()).await?;
    let end = if response.status < 400 { KeyEnd::Done } else { KeyEnd::Failed };
    write(&request.call, tx, end, &request.record(response.clone())).await?;
    Ok(response)
}
