//! Lets the properties of a message pass lapin unread.
//!
//! lapin ends the connection at a property, a header's name or a routing key that is not UTF-8.
//! RabbitMQ relays them, and publishers do put binary ids there. So the frames of each message are
//! rewritten as they arrive: lapin sees only two headers with bytes, for [`super::message`].

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use async_rs::{Tokio, traits::Reactor};
use bytes::{Buf as _, BufMut as _, BytesMut};
use futures_io::{AsyncRead, AsyncWrite};
use futures_util::Stream;

/// The header that has the flags and values of a message's properties.
pub(super) const PROPERTIES: &str = "properties";
/// The header that has the exchange and the routing key of a delivery, each after its length.
pub(super) const ROUTE: &str = "route";

/// The types of frames (AMQP 0-9-1, section 4.2.3).
const METHOD: u8 = 1;
const CONTENT_HEADER: u8 = 2;
/// Type, channel and size.
const HEAD_BYTES: usize = 7;
const FRAME_END: u8 = 0xce;
/// lapin refuses a longer frame.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// The class and method of `basic.deliver`.
const DELIVER: [u8; 4] = [0, 60, 0, 60];
/// Class, weight and size of the body, which come before the properties.
const BEFORE_PROPERTIES: usize = 12;
/// The flags of properties that are only headers.
const ONLY_HEADERS: u16 = 1 << 13;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// A connection, above TLS.
pub(super) struct Rewriting {
    socket: Box<dyn Socket>,
    frames: Frames,
}

impl Rewriting {
    pub fn new(socket: impl Socket + 'static) -> Self {
        Self { socket: Box::new(socket), frames: Frames::default() }
    }
}

#[derive(Default)]
struct Frames {
    received: BytesMut,
    rewritten: BytesMut,
    /// The bytes that are left of a frame that stays as it is.
    passing: usize,
    /// Of the last delivery. A connection consumes on one channel, so its properties come next.
    route: Vec<u8>,
}

impl Frames {
    fn receive(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
        loop {
            let passed = self.passing.min(self.received.len());
            self.rewritten.extend_from_slice(&self.received.split_to(passed));
            self.passing -= passed;
            let Some(head) = self.received.get(..HEAD_BYTES) else { return };
            let size = (&head[3..]).get_u32() as usize;
            if !matches!(head[0], METHOD | CONTENT_HEADER) || size > FRAME_BYTES_MAX {
                self.passing = size.saturating_add(HEAD_BYTES + 1);
            } else if self.received.len() > HEAD_BYTES + size {
                let frame = self.received.split_to(HEAD_BYTES + size + 1);
                self.rewrite(&frame);
            } else {
                return;
            }
        }
    }

    fn rewrite(&mut self, frame: &[u8]) {
        let payload = match &frame[HEAD_BYTES..] {
            [payload @ .., FRAME_END] if frame[0] == METHOD => self.without_route(payload),
            [payload @ .., FRAME_END] => self.wrapped(payload),
            _ => None,
        };
        let Some(payload) = payload else { return self.rewritten.put_slice(frame) };
        self.rewritten.put_slice(&frame[..3]);
        self.rewritten.put_slice(&sized(&payload));
        self.rewritten.put_u8(FRAME_END);
    }

    /// `None` if the method is no delivery.
    fn without_route(&mut self, method: &[u8]) -> Option<Vec<u8>> {
        let tag_bytes = usize::from(*method.strip_prefix(&DELIVER)?.first()?);
        // After the consumer's tag come that of the delivery, and whether it is a repeat.
        let (before, route) = method.split_at_checked(DELIVER.len() + 1 + tag_bytes + 8 + 1)?;
        self.route = route.into();
        Some([before, &[0, 0]].concat())
    }

    fn wrapped(&mut self, content_header: &[u8]) -> Option<Vec<u8>> {
        let (before, properties) = content_header.split_at_checked(BEFORE_PROPERTIES)?;
        let mut table = Vec::new();
        for (name, bytes) in [(PROPERTIES, properties), (ROUTE, &std::mem::take(&mut self.route))] {
            table.push(u8::try_from(name.len()).ok()?);
            table.extend([name.as_bytes(), b"x", &sized(bytes)].concat());
        }
        Some([before, &ONLY_HEADERS.to_be_bytes(), &sized(&table)].concat())
    }
}

/// Bytes after their length.
fn sized(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("frames are limited");
    [&length.to_be_bytes(), bytes].concat()
}

impl AsyncRead for Rewriting {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.frames.rewritten.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_read(context, buffer))? {
                0 => return Poll::Ready(Ok(0)),
                count => self.frames.receive(&buffer[..count]),
            }
        }
        let count = buffer.len().min(self.frames.rewritten.len());
        self.frames.rewritten.copy_to_slice(&mut buffer[..count]);
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Rewriting {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(context)
    }
}

/// Tokio's timers, with [`Rewriting`] as the type of a connection: lapin takes no other than that
/// of its reactor. It makes no connection itself.
#[derive(Clone, Debug)]
pub(super) struct Timers(pub Tokio);

impl Reactor for Timers {
    type TcpStream = Rewriting;
    type Sleep = <Tokio as Reactor>::Sleep;

    fn register<H: Send + 'static>(
        &self,
        _: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Rewriting, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, time: Duration) -> Self::Sleep {
        self.0.sleep(time)
    }

    fn interval(&self, time: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.0.interval(time)
    }

    fn tcp_connect_addr(
        &self,
        _: SocketAddr,
    ) -> impl Future<Output = io::Result<Rewriting>> + Send + 'static {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[kind, 0, 1][..], &sized(payload), &[FRAME_END]].concat()
    }

    #[test]
    fn frames_are_rewritten_alike_wherever_the_reads_end() {
        let deliver = [&DELIVER[..], b"\x01t", &[0; 9]].concat();
        let others = [frame(3, &frame(METHOD, &deliver)), frame(8, &[]), frame(METHOD, &[0; 4])];
        let sent = [
            frame(METHOD, &[&deliver, &b"\x01e\x01\xff"[..]].concat()),
            frame(CONTENT_HEADER, &[&[7; 12], &b"\x04\0\x01\xfe"[..]].concat()),
            others.concat(),
        ];
        let table = b"\x0apropertiesx\0\0\0\x04\x04\0\x01\xfe\x05routex\0\0\0\x04\x01e\x01\xff";
        let wanted = [
            frame(METHOD, &[&deliver[..], &[0, 0]].concat()),
            frame(CONTENT_HEADER, &[&[7; 12], &b"\x20\0"[..], &sized(table)].concat()),
            others.concat(),
        ];
        let sent = sent.concat();
        for read_bytes in 1..=sent.len() {
            let mut frames = Frames::default();
            sent.chunks(read_bytes).for_each(|read| frames.receive(read));
            assert_eq!(frames.rewritten, wanted.concat(), "{read_bytes}");
        }
    }
}
