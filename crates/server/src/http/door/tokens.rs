//! The tokens of a door, which can be exchanged while it is in use.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use axum::{
    body::{Body, HttpBody as _},
    http::header,
    response::{IntoResponse, Response},
};
use futures_util::StreamExt as _;
use tokio::{sync::Notify, time::timeout};

use crate::http::{
    Problem,
    auth::{Auth, Rights, cookie, jwt::LEEWAY_S},
    codes,
};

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
    pub fn replace(&self, mut auth: Auth) {
        auth.succeed(&self.now());
        self.0.current.store(Arc::new(auth));
        self.0.replaced.notify_waiters();
    }

    /// Keeps from the `reader` of a GET what it may no longer see, because its token was changed or
    /// removed since the request was `admitted`. An answer without an end stops with its JWT,
    /// and every streamed one with its login.
    pub(super) fn while_valid(
        &self,
        admitted: &Arc<Auth>,
        reader: Rights,
        response: Response,
    ) -> Response {
        if !self.is_valid(admitted, &reader) {
            let detail = "the token was changed or removed while the request waited";
            return Problem::new(&codes::UNAUTHORIZED, detail).into_response();
        }
        if response.body().size_hint().exact().is_some() {
            return response;
        }
        // A backup has an end, and may take longer than a JWT lasts.
        let kind = response.headers().get(header::CONTENT_TYPE);
        let is_endless = kind.is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"));
        let left = |at: u64| at.saturating_add(LEEWAY_S).saturating_sub(cookie::now());
        let left = reader.expires.filter(|_| is_endless).map(left);
        let left = left.map_or(Duration::MAX, Duration::from_secs);
        let (tokens, admitted) = (self.clone(), Arc::clone(admitted));
        let ended = async move {
            tokio::select! {
                _ = timeout(left, tokens.invalid(&admitted, &reader)) => {}
                () = tokens.until_key_is_withdrawn(&reader), if is_endless => {}
                () = admitted.until_logged_out(&reader) => {}
            }
        };
        response.map(|body| Body::from_stream(until(body, ended)))
    }

    /// Ends a wait for events or calls when the token of the `worker` is changed or removed. The
    /// worker may still have the right, so it is told to repeat the request, and is checked anew.
    pub(super) async fn unless_changed(
        &self,
        admitted: &Arc<Auth>,
        worker: &Rights,
        response: impl Future<Output = Response>,
    ) -> Response {
        tokio::select! {
            biased;
            () = self.invalid(admitted, worker) => {
                let detail = "the settings of the token were changed while the request waited";
                Problem::new(&codes::NOT_READY, detail).cure("Send it again.").into_response()
            }
            response = response => response,
        }
    }

    async fn until_key_is_withdrawn(&self, reader: &Rights) {
        loop {
            let replaced = self.0.replaced.notified();
            let auth = self.now();
            tokio::select! {
                () = auth.until_key_is_withdrawn(reader) => return,
                () = replaced => {}
            }
        }
    }

    fn is_valid(&self, admitted: &Arc<Auth>, reader: &Rights) -> bool {
        let now = self.0.current.load();
        Arc::ptr_eq(&now, admitted) || now.treats_alike(admitted, reader)
    }

    async fn invalid(&self, admitted: &Arc<Auth>, reader: &Rights) {
        loop {
            let replaced = self.0.replaced.notified();
            if !self.is_valid(admitted, reader) {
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
