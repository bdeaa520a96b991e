//! Many callers in a closed loop, which go on after a request has failed.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;

use crate::{Result, saga::Connection};

/// The node's `Retry-After`.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How the requests of a round ended.
#[derive(Default)]
pub struct Tally {
    /// Successes.
    pub done: Cell<u64>,
    /// Answers 503: nothing has happened.
    pub refused: Cell<u64>,
    /// Answers 409: aborted.
    pub aborted: Cell<u64>,
}

impl Tally {
    /// Counts an answer, and returns whether it was a refusal. Any other kind is an error.
    pub fn count(&self, answer: Result<()>) -> Result<bool> {
        let count = match answer {
            Ok(()) => &self.done,
            Err(error) if error.to_string().starts_with("503") => &self.refused,
            Err(error) if error.to_string().starts_with("409") => &self.aborted,
            Err(error) => return Err(error),
        };
        count.update(|count| count + 1);
        Ok(std::ptr::eq(count, &self.refused))
    }

    /// The requests that did not succeed.
    pub fn failed(&self) -> u64 {
        self.refused.get() + self.aborted.get()
    }
}

/// Opens a connection for each caller.
pub async fn connect(port: u16, callers: usize) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for _ in 0..callers {
        connections.push(Connection::open(port).await?);
    }
    Ok(connections)
}

/// Sends requests for so long, and waits for the last answers. Returns the successes per second.
/// `request` gets the number of its caller.
pub async fn rate(
    connections: Vec<Connection>,
    seconds: f64,
    tally: &Tally,
    request: impl AsyncFn(&mut Connection, usize) -> Result<()>,
) -> Result<f64> {
    let (start, before, request) = (Instant::now(), tally.done.get(), &request);
    let until = start + Duration::from_secs_f64(seconds);
    let callers = connections.into_iter().enumerate().map(async |(caller, mut connection)| {
        while Instant::now() < until {
            if tally.count(request(&mut connection, caller).await)? {
                tokio::time::sleep_until(until.min(Instant::now() + RETRY_AFTER).into()).await;
            }
        }
        Result::Ok(())
    });
    try_join_all(callers).await?;
    Ok((tally.done.get() - before) as f64 / start.elapsed().as_secs_f64())
}
