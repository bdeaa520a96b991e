//! A relay in front of a server, which loses what a test tells it to.

use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
};

use parking_lot::Mutex;

/// What happens to the next append.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// It never arrives.
    Request,
    /// It commits, and the connection breaks.
    Answer,
    /// The server runs it, never gets the message that commits it, and keeps the connection.
    End,
}

#[derive(Default)]
pub struct Plan {
    pub losses: Mutex<Vec<Loss>>,
    /// Cuts every connection that is used.
    pub is_down: AtomicBool,
    is_dropped: AtomicBool,
    kept: Mutex<Vec<TcpStream>>,
}

pub struct Relay {
    pub url: String,
    pub plan: Arc<Plan>,
    address: SocketAddr,
}

impl Relay {
    pub fn to(url: &str) -> Self {
        let target = url.split(['@', '/']).nth(3).unwrap().to_owned();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, plan) = (listener.local_addr().unwrap(), Arc::<Plan>::default());
        let relay = Self { url: url.replace(&target, &address.to_string()), plan, address };
        let plan = Arc::clone(&relay.plan);
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !plan.is_dropped.load(SeqCst)) {
                let (server, plan) = (TcpStream::connect(&target).unwrap(), Arc::clone(&plan));
                thread::spawn(move || serve(client.unwrap(), server, &plan));
            }
        });
        relay
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.plan.is_dropped.store(true, SeqCst);
        self.plan.kept.lock().iter().for_each(|server| drop(server.shutdown(Shutdown::Both)));
        // Wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut client: TcpStream, mut server: TcpStream, plan: &Plan) {
    let is_muted = Arc::new(AtomicBool::new(false));
    let (from, to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    let mute = Arc::clone(&is_muted);
    thread::spawn(move || pass_answers(from, to, &mute));
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        let request = &buffer[..length];
        let is_append = request.windows(9).any(|word| word == b"add_batch");
        match if is_append { plan.losses.lock().pop() } else { None } {
            _ if plan.is_down.load(SeqCst) => break,
            Some(Loss::Request) => break,
            Some(Loss::Answer) => is_muted.store(true, SeqCst),
            Some(Loss::End) => {
                is_muted.store(true, SeqCst);
                // Flush in the place of Sync.
                let open = request.strip_suffix(b"S\0\0\0\x04").unwrap();
                server.write_all(&[open, b"H\0\0\0\x04"].concat()).unwrap();
                return plan.kept.lock().push(server);
            }
            None => {}
        }
        if server.write_all(request).is_err() {
            break;
        }
    }
    let _ = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Both));
}

fn pass_answers(mut server: TcpStream, mut client: TcpStream, is_muted: &AtomicBool) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = server.read(&mut buffer) {
        if is_muted.load(SeqCst) || client.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = client.shutdown(Shutdown::Both);
}
