//! Snapshots of a service that keeps no versions: one call reads everything at one moment.

use std::{mem, sync::Arc, time::Duration};

use handfast_core::{
    vote::{Cause, Refusal},
    work::{Rows, Work},
};
use hyper::{Method, StatusCode};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};

use super::{
    BAD_ANSWER, BODY_BYTES_MAX, CallError, Caller, NO_ANSWER, REQUEST_REFUSED, TOO_MUCH_DATA, read,
    said,
    wire::{Found, Read},
};
use crate::{
    Pending, Reader,
    refusal::{LOGIN_REFUSED, UNREACHABLE, WRONG_WORK, bounded, refusal},
};

/// Most snapshots that open at once. Their connections are not those of the branches.
pub(super) const READERS_MAX: usize = 4;

/// Makes the readers of one service.
pub(super) struct Readers {
    caller: Arc<Caller>,
    places: Arc<Semaphore>,
}

impl Readers {
    pub(super) fn new(caller: Caller) -> Self {
        Self { caller: Arc::new(caller), places: Arc::new(Semaphore::new(READERS_MAX)) }
    }

    /// Reads nothing first: that makes the connection, and finds a service that cannot read, before
    /// any commit is held.
    pub(super) async fn reader(&self, within: Duration) -> Result<Box<dyn Reader>, Refusal> {
        let end = Instant::now() + within;
        let place = timeout_at(end, Arc::clone(&self.places).acquire_owned()).await;
        let Ok(Ok(place)) = place else {
            let why = format!("{READERS_MAX} other snapshots are opening there; try again");
            return Err(refusal(UNREACHABLE, Cause::Passing, why));
        };
        ask(&self.caller, Vec::new(), end.duration_since(Instant::now())).await?;
        let caller = Arc::clone(&self.caller);
        Ok(Box::new(Snapshot { caller, place: Some(place), found: Found::default() }))
    }

    pub(super) async fn close(&self) {
        self.caller.close().await;
    }
}

struct Snapshot {
    caller: Arc<Caller>,
    /// Held until everything is read.
    place: Option<OwnedSemaphorePermit>,
    found: Found,
}

impl Reader for Snapshot {
    fn open<'a>(
        &'a mut self,
        work: &'a [Work],
        within: Duration,
    ) -> Pending<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let _place = self.place.take();
            self.found = ask(&self.caller, work.to_vec(), within).await?;
            Ok(())
        })
    }

    fn read<'a>(
        &'a mut self,
        index: usize,
        _: &'a Work,
        _: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>> {
        let result = match (self.found.results.get_mut(index), self.found.refusal.clone()) {
            (Some(rows), _) => Ok(mem::take(rows)),
            (None, Some(why)) => Err(refusal(&bounded(why.code), why.cause, why.message)),
            (None, None) => {
                Err(refusal(BAD_ANSWER, Cause::Request, "its answer has no result for the branch"))
            }
        };
        Box::pin(async move { result })
    }
}

async fn ask(caller: &Caller, work: Vec<Work>, within: Duration) -> Result<Found, Refusal> {
    let too_much = || {
        let why = format!(
            "the branches of a snapshot at one shard may send and read {BODY_BYTES_MAX} bytes \
             together; read less"
        );
        refusal(TOO_MUCH_DATA, Cause::Request, why)
    };
    let body = serde_json::to_vec(&Read { work }).expect("work is made of what JSON can say");
    if body.len() > BODY_BYTES_MAX {
        return Err(too_much());
    }
    let answer = caller.call(Method::POST, "/v1/read", body, within).await;
    let (status, body) = answer.map_err(|error| match error {
        CallError::TooLong => too_much(),
        CallError::NoAnswer(why) => refusal(NO_ANSWER, Cause::Passing, why),
        CallError::NotSent(_) | CallError::Busy => {
            refusal(UNREACHABLE, Cause::Passing, error.to_string())
        }
    })?;
    let (code, cause) = match status.as_u16() {
        200 => return read(&body).map_err(|why| refusal(BAD_ANSWER, Cause::Passing, why)),
        404 | 405 => return Err(no_route(status)),
        401 | 403 => (LOGIN_REFUSED, Cause::Passing),
        408 | 425 | 429 => (BAD_ANSWER, Cause::Passing),
        400..500 => (REQUEST_REFUSED, Cause::Request),
        _ => (BAD_ANSWER, Cause::Passing),
    };
    Err(refusal(code, cause, said(status, &body)))
}

fn no_route(status: StatusCode) -> Refusal {
    let why = format!(
        "it takes no snapshots: it answered {status} to `POST /v1/read`; update the shard, or read \
         it with the isolation `serializable`"
    );
    refusal(WRONG_WORK, Cause::Request, why)
}
