//! Connections to one service, which are kept and used again.
//!
//! There are never more of them than calls that ran at once: one is made only when none is idle.
//! The one that was used last is used first, so that those that are not needed grow old.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use hyper::{
    Request, Response, Uri,
    body::{Body, Incoming},
    client::conn::http1::{self, SendRequest},
};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    CallError,
    connector::{Connector, why},
    early_answer::EarlyAnswer,
};
use crate::background::{CLOSED, TaskGroup};

/// How long a kept connection may take to be at rest after its last answer.
const READY_WITHIN: Duration = Duration::from_millis(20);

/// The connections to one service, for requests with bodies of one type.
pub struct Pool<B> {
    pub(super) connector: Connector,
    pub(super) address: Uri,
    idle: Arc<Mutex<Idle<B>>>,
    idle_timeout: Duration,
    background: TaskGroup,
}

/// The idle connections.
struct Idle<B> {
    /// Until when, oldest first.
    connections: VecDeque<(Instant, SendRequest<B>)>,
    /// Whether a task runs that closes the old ones.
    is_watched: bool,
}

impl<B> Pool<B>
where
    B: Body<Data: Send, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
    B: Send + Unpin + 'static,
{
    /// To the service at this address; makes no connection yet. An idle connection is closed after
    /// `idle_timeout`, which should be before the other side closes it.
    pub fn new(
        address: Uri,
        tls: ClientConfig,
        connect_timeout: Duration,
        idle_timeout: Duration,
    ) -> Self {
        let idle = Arc::new(Mutex::new(Idle { connections: VecDeque::new(), is_watched: false }));
        let (connector, background) = (Connector::new(tls, connect_timeout), TaskGroup::default());
        Self { connector, address, idle, idle_timeout, background }
    }

    /// Sends a request. The connection is to be given back when the answer's body has been read.
    /// While `may_be_sent` is false, nothing of the request has left.
    ///
    /// # Errors
    /// There is no answer. The error says whether the request may have arrived.
    pub async fn send(
        &self,
        mut request: Request<B>,
        may_be_sent: &mut bool,
    ) -> Result<(SendRequest<B>, Response<Incoming>), CallError> {
        loop {
            let (mut connection, is_new) = match self.take() {
                Some(kept) => (kept, false),
                // In a box: it is most of a call's state, and few calls need it.
                None => (Box::pin(self.connect()).await?, true),
            };
            // One whose last request was answered before it was read whole is never ready again.
            if !is_new
                && !connection.is_ready()
                && !matches!(timeout(READY_WITHIN, connection.ready()).await, Ok(Ok(())))
            {
                continue;
            }
            *may_be_sent = true;
            let mut error = match connection.try_send_request(request).await {
                Ok(answer) => return Ok((connection, answer)),
                Err(error) => error,
            };
            // The other side had closed the connection, and nothing was sent.
            let unsent = error.take_message();
            *may_be_sent = unsent.is_none();
            let why = why(&error.into_error());
            request = match unsent {
                None => return Err(CallError::NoAnswer(why)),
                Some(_) if is_new => return Err(CallError::NotSent(why)),
                Some(unsent) => unsent,
            };
        }
    }

    /// Takes back a connection that is idle now.
    pub fn give_back(&self, connection: SendRequest<B>) {
        let mut idle = self.idle.lock();
        idle.connections.push_back((Instant::now() + self.idle_timeout, connection));
        if !std::mem::replace(&mut idle.is_watched, true) {
            self.background.spawn(close_old(Arc::downgrade(&self.idle)));
        }
    }

    /// Closes all connections, also those in use, and makes none from now on.
    pub async fn close(&self) {
        self.background.close().await;
        self.idle.lock().connections.clear();
    }

    fn take(&self) -> Option<SendRequest<B>> {
        let mut idle = self.idle.lock();
        idle.close_old();
        idle.connections.pop_back().map(|(_, connection)| connection)
    }

    async fn connect(&self) -> Result<SendRequest<B>, CallError> {
        let stream = self.connector.connect(&self.address);
        let stream = self.background.until_closed(stream).await;
        let stream = stream.ok_or_else(|| CallError::NotSent(CLOSED.into()))?;
        let stream = stream.map_err(CallError::NotSent)?;
        let made = http1::handshake(EarlyAnswer::new(stream)).await;
        let (sender, connection) = made.map_err(|error| CallError::NotSent(why(&error)))?;
        // Its error also reaches the caller that waits for an answer.
        self.background.spawn(connection.with_upgrades());
        Ok(sender)
    }
}

impl<B> Idle<B> {
    /// Closes old connections; answers when the next one is due.
    fn close_old(&mut self) -> Option<Instant> {
        let now = Instant::now();
        while self.connections.front().is_some_and(|(until, _)| *until <= now) {
            self.connections.pop_front();
        }
        self.connections.front().map(|(until, _)| *until)
    }
}

/// Closes connections when they are too old, until there are none.
async fn close_old<B>(all: Weak<Mutex<Idle<B>>>) {
    while let Some(idle) = all.upgrade() {
        let next = {
            let mut idle = idle.lock();
            let next = idle.close_old();
            idle.is_watched = next.is_some();
            next
        };
        drop(idle);
        match next {
            Some(next) => sleep_until(next).await,
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::Full;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn what_is_idle_for_long_is_closed_though_nobody_calls() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}/", socket.local_addr().unwrap());
        let closed = tokio::spawn(async move {
            let (mut stream, _) = socket.accept().await.unwrap();
            let read = stream.read(&mut [0; 1024]).await.unwrap();
            assert!(read > 0, "a request comes first");
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            stream.read(&mut [0; 1024]).await.unwrap()
        });
        let tls = crate::tls::trusting(None).unwrap();
        let (connect, idle) = (Duration::from_secs(20), Duration::from_millis(10));
        let pool = Pool::new(address.parse().unwrap(), tls, connect, idle);
        let request = Request::new(Full::new(Bytes::new()));
        let (connection, _) = pool.send(request, &mut false).await.unwrap();
        pool.give_back(connection);
        let closed = tokio::time::timeout(Duration::from_secs(20), closed).await;
        assert_eq!(closed.expect("it is closed in time").unwrap(), 0);
    }
}
