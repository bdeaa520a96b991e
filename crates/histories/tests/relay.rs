//! A relay between the node and a resource, which holds back what the node sends.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};

use crate::Random;

/// How the commit of a prepared branch begins at PostgreSQL, MariaDB and a shard.
const COMMITS: [&str; 3] = ["COMMIT PREPARED", "XA COMMIT", "/commit"];

/// Which messages are held.
pub enum Hold {
    /// The next one with this text.
    Next(String),
    NextCommit,
    Commits,
}

pub struct Relay {
    state: Mutex<State>,
    released: Condvar,
}

struct State {
    hold: Option<Hold>,
    held: usize,
    releases: u64,
    /// The source of short delays for commits, so that they arrive in any order.
    delays: Option<Random>,
}

impl Relay {
    /// Starts one for a server at `host:port`, and returns it with its own address.
    pub fn start(server: &str) -> (Arc<Self>, String) {
        let state = Mutex::new(State { hold: None, held: 0, releases: 0, delays: None });
        let relay = Arc::new(Self { state, released: Condvar::new() });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, server) = (listener.local_addr().unwrap().to_string(), server.to_owned());
        let shared = Arc::clone(&relay);
        thread::spawn(move || {
            for node in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(&server) else { continue };
                let back = (server.try_clone().unwrap(), node.try_clone().unwrap());
                let relay = Arc::clone(&shared);
                thread::spawn(move || copy(node, server, |message| relay.pass(message)));
                thread::spawn(move || copy(back.0, back.1, |_| ()));
            }
        });
        (relay, address)
    }

    pub fn hold(&self, hold: Hold) {
        self.state.lock().hold = Some(hold);
    }

    pub fn is_holding(&self) -> bool {
        self.state.lock().held > 0
    }

    pub fn release(&self) {
        let mut state = self.state.lock();
        (state.hold, state.held, state.releases) = (None, 0, state.releases + 1);
        self.released.notify_all();
    }

    pub fn delay_commits(&self, seed: u64) {
        self.state.lock().delays = Some(Random(seed));
    }

    fn pass(&self, message: &[u8]) {
        let text = String::from_utf8_lossy(message);
        let is_commit = COMMITS.iter().any(|commit| text.contains(commit));
        let mut state = self.state.lock();
        let is_held = match &state.hold {
            Some(Hold::Next(part)) => text.contains(part),
            Some(Hold::NextCommit | Hold::Commits) => is_commit,
            None => false,
        };
        if is_held {
            state.hold.take_if(|hold| !matches!(hold, Hold::Commits));
            state.held += 1;
            let releases = state.releases;
            self.released.wait_while(&mut state, |state| state.releases == releases);
        } else if is_commit && let Some(delays) = &mut state.delays {
            let delay = Duration::from_millis(delays.pick(&[0, 0, 0, 2, 5, 20]));
            drop(state);
            thread::sleep(delay);
        }
    }
}

fn copy(mut from: TcpStream, mut to: TcpStream, before: impl Fn(&[u8])) {
    let _ = to.set_nodelay(true);
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        before(&buffer[..length]);
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
