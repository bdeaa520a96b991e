//! The listener. It limits the number of connections and the time that they may take, and uses TLS
//! if configured.
//!
//! Handshakes and requests run in tasks of their own, so that a slow client does not delay others.

mod certificate;
mod connections;
mod interim;
mod stopping;
mod stream;

use std::{
    future::Future,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use axum::{Router, extract::ConnectInfo};
use handfast_node::config::{Config, TlsFiles};
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket, TcpStream},
};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;

pub use self::connections::{Connections, Patience};
use self::{
    certificate::Watched,
    connections::{Connection, ConnectionPermit, Stopping},
    stream::{Body, Sent, Stream},
};
pub(crate) use self::{
    certificate::{Certificate, CertificateError, acceptor, next_change, read_pair},
    interim::Interim,
};
use super::{Problem, codes, door::App, room::Room};

/// The time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit from the end of a request to the headers of the next one. Then the connection is
/// closed.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum length of a request's first line and headers.
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// The wait after the system could not accept a connection, because of a lack of files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How many connections may wait to be accepted; the system may allow fewer. Beyond that it drops
/// them, and their clients lose seconds. Tokio's 128 are too few after a fail-over.
const BACKLOG: u32 = 4096;
/// The first byte of a TLS connection. No HTTP request begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// The time that a client gets to read the end of an [`Endless`] answer.
const ENDLESS_GRACE: Duration = Duration::from_millis(500);

/// Marks an answer that ends only when the server stops, and that its client can continue. The
/// stop does not wait long for a client that does not read it.
#[derive(Clone, Copy)]
pub(crate) struct Endless;

/// Why the listener did not start.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address cannot be used.
    #[error("failed to listen on {address}: {}", bind_fault(.address, .source))]
    Bind {
        /// The configured address.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The certificate or its key cannot be used.
    #[error("failed to use the listener's `tls.cert_file` and `tls.key_file`: {0}")]
    Certificate(String),
}

