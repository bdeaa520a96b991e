//! A TCP relay that pauses, holds and loses what a test tells it to.
//!
//! One read counts as one request, which holds for short messages on the loopback interface.

use std::{
    collections::VecDeque,
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
};

use parking_lot::{Condvar, Mutex};

/// PostgreSQL's message that ends a statement, and lets it commit.
const SYNC: &[u8] = b"S\0\0\0\x04";
/// PostgreSQL's message that only asks for the results so far.
const FLUSH: &[u8] = b"H\0\0\0\x04";

/// What a relay does with all its connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flow {
    /// Everything passes.
    #[default]
    Open,
    /// Nothing passes, not even the end of a connection. It all arrives when the relay opens.
    Paused,
    /// A connection breaks as soon as its client sends something.
    Broken,
    /// All connections are closed at once, and so are new ones.
    Cut,
}

/// What a relay does to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection breaks before the request arrives.
    LoseRequest,
    /// The request arrives, and the connection breaks while the server works on it.
    BreakAfterRequest,
    /// The connection breaks when the server responds.
    LoseResponse,
    /// The same, and the relay is [`Flow::Broken`] from the request on.
    LoseResponseAndBreak,
    /// PostgreSQL gets the statement, but never its end. The connection stays open and the relay is
    /// [`Flow::Broken`], so the client seems paused.
    StallStatement,
    /// PostgreSQL runs the statement, never gets its end, and keeps the session. The client's
    /// connection breaks.
    AbandonStatement,
}

/// Another address of a server.
///
/// It goes on after it is dropped, for clients that still use it. Only if it is paused or holds a
/// request then, it is [cut](Flow::Cut). Abandoned sessions end in either case.
pub struct Relay {
    /// Its own host and port.
    pub address: String,
    /// The server's URL with that address.
    pub url: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

type RequestFilter = Box<dyn FnMut(&str) -> bool + Send>;
type RequestObserver = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Default)]
struct State {
    server: Option<String>,
    flow: Flow,
    /// Each with a text of the request that it waits for.
    faults: VecDeque<(String, Fault)>,
    hold: Option<RequestFilter>,
    is_holding: bool,
    releases: u64,
    observer: Option<RequestObserver>,
    connections: Vec<Weak<Connection>>,
    abandoned: Vec<Arc<Connection>>,
}

/// Both sockets close when both directions have ended.
struct Connection {
    client: TcpStream,
    server: TcpStream,
    loses_response: AtomicBool,
}

/// The host and port in a URL. A bare `host:port` is returned as it is.
pub fn host_and_port(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?']).next().unwrap_or(rest);
    authority.rsplit('@').next().unwrap_or(authority)
}

impl Relay {
    /// Starts a relay to the server at a URL, or at `host:port`.
    pub fn to(url: &str) -> Self {
        let mut relay = Self::without_server();
        relay.lead_to(url);
        relay.url = url.replace(host_and_port(url), &relay.address);
        relay
    }

    /// Starts a relay for an HTTP server whose address is not known yet. It closes all connections
    /// until [`lead_to`](Self::lead_to) names the server.
    pub fn without_server() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it is bound").to_string();
        let relay = Self { url: format!("http://{address}"), address, shared: Arc::default() };
        let shared = Arc::clone(&relay.shared);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let shared = Arc::clone(&shared);
                thread::spawn(move || shared.serve(client));
            }
        });
        relay
    }

    /// Sends new connections to this server. Open ones stay, as when a name in the DNS changes.
    pub fn lead_to(&self, url: &str) {
        self.shared.state.lock().server = Some(host_and_port(url).into());
    }

    /// Changes what happens to all connections.
    pub fn set(&self, flow: Flow) {
        let mut state = self.shared.state.lock();
        state.flow = flow;
        if flow == Flow::Cut {
            state.connections.iter().filter_map(Weak::upgrade).for_each(|it| it.close());
        }
        self.shared.changed.notify_all();
    }

    /// Plans a fault for the next request with this text, after all faults planned before.
    pub fn plan(&self, text: &str, fault: Fault) {
        self.shared.state.lock().faults.push_back((text.into(), fault));
    }

    /// Whether all planned faults have happened.
    pub fn has_happened(&self) -> bool {
        self.shared.state.lock().faults.is_empty()
    }

    /// Holds the requests that the filter chooses, until [`release`](Self::release). A held request
    /// arrives even if its client has died meanwhile.
    pub fn hold(&self, filter: impl FnMut(&str) -> bool + Send + 'static) {
        self.shared.state.lock().hold = Some(Box::new(filter));
    }

    /// Holds only the first request that the filter chooses.
    pub fn hold_next(&self, filter: impl Fn(&str) -> bool + Send + 'static) {
        let mut is_first = true;
        self.hold(move |request| filter(request) && std::mem::take(&mut is_first));
    }

    /// Whether a request is held.
    pub fn is_holding(&self) -> bool {
        self.shared.state.lock().is_holding
    }

    /// Passes the held requests on, and holds no more.
    pub fn release(&self) {
        let mut state = self.shared.state.lock();
        (state.hold, state.is_holding, state.releases) = (None, false, state.releases + 1);
        self.shared.changed.notify_all();
    }

    /// Calls the observer before each request that is not held. It may sleep to delay the request.
    pub fn observe(&self, observer: impl Fn(&str) + Send + Sync + 'static) {
        self.shared.state.lock().observer = Some(Arc::new(observer));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let is_paused = self.shared.state.lock().flow == Flow::Paused;
        if is_paused || self.is_holding() {
            self.set(Flow::Cut);
        }
        self.release();
        self.shared.state.lock().abandoned.drain(..).for_each(|connection| connection.close());
    }
}

