//! The commands that wait, and whose turn it is to write.
//!
//! One thread writes at a time. Usually that is the store's own. To wake it takes tens of
//! microseconds, though, and the caller as long again. So a caller that waits for the result
//! anyway carries out its command itself if nobody else writes.

use std::{
    mem,
    sync::{Arc, mpsc},
    time::Duration,
};

use handfast_log::LogError;
use parking_lot::{Condvar, Mutex};

use super::{Shared, decide::Looked, export::Moment, writer::Writer};
use crate::store::{Command, Done, Refusal};

/// Most commands that wait.
pub const QUEUE_MAX: usize = 16_384;
/// Most bytes of commands that wait.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// How often the files are checked while nothing is written.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// What a panic is said to be of.
const WRITER: &str = "the writer of an event store";

/// What waits for the writer.
pub enum Message {
    /// A command.
    Request(Request),
    /// Wants the prepared branches, with their times.
    Prepared(mpsc::Sender<Vec<(String, u64)>>),
    /// Wants to export the store as it is.
    Export(mpsc::Sender<Moment>),
}

/// A command that waits for its turn.
pub struct Request {
    pub command: Command,
    pub at_ms: u64,
    /// For each check with a query; `None` if their search was given up.
    pub looked: Option<Vec<Looked>>,
    pub done: Done,
}

impl Message {
    /// Answers that nothing was done. Without an answer, who has asked a question knows that.
    fn refuse(self, why: Refusal) {
        if let Self::Request(request) = self {
            (request.done)(Err(why));
        }
    }
}

/// The queue, and the writer for whom holds it.
pub struct Queue {
    shared: Arc<Shared>,
    waiting: Mutex<Waiting>,
    /// Wakes the store's thread.
    wakes: Condvar,
    /// `None` after the end.
    writer: Mutex<Option<Writer>>,
}

#[derive(Default)]
struct Waiting {
    messages: Vec<Message>,
    bytes: usize,
    is_closed: bool,
    /// Whether the store's thread sleeps.
    sleeps: bool,
}

impl Queue {
    /// A queue for this writer.
    pub fn new(shared: Arc<Shared>, writer: Writer) -> Self {
        let writer = Mutex::new(Some(writer));
        Self { shared, waiting: Mutex::default(), wakes: Condvar::new(), writer }
    }

    /// Adds a message of about so many bytes, and sees to it that somebody takes it. That is the
    /// caller itself if it `may_write` and nobody else does.
    pub fn push(&self, message: Message, bytes: usize, may_write: bool) {
        {
            let mut waiting = self.waiting.lock();
            let is_full = waiting.messages.len() >= QUEUE_MAX
                || (waiting.bytes + bytes > QUEUE_BYTES_MAX && !waiting.messages.is_empty());
            // Who asks for anything else waits for it, so there are few of them.
            if waiting.is_closed || (is_full && matches!(message, Message::Request(_))) {
                let is_closed = waiting.is_closed;
                drop(waiting);
                return message.refuse(match is_closed {
                    true => Refusal::Unwritten(Arc::new(self.shared.shut_down_error())),
                    false => Refusal::Busy("too many appends wait"),
                });
            }
            waiting.messages.push(message);
            waiting.bytes += bytes;
        }
        if may_write
            && let Some(mut writer) = self.writer.try_lock()
            && let Some(writer) = writer.as_mut()
        {
            self.turn(writer);
        }
        // Whoever writes looks here after it has let go of the writer, so nothing is left lying.
        self.wake();
    }

    /// Wakes the store's thread if there is something for it.
    fn wake(&self) {
        let waiting = self.waiting.lock();
        if waiting.sleeps && (waiting.is_closed || !waiting.messages.is_empty()) {
            self.wakes.notify_one();
        }
    }

    /// Carries out what waits; false if nothing does.
    fn turn(&self, writer: &mut Writer) -> bool {
        let messages = {
            let mut waiting = self.waiting.lock();
            waiting.bytes = 0;
            mem::take(&mut waiting.messages)
        };
        if messages.is_empty() {
            return false;
        }
        self.shared.guard(WRITER, || writer.turn(messages));
        true
    }

    /// The work of the store's thread, until the queue is closed and empty.
    pub fn run(&self) -> Result<(), LogError> {
        while let Some(is_idle) = self.sleep() {
            let mut writer = self.writer.lock();
            let Some(writer) = writer.as_mut() else { break };
            if is_idle {
                self.shared.guard(WRITER, || {
                    writer.check();
                    writer.delete_prepared();
                });
            }
            while self.turn(writer) {}
        }
        let writer = self.writer.lock().take();
        writer.map_or(Ok(()), Writer::close)
    }

    /// Waits for messages. True if there were none for a while; `None` at the end.
    fn sleep(&self) -> Option<bool> {
        let mut waiting = self.waiting.lock();
        if waiting.messages.is_empty() && !waiting.is_closed {
            waiting.sleeps = true;
            self.wakes.wait_for(&mut waiting, CHECK_EVERY);
            waiting.sleeps = false;
        }
        let is_idle = waiting.messages.is_empty();
        (!is_idle || !waiting.is_closed).then_some(is_idle)
    }

    /// Lets the store's thread end after what waits.
    pub fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.wake();
    }
}
