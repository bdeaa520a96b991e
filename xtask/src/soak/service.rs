//! The service, which takes `POST /{do, undo or refuse}/{gid}/{place}/{milliseconds to take}`.
//!
//! It keeps the rules for services and no more: it knows a repeated call only by its branch's id.
//! So a gid that runs twice leaves two effects.

use std::{
    collections::HashMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use handfast_testkit::http::header;
use parking_lot::Mutex;
use xtask::Result;

use super::{PATIENCE, history::Effect};

/// The running service.
pub struct Service {
    pub port: u16,
    branches: Mutex<Branches>,
}

#[derive(Default)]
struct Branches {
    /// By the branch's id; `None` once it is undone.
    effects: HashMap<String, Option<Effect>>,
    arrivals: u64,
}

impl Service {
    /// Starts it; it runs until the process ends.
    pub fn start() -> Result<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        let service = Arc::new(Self { port, branches: Mutex::default() });
        let shared = Arc::clone(&service);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let service = Arc::clone(&shared);
                // An error means that the caller has gone, which is what faults do.
                thread::spawn(move || service.serve(&socket));
            }
        });
        Ok(service)
    }

    /// All that is done and not undone.
    pub fn effects(&self) -> Vec<Effect> {
        self.branches.lock().effects.values().flatten().cloned().collect()
    }

    fn serve(&self, mut socket: &TcpStream) -> io::Result<()> {
        socket.set_read_timeout(Some(PATIENCE))?;
        let (mut reader, mut head) = (BufReader::new(socket), String::new());
        while !head.ends_with("\r\n\r\n") {
            if reader.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length = header(&head, "content-length").and_then(|length| length.parse().ok());
        io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
        let status = self.answer(&head).unwrap_or(404);
        let answer =
            format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        socket.write_all(answer.as_bytes())
    }

    fn answer(&self, head: &str) -> Option<u16> {
        let path: Vec<_> = head.split(' ').nth(1)?.split('/').collect();
        let ["", call, gid, place, takes] = path[..] else { return None };
        let branch = header(head, "handfast-branch")?.to_owned();
        // Before the effect, so that a call that is sent too early can overtake this one.
        thread::sleep(Duration::from_millis(takes.parse().ok()?));
        let mut branches = self.branches.lock();
        branches.arrivals += 1;
        let effect = Effect { gid: gid.into(), place: place.into(), arrival: branches.arrivals };
        match call {
            "do" if branches.effects.entry(branch.clone()).or_insert(Some(effect)).is_some() => {
                Some(200)
            }
            "undo" => {
                branches.effects.insert(branch, None);
                Some(200)
            }
            _ => Some(409),
        }
    }
}
