//! Interim answers (1xx), which hyper's server cannot send.
//!
//! hyper flushes its stream only when its own buffer is empty, and does so after each poll of the
//! handler. So the stream can write an interim answer then, between two messages.

use std::sync::Arc;

use parking_lot::Mutex;

/// The interim answer that a connection is to write next. It is an extension of each request.
#[derive(Clone, Default)]
pub(crate) struct Interim(Arc<Mutex<Vec<u8>>>);

impl Interim {
    /// Sends the head of an answer, or drops it if the client does not read. Only the handler of
    /// the running request may call this, before it returns.
    pub async fn send(&self, head: Vec<u8>) {
        self.replace(head);
        tokio::task::yield_now().await;
        self.take();
    }

    pub(super) fn take(&self) -> Vec<u8> {
        self.replace(Vec::new())
    }

    fn replace(&self, head: Vec<u8>) -> Vec<u8> {
        std::mem::replace(&mut self.0.lock(), head)
    }
}
