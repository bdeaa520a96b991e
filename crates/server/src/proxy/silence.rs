//! Bodies on their way, and for how long nothing may come.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    BoxError,
    body::{Bytes, HttpBody},
};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

/// A body that fails if its sender sends nothing for too long.
pub(super) struct IdleTimeoutBody<B> {
    pub inner: B,
    most: Duration,
    /// Runs while nothing comes.
    silence: Option<Pin<Box<Sleep>>>,
}

impl<B> IdleTimeoutBody<B> {
    pub fn new(inner: B, most: Duration) -> Self {
        Self { inner, most, silence: None }
    }
}

impl<B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Unpin> HttpBody for IdleTimeoutBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(cx) {
            self.silence = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        let most = self.most;
        let silence = self.silence.get_or_insert_with(|| Box::pin(sleep(most)));
        ready!(silence.as_mut().poll(cx));
        let why = format!("the body broke off: nothing came for {} ms", most.as_millis());
        Poll::Ready(Some(Err(why.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// When a part of a request's body was sent last, or an interim answer came.
#[derive(Clone)]
pub(super) struct Progress {
    began: Instant,
    /// In ms since `began`.
    last: Arc<AtomicU64>,
}

impl Progress {
    pub fn begin() -> Self {
        Self { began: Instant::now(), last: Arc::default() }
    }

    pub fn last(&self) -> Instant {
        self.began + Duration::from_millis(self.last.load(Relaxed))
    }

    pub fn note(&self) {
        let ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(ms, Relaxed);
    }
}

/// A body that notes when a part of it is sent, and that can be cancelled. Clones share it.
pub(super) struct Upload<B> {
    /// `None` after it was cancelled.
    inner: Arc<Mutex<Option<B>>>,
    progress: Progress,
}

impl<B> Upload<B> {
    pub fn new(inner: B, progress: Progress) -> Self {
        Self { inner: Arc::new(Mutex::new(Some(inner))), progress }
    }

    /// Drops the body, also while the connection that sends it is blocked.
    pub fn cancel(&self) {
        self.inner.lock().take();
    }
}

impl<B> Clone for Upload<B> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner), progress: self.progress.clone() }
    }
}

impl<B: HttpBody<Error: Into<BoxError>> + Unpin> HttpBody for Upload<B> {
    type Data = B::Data;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, BoxError>>> {
        let Some(inner) = &mut *self.inner.lock() else {
            return Poll::Ready(Some(Err("the service has refused the request".into())));
        };
        let frame = ready!(Pin::new(inner).poll_frame(cx));
        self.progress.note();
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.lock().as_ref().is_some_and(B::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.lock().as_ref().map(B::size_hint).unwrap_or_default()
    }
}
