//! The bytes of a connection, and the time limits for reading and writing them.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use axum::body::HttpBody;
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use super::connections::Connection;

/// A client that has sent nothing for this time counts as finished.
const SILENCE: Duration = Duration::from_secs(2);
/// Data that a client sends after its answer is discarded, in pieces of this size.
const REST_BYTES: usize = 16 * 1024;

/// A stream that gives up if the client does not read, and lets a client finish that is still
/// sending.
pub(super) struct Stream<S> {
    inner: S,
    connection: Arc<Connection>,
    /// Runs while nothing can be written, and at the end while nothing arrives.
    patience: Option<Pin<Box<Sleep>>>,
    /// When our side of the connection was closed.
    shut: Option<Instant>,
    /// The rest of an interim answer. It is written before anything else.
    interim: Vec<u8>,
}

impl<S> Stream<S> {
    pub fn new(inner: S, connection: Arc<Connection>) -> Self {
        Self { inner, connection, patience: None, shut: None, interim: Vec::new() }
    }

    fn is_over(&mut self, cx: &mut Context<'_>, timeout: Duration) -> bool {
        let patience = self.patience.get_or_insert_with(|| Box::pin(sleep(timeout)));
        patience.as_mut().poll(cx).is_ready()
    }

    fn written<T>(
        &mut self,
        cx: &mut Context<'_>,
        now: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if now.is_ready() {
            self.patience = None;
            self.connection.takes();
        } else if self.is_over(cx, self.connection.patience.answer) {
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        now
    }
}

impl<S: AsyncWrite + Unpin> Stream<S> {
    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.interim.is_empty() {
            let now = Pin::new(&mut self.inner).poll_write(cx, &self.interim);
            match ready!(self.written(cx, now))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => drop(self.interim.drain(..count)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        let now = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.written(cx, now)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        let now = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.written(cx, now)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.interim.is_empty() {
            self.interim = self.connection.interim.take();
        }
        ready!(self.poll_interim(cx))?;
        let now = Pin::new(&mut self.inner).poll_flush(cx);
        self.written(cx, now)
    }

    /// Closes our side of the connection. If the client is still sending, reads until it has
    /// finished. Otherwise the system would reset the connection, and the client could lose the
    /// answer.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shut = match self.shut {
            Some(shut) => shut,
            None => {
                let now = Pin::new(&mut self.inner).poll_shutdown(cx);
                ready!(self.written(cx, now))?;
                *self.shut.insert(Instant::now())
            }
        };
        if !self.connection.still_sends.load(Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let mut thrown_away = [0; REST_BYTES];
        loop {
            let mut buf = ReadBuf::new(&mut thrown_away);
            match Pin::new(&mut self.inner).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(()))
                    if !buf.filled().is_empty()
                        && shut.elapsed() < self.connection.patience.rest =>
                {
                    self.patience = None;
                }
                Poll::Pending if !self.is_over(cx, SILENCE) => return Poll::Pending,
                _ => return Poll::Ready(Ok(())),
            }
        }
    }
}

/// The body of a request. It records whether it was not read to its end.
pub(super) struct Body {
    inner: Incoming,
    connection: Arc<Connection>,
}

impl Body {
    pub fn new(inner: Incoming, connection: Arc<Connection>) -> Self {
        Self { inner, connection }
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if !self.inner.is_end_stream() {
            self.connection.still_sends.store(true, Relaxed);
        }
    }
}

/// The body of an answer whose length is not known. While it is being sent, the connection is not
/// idle, even if nothing comes for long.
pub(super) struct Sent {
    inner: axum::body::Body,
    connection: Arc<Connection>,
}

impl Sent {
    /// Records the end of the request: at once, or when the body has been sent.
    pub fn body(inner: axum::body::Body, connection: Arc<Connection>) -> axum::body::Body {
        match inner.size_hint().exact() {
            Some(_) => {
                connection.end();
                inner
            }
            None => axum::body::Body::new(Self { inner, connection }),
        }
    }
}

impl HttpBody for Sent {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        self.connection.end();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;
    use crate::http::listen::{Patience, connections::Connections};

    #[tokio::test]
    async fn a_client_that_does_not_read_is_given_up_and_a_slow_one_is_not() {
        let patience = Patience { answer: Duration::from_millis(100), ..Patience::default() };
        let place = Connections::new(1, patience).place(([127, 0, 0, 1], 1).into()).await;
        let connect = || {
            let (client, server) = duplex(16);
            (client, Stream::new(server, Arc::clone(&place.connection)))
        };
        let (_client, mut stream) = connect();
        let given_up = stream.write_all(&[0; 64]).await.unwrap_err();
        assert_eq!(given_up.kind(), ErrorKind::TimedOut);
        // This client takes longer in total, but is never silent for so long.
        let (mut client, mut stream) = connect();
        let reading = async {
            for _ in 0..64 {
                tokio::time::sleep(Duration::from_millis(3)).await;
                client.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(stream.write_all(&[0; 64]), reading);
        written.unwrap();
    }
}
