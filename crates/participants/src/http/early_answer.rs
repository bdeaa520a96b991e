//! A service may answer before it has read a request, and close the connection (RFC 9112, section
//! 9.5). The next write fails then, and hyper would give up without reading the answer.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use hyper::rt::{Read, ReadBufCursor, Write};

/// A connection that discards writes after the other side has closed it. Reads report that instead,
/// after they have returned everything that was received.
pub(super) struct EarlyAnswer<S> {
    inner: S,
    /// How many writes are still discarded. A connection that nobody reads must fail, too.
    discards: u32,
}

impl<S> EarlyAnswer<S> {
    pub fn new(inner: S) -> Self {
        Self { inner, discards: 4_096 }
    }

    fn written<T>(&mut self, result: io::Result<T>, all: impl FnOnce() -> T) -> io::Result<T> {
        use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected};
        match result.as_ref().map_err(io::Error::kind) {
            Err(BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected)
                if self.discards > 0 =>
            {
                self.discards -= 1;
                Ok(all())
            }
            _ => result,
        }
    }
}

impl<S: Read + Unpin> Read for EarlyAnswer<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: Write + Unpin> Write for EarlyAnswer<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.inner).poll_write(cx, buf));
        Poll::Ready(self.written(result, || buf.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, bufs));
        Poll::Ready(self.written(result, || bufs.iter().map(|buf| buf.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.inner).poll_flush(cx));
        Poll::Ready(self.written(result, || ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
