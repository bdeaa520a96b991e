//! A request's share of the server: its place among the running requests, and its memory.

use std::sync::Arc;

use axum::{
    body::{Body, Bytes, HttpBody as _},
    response::{IntoResponse, Response},
};
use futures_util::future::BoxFuture;
use handfast_node::context::{MadeGid, Permit};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::http::{
    Problem, codes,
    memory::{Memory, Reservation},
};

/// Longer responses count in the memory budget.
const FREE_RESPONSE_BYTES: usize = 32 << 10;

/// Marks the response to a request other than GET that has changed nothing. If there is no memory
/// for it, the caller can be told to ask again.
#[derive(Clone)]
pub(crate) struct Unchanged;

/// The place that a request takes while it is served. Clones share it.
#[derive(Clone)]
pub(crate) struct RequestPermit(Arc<Shared>);

struct Shared {
    taken: Mutex<Taken>,
    /// The places of requests that wait for other callers.
    waiting: Arc<Semaphore>,
    budget: Arc<Memory>,
}

/// What a request has until it is answered.
struct Taken {
    place: OwnedSemaphorePermit,
    memory: Option<Reservation>,
    body: Option<Body>,
    made: Option<MadeGid>,
}

/// The body of a response, which keeps its memory until the connection drops it.
struct Reserved {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl RequestPermit {
    pub(super) fn new(
        place: OwnedSemaphorePermit,
        waiting: Arc<Semaphore>,
        budget: Arc<Memory>,
    ) -> Self {
        let taken = Taken { place, memory: None, body: None, made: None };
        Self(Arc::new(Shared { taken: Mutex::new(taken), waiting, budget }))
    }

    /// Keeps the body of the request here, so that it can be sent again after the handler has
    /// answered. Whoever reads it puts it back.
    pub(crate) fn keep_body(&self, body: Body) {
        self.0.taken.lock().body = Some(body);
    }

    pub(crate) fn take_body(&self) -> Option<Body> {
        self.0.taken.lock().body.take()
    }

    /// Sets the gid that the request gets if it begins a transaction, and names none.
    pub(crate) fn set_gid(&self, made: Option<MadeGid>) {
        self.0.taken.lock().made = made;
    }

    /// Counts a long response in the budget while it is sent. The outcome of a change is sent even
    /// if there is no memory for it.
    pub(super) async fn charge(&self, response: Response, is_get: bool) -> Response {
        let length = response.body().size_hint().exact().unwrap_or(0) as usize;
        if length <= FREE_RESPONSE_BYTES {
            return response;
        }
        if let Err(busy) = self.reserve_response(length)
            && (is_get || response.extensions().get::<Unchanged>().is_some())
        {
            return busy.into_response();
        }
        self.shrink_to(length);
        let Some(memory) = self.0.taken.lock().memory.take() else { return response };
        let (parts, body) = response.into_parts();
        let bytes = body.collect().await.expect("it is in memory").to_bytes();
        Response::from_parts(parts, Bytes::from_owner(Reserved { bytes, _memory: memory }).into())
    }
}

impl Permit for RequestPermit {
    fn made_gid(&self) -> Option<MadeGid> {
        self.0.taken.lock().made.clone()
    }

    fn wait(&self) -> Result<(), Problem> {
        let place = Arc::clone(&self.0.waiting).try_acquire_owned().map_err(|_| {
            Problem::new(
                &codes::BUSY,
                "the limit of requests that wait for other callers is reached",
            )
        })?;
        self.0.taken.lock().place = place;
        Ok(())
    }

    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move {
            // Requests that wait while they have memory could wait for each other.
            self.0.taken.lock().memory = None;
            let memory = self.0.budget.reserve(bytes).await?;
            self.0.taken.lock().memory = Some(memory);
            Ok(())
        })
    }

    fn shrink_to(&self, bytes: usize) {
        self.0.taken.lock().memory.iter_mut().for_each(|memory| memory.shrink_to(bytes));
    }

    fn reserve_response(&self, bytes: usize) -> Result<(), Problem> {
        let mut taken = self.0.taken.lock();
        if bytes > FREE_RESPONSE_BYTES.max(taken.memory.as_ref().map_or(0, Reservation::bytes)) {
            taken.memory = Some(self.0.budget.try_reserve(bytes)?);
        }
        Ok(())
    }
}
