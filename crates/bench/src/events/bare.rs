//! The least that any server must do for an append: read it, write it, sync, and answer.
//!
//! One thread with blocking calls, a file whose blocks are on disk already, and no work on the
//! event. The difference to a store is all that a better implementation of that store could save.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::FileExt as _,
    thread,
};

use super::{WARM_UP_SECONDS, Writer, append};
use crate::{Result, node, saga::Connection};

const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
/// How the body of an append ends.
const END: &[u8] = b"]}";
/// About what an event of the benchmark takes in a journal.
const EVENT_BYTES: usize = 128;

/// The rate of appends by one client.
pub async fn one_client(seconds: f64) -> Result<f64> {
    let dir = node::directory()?;
    let file = node::preallocated(&dir.path().join("bare"))?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    let server = thread::spawn(move || serve(&listener, &file));
    let client = Connection::open(port).await?;
    let mut writers = [Writer { client, stream: "order0-0".into(), appended: 0 }];
    append(&mut writers, WARM_UP_SECONDS).await?;
    let rate = append(&mut writers, seconds).await?;
    let appended = writers[0].appended;
    drop(writers);
    // This thread must go on, to close the connection.
    let synced = tokio::task::spawn_blocking(|| server.join()).await?;
    match synced.map_err(|_| "the bare server has panicked")?? {
        synced if synced == appended => Ok(rate),
        synced => Err(format!("{appended} appends were answered, and {synced} synced").into()),
    }
}

/// Serves one connection to its end; returns the number of syncs.
fn serve(listener: &TcpListener, file: &File) -> io::Result<u64> {
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let (mut request, mut length, mut syncs) = ([0; 4096], 0, 0);
    loop {
        match stream.read(&mut request[length..])? {
            0 => return Ok(syncs),
            read => length += read,
        }
        if request[..length].ends_with(END) {
            let at = syncs * EVENT_BYTES as u64 % node::PREALLOCATED;
            file.write_all_at(&request[length - EVENT_BYTES..length], at)?;
            file.sync_data()?;
            stream.write_all(ANSWER)?;
            (length, syncs) = (0, syncs + 1);
        }
    }
}