impl Shared {
    fn serve(&self, client: TcpStream) -> Option<()> {
        let server = self.state.lock().server.clone()?;
        let server = TcpStream::connect(server).ok()?;
        client.set_nodelay(true).and(server.set_nodelay(true)).ok()?;
        let connection = Arc::new(Connection { client, server, loses_response: false.into() });
        let mut state = Some(self.state.lock()).filter(|state| state.flow != Flow::Cut)?;
        state.connections.retain(|other| other.strong_count() > 0);
        state.connections.push(Arc::downgrade(&connection));
        drop(state);
        thread::scope(|scope| {
            scope.spawn(|| self.pass_responses(&connection));
            self.pass_requests(&connection)
        })
    }

    fn pass_requests(&self, connection: &Arc<Connection>) -> Option<()> {
        let (mut server, mut buffer) = (&connection.server, vec![0; 1 << 16]);
        while let Some(request) = self.receive(&connection.client, &mut buffer) {
            let Some(fault) = self.inspect(&String::from_utf8_lossy(request)) else {
                server.write_all(request).ok()?;
                continue;
            };
            connection.loses_response.store(fault != Fault::StallStatement, SeqCst);
            let statement = || request.strip_suffix(SYNC).expect("the statement is whole");
            match fault {
                Fault::LoseRequest => connection.close(),
                Fault::BreakAfterRequest => {
                    server.write_all(request).ok()?;
                    connection.close();
                }
                Fault::LoseResponse | Fault::LoseResponseAndBreak => {
                    server.write_all(request).ok()?
                }
                Fault::StallStatement => return server.write_all(statement()).ok(),
                Fault::AbandonStatement => {
                    self.state.lock().abandoned.push(Arc::clone(connection));
                    return server.write_all(&[statement(), FLUSH].concat()).ok();
                }
            }
        }
        server.shutdown(Shutdown::Write).ok()
    }

    fn pass_responses(&self, connection: &Connection) -> Option<()> {
        let (mut client, mut buffer) = (&connection.client, vec![0; 1 << 16]);
        while let Some(response) = self.receive(&connection.server, &mut buffer) {
            if connection.loses_response.load(SeqCst) {
                return client.shutdown(Shutdown::Both).ok();
            }
            client.write_all(response).ok()?;
        }
        client.shutdown(Shutdown::Write).ok()
    }

    /// The next bytes, or `None` at the end. Both wait while the relay is paused.
    fn receive<'a>(&self, mut from: &TcpStream, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let length = from.read(buffer).unwrap_or(0);
        self.changed.wait_while(&mut self.state.lock(), |state| state.flow == Flow::Paused);
        (length > 0).then_some(&buffer[..length])
    }

    /// Holds or observes a request, and returns its fault.
    fn inspect(&self, request: &str) -> Option<Fault> {
        let mut state = self.state.lock();
        if let Some((_, fault)) = state.faults.pop_front_if(|(text, _)| request.contains(&**text)) {
            if matches!(fault, Fault::LoseResponseAndBreak | Fault::StallStatement) {
                state.flow = Flow::Broken;
            }
            return Some(fault);
        }
        if state.flow == Flow::Broken {
            return Some(Fault::LoseRequest);
        }
        if state.hold.as_mut().is_some_and(|filter| filter(request)) {
            state.is_holding = true;
            let releases = state.releases;
            self.changed.wait_while(&mut state, |state| state.releases == releases);
        } else if let Some(observer) = state.observer.clone() {
            drop(state);
            observer(request);
        }
        None
    }
}

impl Connection {
    fn close(&self) {
        // An error means that the socket is closed already.
        let _ = (self.client.shutdown(Shutdown::Both), self.server.shutdown(Shutdown::Both));
    }
}
