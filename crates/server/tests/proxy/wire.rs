//! HTTP as bytes, so that tests see what is really sent.

use std::{future::Future, net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::timeout,
};

const AMPLE: Duration = Duration::from_secs(60);

/// A service that treats each of its connections in the same way.
pub async fn service<F>(speak: impl Fn(Wire<TcpStream>) -> F + Send + 'static) -> String
where
    F: Future<Output = ()> + Send + 'static,
{
    listen(Box::new(move |wire| Box::pin(speak(wire)))).await
}

/// Not generic, so that its tasks are compiled once, and not for each test.
async fn listen(speak: Box<dyn Fn(Wire<TcpStream>) -> BoxFuture<'static, ()> + Send>) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = socket.accept().await {
            tokio::spawn(speak(Wire::new(stream)));
        }
    });
    url
}

/// A service that answers each request with what it received.
pub async fn mirror() -> String {
    service(async |mut wire: Wire<TcpStream>| {
        while let Some(request) = wire.message().await {
            let length = request.len();
            wire.send(&format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{request}"))
                .await;
        }
    })
    .await
}

/// A connection that is read message by message.
pub struct Wire<S> {
    stream: S,
    read: Vec<u8>,
}

impl Wire<TcpStream> {
    pub async fn connect(address: SocketAddr) -> Self {
        Self::new(TcpStream::connect(address).await.unwrap())
    }

    pub async fn send(&mut self, text: &str) {
        self.stream.write_all(text.as_bytes()).await.unwrap();
    }

    /// Sends a request, and reads the answer.
    pub async fn ask(&mut self, request: &str) -> String {
        self.send(request).await;
        self.message().await.expect("an answer")
    }
}

impl<S: AsyncRead + Unpin> Wire<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, read: Vec::new() }
    }

    /// The next message with its body; `None` if the connection has ended.
    pub async fn message(&mut self) -> Option<String> {
        let head = self.until("\r\n\r\n").await?;
        let lower = head.to_ascii_lowercase();
        let has_none = ["http/1.1 1", "http/1.1 204", "http/1.1 304"];
        if has_none.iter().any(|start| lower.starts_with(start)) {
            return Some(head);
        }
        let length = lower.split_once("content-length: ").map(|(_, rest)| rest);
        let length = length.and_then(|rest| rest.split("\r\n").next()?.parse().ok());
        let body = match length {
            Some(length) => self.bytes(length).await?,
            None if lower.contains("transfer-encoding: chunked") => self.chunked().await?,
            None => String::new(),
        };
        Some(head + &body)
    }

    /// The body as it is sent, with the lengths of its chunks, and with its trailers.
    async fn chunked(&mut self) -> Option<String> {
        let mut body = String::new();
        loop {
            let line = self.until("\r\n").await?;
            let length = usize::from_str_radix(line.trim(), 16).unwrap();
            body += &line;
            if length == 0 {
                while !body.ends_with("\r\n\r\n") {
                    body += &self.until("\r\n").await?;
                }
                return Some(body);
            }
            body += &self.bytes(length + 2).await?;
        }
    }

    /// Reads up to and with the next `end`.
    pub async fn until(&mut self, end: &str) -> Option<String> {
        loop {
            let found = self.read.windows(end.len()).position(|part| part == end.as_bytes());
            if let Some(at) = found {
                return Some(self.take(at + end.len()));
            }
            self.more().await?;
        }
    }

    async fn bytes(&mut self, length: usize) -> Option<String> {
        while self.read.len() < length {
            self.more().await?;
        }
        Some(self.take(length))
    }

    async fn more(&mut self) -> Option<()> {
        let read = timeout(AMPLE, self.stream.read_buf(&mut self.read)).await;
        let read = read.expect("something comes in time").unwrap_or(0);
        (read > 0).then_some(())
    }

    fn take(&mut self, length: usize) -> String {
        let rest = self.read.split_off(length);
        String::from_utf8(std::mem::replace(&mut self.read, rest)).unwrap()
    }
}
