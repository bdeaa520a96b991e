//! A relay before the test's server, which breaks one statement.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
};

use parking_lot::Mutex;

/// The message that ends a statement, and lets it commit.
const SYNC: &[u8] = b"S\0\0\0\x04";

#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    /// The statement runs, but its end is never sent. From then on the client seems paused.
    Pause,
    /// The statement commits, and its connection breaks before the answer.
    LoseAnswer,
    /// The same, and the client reaches nothing afterwards.
    LoseAnswerAndStop,
}

#[derive(Default)]
struct State {
    /// The host and port that new connections go to.
    server: Mutex<String>,
    planned: Mutex<Option<(&'static str, Fault)>>,
    has_happened: AtomicBool,
    is_stopped: AtomicBool,
}

pub struct Relay {
    pub url: String,
    state: Arc<State>,
}

impl Relay {
    pub fn to(url: &str) -> Self {
        let server = url.rsplit('@').next().unwrap().split('/').next().unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = url.replace(&server, &listener.local_addr().unwrap().to_string());
        let state = Arc::new(State { server: server.into(), ..State::default() });
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (state, server) =
                    (Arc::clone(&shared), TcpStream::connect(&*shared.server.lock()));
                thread::spawn(move || serve(&state, &client, &server.ok()?));
            }
        });
        Self { url, state }
    }

    /// Lets new connections go to another server. The open ones stay.
    pub fn lead_to(&self, server: &str) {
        *self.state.server.lock() = server.into();
    }

    /// Breaks the next statement that has this text.
    pub fn plan(&self, text: &'static str, fault: Fault) {
        *self.state.planned.lock() = Some((text, fault));
    }

    pub fn has_happened(&self) -> bool {
        self.state.has_happened.load(SeqCst)
    }

    /// While it is stopped, a connection breaks as soon as it is used.
    pub fn stop(&self, is_stopped: bool) {
        self.state.is_stopped.store(is_stopped, SeqCst);
    }
}

fn serve(state: &State, mut client: &TcpStream, mut server: &TcpStream) -> Option<()> {
    let loses_answer = AtomicBool::new(false);
    let break_both = move || [client, server].map(|it| it.shutdown(Shutdown::Both));
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true)).ok()?;
    thread::scope(|scope| {
        let loses_answer = &loses_answer;
        scope.spawn(move || {
            let mut bytes = vec![0; 1 << 16];
            while let Ok(count @ 1..) = server.read(&mut bytes) {
                if loses_answer.load(SeqCst) || client.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            let _ = break_both();
        });
        let mut bytes = vec![0; 1 << 16];
        while let Ok(count @ 1..) = client.read(&mut bytes) {
            let mut sent = &bytes[..count];
            let has = |text: &str| sent.windows(text.len()).any(|it| it == text.as_bytes());
            let fault = state.planned.lock().take_if(|(text, _)| has(text)).map(|(_, it)| it);
            match fault {
                None if state.is_stopped.load(SeqCst) => break,
                None => {}
                Some(Fault::Pause) => sent = sent.strip_suffix(SYNC).expect("it is whole"),
                Some(_) => loses_answer.store(true, SeqCst),
            }
            state.is_stopped.fetch_or(fault.is_some_and(|it| it != Fault::LoseAnswer), SeqCst);
            state.has_happened.fetch_or(fault.is_some(), SeqCst);
            if server.write_all(sent).is_err() {
                break;
            }
            if fault == Some(Fault::Pause) {
                // A paused process does not close its sockets either.
                return;
            }
        }
        let _ = break_both();
    });
    Some(())
}
