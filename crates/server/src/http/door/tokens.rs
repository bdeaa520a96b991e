//! The tokens of a door, which can be exchanged while it is in use.

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::{
    body::{Body, HttpBody as _},
    response::{IntoResponse, Response},
};
use futures_util::StreamExt as _;
use tokio::sync::Notify;

use crate::http::{Problem, auth::Auth, codes};

/// Who may pass a door. Clones share their tokens.
#[derive(Clone)]
pub(crate) struct Tokens(Arc<Shared>);

struct Shared {
    current: ArcSwap<Auth>,
    replaced: Notify,
}

impl Tokens {
    pub fn new(auth: Auth) -> Self {
        let current = ArcSwap::from_pointee(auth);
        Self(Arc::new(Shared { current, replaced: Notify::new() }))
    }

    pub fn now(&self) -> Arc<Auth> {
        self.0.current.load_full()
    }

    /// Checks later requests by `auth`, and ends the answers to tokens that it treats otherwise.
    pub fn replace(&self, auth: Auth) {
        self.0.current.store(Arc::new(auth));
        self.0.replaced.notify_waiters();
    }

    /// Keeps from the `reader` of a GET what it may no longer see, because its token was changed or
    /// removed since the request was `admitted`. The outcome of a change is always told.
    pub(super) fn while_valid(
        &self,
        admitted: &Arc<Auth>,
        reader: Option<String>,
        response: Response,
    ) -> Response {
        let Some(name) = reader else { return response };
        if !self.is_valid(admitted, &name) {
            let detail = "the token was changed or removed while the request waited";
            return Problem::new(&codes::UNAUTHORIZED, detail).into_response();
        }
        if response.body().size_hint().exact().is_some() {
            return response;
        }
        let (tokens, admitted) = (self.clone(), Arc::clone(admitted));
        let ended = async move { tokens.invalid(&admitted, &name).await };
        response.map(|body| Body::from_stream(until(body, ended)))
    }

    fn is_valid(&self, admitted: &Arc<Auth>, name: &str) -> bool {
        let now = self.0.current.load();
        Arc::ptr_eq(&now, admitted) || now.treats_alike(admitted, name)
    }

    async fn invalid(&self, admitted: &Arc<Auth>, name: &str) {
        loop {
            let replaced = self.0.replaced.notified();
            if !self.is_valid(admitted, name) {
                return;
            }
            replaced.await;
        }
    }
}

/// Breaks a body off when `ended` returns. It is an error, so that no client takes a part for all.
fn until(
    body: Body,
    ended: impl Future<Output = ()> + Send + 'static,
) -> impl futures_util::Stream<Item = Result<axum::body::Bytes, axum::Error>> {
    let state = Some((body.into_data_stream(), Box::pin(ended)));
    futures_util::stream::unfold(state, async |state| {
        let (mut body, mut ended) = state?;
        let next = tokio::select! {
            biased;
            () = &mut ended => return Some((Err(axum::Error::new("the token has changed")), None)),
            next = body.next() => next?,
        };
        Some((next, Some((body, ended))))
    })
}