fn bind_fault(address: &SocketAddr, fault: &io::Error) -> String {
    let port = address.port();
    match fault.kind() {
        io::ErrorKind::AddrInUse => format!(
            "another process listens there (`ss -ltnp 'sport = :{port}'` shows which): stop it, or \
             choose another port with --listen"
        ),
        io::ErrorKind::PermissionDenied => format!("{fault}: ports below 1024 need a privilege"),
        io::ErrorKind::AddrNotAvailable => format!("{fault}: this machine has no such address"),
        _ => fault.to_string(),
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A restart need not wait for old connections to expire. On Windows it would share the port.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// A bound address that is not served yet.
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    tls: Option<Certificate>,
    /// `None` if somebody else exchanges the certificate.
    watched: Option<Watched>,
    connections: Connections,
}

impl Listener {
    /// Binds the configured address. Connections wait until [`Listener::serve`].
    ///
    /// # Errors
    /// The address or the certificate cannot be used; nothing is bound.
    pub async fn bind(config: &Config) -> Result<Self, ListenError> {
        let room = Room::of(config);
        room.warn(config.limits.connections_max);
        Self::take(config.listen, room, Patience::default(), config.tls.as_ref()).await
    }

    /// As [`Listener::bind`], with other settings than those of a node.
    ///
    /// # Errors
    /// The address or the certificate cannot be used; nothing is bound.
    pub async fn take(
        address: SocketAddr,
        room: Room,
        patience: Patience,
        tls: Option<&TlsFiles>,
    ) -> Result<Self, ListenError> {
        let (tls, watched) = tls.map(Certificate::read).transpose()?.unzip();
        let bound = listen(address).and_then(|socket| {
            let address = socket.local_addr()?;
            Ok((socket, address))
        });
        let (socket, address) = bound.map_err(|source| ListenError::Bind { address, source })?;
        let connections = Connections::new(room.connections, patience);
        Ok(Self { socket, address, tls, watched, connections })
    }

    /// Leaves it to the caller to exchange the certificate. Otherwise the listener watches its
    /// files.
    pub(crate) fn take_certificate(&mut self) -> Option<Certificate> {
        self.watched = None;
        self.tls.clone()
    }

    /// The bound address, with its real port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Serves until `shutdown`. Then it accepts no more connections, and returns those that are
    /// still in use.
    pub async fn serve(mut self, app: App, shutdown: impl Future<Output = ()>) -> Connections {
        // Its task ends when it is dropped.
        let mut following = tokio::task::JoinSet::new();
        if let Some((certificate, watched)) = self.tls.clone().zip(self.watched.take()) {
            following.spawn(certificate.follow(watched));
        }
        let mut shutdown = std::pin::pin!(shutdown);
        loop {
            let accepted = tokio::select! {
                () = &mut shutdown => {
                    self.connections.close_silent();
                    return self.connections;
                }
                accepted = self.accept() => accepted,
            };
            match accepted {
                Ok((place, stream)) => self.spawn(stream, place, &app),
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves a connection in a task of its own.
    ///
    /// This is not a part of [`serve`](Self::serve), because generic functions are compiled in the
    /// crate that calls them, and the command line is not compiled for speed.
    fn spawn(&self, stream: TcpStream, place: ConnectionPermit, app: &App) {
        let (tls, app) = (self.tls.as_ref().map(Certificate::now), app.clone());
        tokio::spawn(serve_connection(stream, tls, app, self.connections.stopping(), place));
    }

    async fn accept(&self) -> io::Result<(ConnectionPermit, TcpStream)> {
        let (stream, client) = self.socket.accept().await?;
        // Answers are small, and the client waits for each one.
        stream.set_nodelay(true)?;
        // This comes after `accept`, so that a connection is closed only if a new one needs its
        // place.
        Ok((self.connections.place(client).await, stream))
    }
}

/// Serves a connection until it ends, or until its place is needed. In that case it has no running
/// request.
async fn serve_connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    app: App,
    stopping: Stopping,
    place: ConnectionPermit,
) {
    let connection = &place.connection;
    tokio::select! {
        () = choose_protocol(stream, tls, app, stopping, connection) => {}
        () = connection.must_close() => tracing::debug!("a connection without a request is closed"),
    }
}

/// Uses TLS if it is configured. A client that uses the wrong protocol gets an error that says so.
async fn choose_protocol(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    app: App,
    stopping: Stopping,
    connection: &Arc<Connection>,
) {
    let mut first = [0];
    let Ok(1..) = stream.peek(&mut first).await else { return };
    match (tls, first[0] == TLS_HANDSHAKE) {
        (None, false) => requests(stream, app, stopping, connection).await,
        (None, true) => {
            tracing::info!(
                "a client speaks TLS, and this port does not: call it with `http://`, or set \
                 `tls.cert_file` and `tls.key_file`"
            );
            // The answer is plain text, as for an unreadable request. TLS clients recognise this
            // error.
            requests(stream, app, stopping, connection).await;
        }
        (Some(_), false) => {
            tracing::info!("a client speaks plain HTTP, and this port only TLS");
            let refusal = App::new(Router::new().fallback(async || only_tls()));
            requests(stream, refusal, stopping, connection).await;
        }
        (Some(tls), true) => {
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
                Ok(Ok(stream)) => requests(stream, app, stopping, connection).await,
                Ok(Err(error)) => tracing::debug!(%error, "a TLS handshake failed"),
                Err(_) => tracing::debug!("a TLS handshake took too long"),
            }
        }
    }
}

fn only_tls() -> Problem {
    Problem::new(&codes::TLS_NEEDED, "the request came in plain text, and this port speaks TLS")
}

async fn requests<S>(stream: S, app: App, mut stopping: Stopping, connection: &Arc<Connection>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let answer = service_fn(|request: Request<Incoming>| {
        let (app, connection) = (app.routes(), Arc::clone(connection));
        async move {
            if !connection.begin() {
                return Err(io::Error::from(io::ErrorKind::ConnectionAborted));
            }
            let mut request = request.map(|body| Body::new(body, Arc::clone(&connection)));
            request.extensions_mut().insert(ConnectInfo(connection.client));
            request.extensions_mut().insert(connection.interim.clone());
            let answer = app.oneshot(request).await.map_err(|never| match never {});
            answer.map(|answer| {
                connection
                    .is_endless
                    .store(answer.extensions().get::<Endless>().is_some(), Relaxed);
                answer.map(|body| Sent::body(body, connection))
            })
        }
    });
    let stream = TokioIo::new(Stream::new(stream, Arc::clone(connection)));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(stream, answer)
        .with_upgrades();
    let mut served = pin!(served);
    let ended = tokio::select! {
        ended = &mut served => ended,
        _ = stopping.changed() => {
            served.as_mut().graceful_shutdown();
            match tokio::time::timeout(ENDLESS_GRACE, &mut served).await {
                Ok(ended) => ended,
                Err(_) if connection.is_endless.load(Relaxed) => Ok(()),
                Err(_) => served.await,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended early");
    }
}
