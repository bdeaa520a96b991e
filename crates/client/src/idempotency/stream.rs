//! Bodies of answers that are given to the caller while they are kept.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::sleep,
};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// How many frames may wait for the caller.
const AHEAD_MAX: usize = 8;
/// How long a body is read on after its caller has gone. A stream of events would never end.
const READ_ON: Duration = Duration::from_secs(300);

/// The body of an answer that is kept while the caller reads it.
#[derive(Debug)]
pub struct Streamed(mpsc::UnboundedReceiver<Sent>);

/// A frame. The permit is free again when the caller has taken the frame.
type Sent = (Result<Frame<Bytes>, BoxError>, Option<OwnedSemaphorePermit>);

/// The other end of [`Streamed`].
pub struct Line {
    frames: mpsc::UnboundedSender<Sent>,
    permits: Arc<Semaphore>,
}

/// What is left of a body that was read to its end.
pub struct Poured {
    /// All of its data. `None` if it is more than may be kept.
    pub kept: Option<BytesMut>,
    /// The last frames, which the caller does not have yet.
    pub held: Vec<Frame<Bytes>>,
}

pub fn line() -> (Line, Streamed) {
    let (frames, received) = mpsc::unbounded_channel();
    (Line { frames, permits: Arc::new(Semaphore::new(AHEAD_MAX)) }, Streamed(received))
}

impl Line {
    /// Sends a body to the caller, and keeps up to `most` bytes of it. If the caller has gone, the
    /// body is read on.
    ///
    /// A caller that knows the length has everything with the last frame, so that is held back.
    /// Otherwise only the end is.
    pub async fn pour<B>(
        &self,
        body: B,
        knows_length: bool,
        most: usize,
    ) -> Result<Poured, BoxError>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>>,
    {
        let abandoned = async {
            self.frames.closed().await;
            sleep(READ_ON).await;
        };
        tokio::select! {
            poured = self.read(body, knows_length, most) => poured,
            () = abandoned => Err("the caller disconnected, and the request did not finish".into()),
        }
    }

    async fn read<B>(&self, body: B, knows_length: bool, most: usize) -> Result<Poured, BoxError>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>>,
    {
        let mut body = pin!(body.map_err(Into::into));
        let mut poured = Poured { kept: Some(BytesMut::new()), held: Vec::new() };
        // Data for which the caller has no room yet. It is joined, because a frame takes far more
        // memory than a byte.
        let mut backlog = BytesMut::new();
        loop {
            // What is kept anyway does not wait for the caller: a connection that hangs must not
            // delay the end of the run.
            let reads_on = backlog.is_empty() || poured.kept.is_some();
            let frame = tokio::select! {
                biased;
                permit = Arc::clone(&self.permits).acquire_owned(), if !backlog.is_empty() => {
                    self.send(Frame::data(backlog.split().freeze()), permit.ok());
                    continue;
                }
                frame = body.frame(), if reads_on => frame,
            };
            let Some(frame) = frame.transpose()? else { break };
            let Some(data) = frame.data_ref() else {
                poured.held.push(frame);
                continue;
            };
            if data.is_empty() {
                continue;
            }
            poured.kept = poured.kept.filter(|kept| kept.len() + data.len() <= most);
            if let Some(kept) = &mut poured.kept {
                kept.extend_from_slice(data);
            }
            poured.held.push(frame);
            let sent = poured.held.len() - usize::from(knows_length);
            for frame in poured.held.drain(..sent) {
                let permit = Arc::clone(&self.permits).try_acquire_owned().ok();
                match frame.data_ref() {
                    Some(data) if permit.is_none() || !backlog.is_empty() => {
                        backlog.extend_from_slice(data);
                    }
                    _ => self.send(frame, permit),
                }
            }
        }
        if !backlog.is_empty() {
            self.send(Frame::data(backlog.freeze()), None);
        }
        Ok(poured)
    }

    fn send(&self, frame: Frame<Bytes>, permit: Option<OwnedSemaphorePermit>) {
        // An error means that the caller has gone.
        let _ = self.frames.send((Ok(frame), permit));
    }

    /// Ends the body, with its last frames or with an error.
    pub fn end(self, last: Result<Vec<Frame<Bytes>>, BoxError>) {
        let last = match last {
            Ok(frames) => frames.into_iter().map(Ok).collect(),
            Err(e) => vec![Err(e)],
        };
        for frame in last {
            let _ = self.frames.send((frame, None));
        }
    }
}

impl Body for Streamed {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.0.poll_recv(context).map(|sent| sent.map(|(frame, _)| frame))
    }
}
