//! The stream between the driver and its socket or TLS session, which sends pipelines.

use std::{
    collections::VecDeque,
    convert::Infallible,
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use futures_util::future::BoxFuture;
use postgres_protocol::message::backend::{
    BIND_COMPLETE_TAG, EMPTY_QUERY_RESPONSE_TAG, PARSE_COMPLETE_TAG, READY_FOR_QUERY_TAG,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::{
    Socket,
    tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream},
};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::either::Either;

use super::{Pipelines, STAND_IN};

/// A message's tag, and its length, which counts itself.
const HEAD_BYTES: usize = 5;
/// An idle connection keeps no buffer that a longer request has used.
const KEPT_BYTES_MAX: usize = 64 << 10;

type Handshake = <MakeRustlsConnect as MakeTlsConnect<Socket>>::TlsConnect;
type Encrypted = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;

/// The driver hands out its socket only for a TLS handshake. Without `tls`, there is none.
pub(in crate::postgres) struct MakeStream {
    pub(in crate::postgres) tls: Option<MakeRustlsConnect>,
    pub(in crate::postgres) pipelines: Arc<Pipelines>,
}

pub(in crate::postgres) struct Connect(Option<Handshake>, Arc<Pipelines>);

pub(in crate::postgres) struct PipelineStream {
    inner: Either<Encrypted, Socket>,
    translator: Translator,
}

/// Follows the messages in both directions, however they are cut into pieces.
#[derive(Default)]
struct Translator {
    pipelines: Arc<Pipelines>,
    /// The start of a message of the driver.
    incomplete: Vec<u8>,
    unwritten: BytesMut,
    /// For each request that is not answered yet, whether it is a pipeline.
    unanswered: VecDeque<bool>,
    /// Of the server's current message: its head so far, or how much of its body is to come.
    head: Vec<u8>,
    body_left: usize,
}

impl MakeTlsConnect<Socket> for MakeStream {
    type Stream = PipelineStream;
    type TlsConnect = Connect;
    type Error = Infallible;

    fn make_tls_connect(&mut self, host: &str) -> Result<Connect, Infallible> {
        let tls = self.tls.as_mut().map(|it| MakeTlsConnect::<Socket>::make_tls_connect(it, host));
        Ok(Connect(tls.transpose()?, Arc::clone(&self.pipelines)))
    }
}

impl TlsConnect<Socket> for Connect {
    type Stream = PipelineStream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<PipelineStream>>;

    fn connect(self, socket: Socket) -> Self::Future {
        let Self(handshake, pipelines) = self;
        Box::pin(async move {
            let inner = match handshake {
                Some(handshake) => Either::Left(handshake.connect(socket).await?),
                None => Either::Right(socket),
            };
            pipelines.has_stream.store(true, Relaxed);
            Ok(PipelineStream {
                inner,
                translator: Translator { pipelines, ..Translator::default() },
            })
        })
    }
}

impl TlsStream for PipelineStream {
    fn channel_binding(&self) -> ChannelBinding {
        match &self.inner {
            Either::Left(encrypted) => encrypted.channel_binding(),
            Either::Right(_) => ChannelBinding::none(),
        }
    }
}

impl AsyncRead for PipelineStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))?;
        self.translator.receive(&mut buffer.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for PipelineStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.translator.send(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { inner, translator: Translator { unwritten, .. } } = self.get_mut();
        while !unwritten.is_empty() {
            match ready!(Pin::new(&mut *inner).poll_write(cx, unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => unwritten.advance(written),
            }
        }
        if unwritten.try_reclaim(KEPT_BYTES_MAX) {
            *unwritten = BytesMut::new();
        }
        Pin::new(inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl Translator {
    fn send(&mut self, bytes: &[u8]) {
        let joined;
        let mut rest = bytes;
        if !self.incomplete.is_empty() {
            joined = [&self.incomplete, bytes].concat();
            rest = &joined;
        }
        while let Some((message, after)) = length(rest).and_then(|it| rest.split_at_checked(it)) {
            self.send_message(message);
            rest = after;
        }
        self.incomplete = rest.to_vec();
    }

    fn send_message(&mut self, message: &[u8]) {
        let mut texts = message[HEAD_BYTES..].split(|byte| *byte == 0);
        let mut pipeline = None;
        match message[0] {
            // Query and Sync, to each of which the server says once that it is ready.
            b'Q' | b'S' => {
                if texts.next() == Some(STAND_IN.as_bytes()) {
                    pipeline = self.pipelines.unsent.lock().pop_front();
                }
                self.unanswered.push_back(pipeline.is_some());
            }
            // Parse.
            b'P' => {
                let mut texts = texts.map(String::from_utf8_lossy);
                if let Some(names) = &mut *self.pipelines.names.lock()
                    && let (Some(name), Some(text)) = (texts.next(), texts.next())
                    && !name.is_empty()
                {
                    names.insert(text.into(), name.into());
                }
            }
            _ => {}
        }
        self.unwritten.extend_from_slice(pipeline.as_deref().unwrap_or(message));
    }

    /// In the answer to a query, the driver takes no completion of a Parse or Bind. That of an
    /// empty query has the same length.
    fn receive(&mut self, bytes: &mut [u8]) {
        let mut at = self.body_left;
        while let Some(byte) = bytes.get_mut(at) {
            match *byte {
                _ if !self.head.is_empty() => {}
                READY_FOR_QUERY_TAG => _ = self.unanswered.pop_front(),
                PARSE_COMPLETE_TAG | BIND_COMPLETE_TAG
                    if self.unanswered.front() == Some(&true) =>
                {
                    *byte = EMPTY_QUERY_RESPONSE_TAG;
                }
                _ => {}
            }
            self.head.push(*byte);
            at += 1;
            if let Some(length) = length(&self.head) {
                at = at.saturating_add(length - HEAD_BYTES);
                self.head.clear();
            }
        }
        self.body_left = at - bytes.len();
    }
}

/// Of the whole message that begins here, once its head is there.
fn length(bytes: &[u8]) -> Option<usize> {
    let head = bytes.get(..HEAD_BYTES)?;
    // The first message of a connection has no tag, and so begins with a zero.
    let tag_bytes = usize::from(head[0] != 0);
    let length = u32::from_be_bytes(*head[tag_bytes..].first_chunk()?) as usize;
    Some(length.saturating_add(tag_bytes).max(HEAD_BYTES))
}

#[cfg(test)]
#[test]
fn only_a_pipeline_and_its_answer_change_wherever_the_bytes_are_cut() {
    let message = |tag: u8, body: &[u8]| {
        [&[tag][..], &u32::try_from(body.len() + 4).unwrap().to_be_bytes(), body].concat()
    };
    let stand_in = message(b'Q', format!("{STAND_IN}\0").as_bytes());
    let (start, ready) = ([0, 0, 0, 8, 0, 3, 0, 0], message(b'Z', b"I"));
    // A value may look like any message.
    let other = [message(b'P', b"s1\0text\0"), message(b'B', &stand_in), message(b'S', b"")];
    let (other, row) = (other.concat(), message(b'D', &[&ready[..], &[b'2'; 0x5a - 10]].concat()));
    let requests = |middle: &[u8]| [&start, &other[..], middle, &other].concat();
    let answer = |[parsed, bound]: [u8; 2]| {
        [message(parsed, b""), row.clone(), message(bound, b""), ready.clone()].concat()
    };
    let answers = |middle| [*b"12", middle, *b"12"].map(answer).concat();
    for piece in 1..=answers(*b"12").len() {
        let mut translator = Translator::default();
        translator.pipelines.unsent.lock().push_back("commands".into());
        *translator.pipelines.names.lock() = Some([].into());
        requests(&stand_in).chunks(piece).for_each(|bytes| translator.send(bytes));
        assert_eq!(translator.unwritten, requests(b"commands"), "{piece}");
        assert_eq!(translator.pipelines.names.lock().take().unwrap()["text"], "s1");
        let mut received = answers(*b"12");
        received.chunks_mut(piece).for_each(|bytes| translator.receive(bytes));
        assert_eq!(received, answers(*b"II"), "{piece}");
    }
}
