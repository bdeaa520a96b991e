//! An HTTP client that repeats nothing, so that every answer and every silence is seen.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use serde_json::Value;

const CONNECT_WITHIN: Duration = Duration::from_millis(500);
/// Longer than any wait that a request asks for.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// An answer.
pub struct Reply {
    pub status: u16,
    pub head: String,
    /// Null if it is not JSON.
    pub body: Value,
}

/// Connects. After an error, nothing has been sent.
pub fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&to, CONNECT_WITHIN)?;
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    Ok(socket)
}

/// Sends one request, such as `GET /readyz`. A body that is null is left out.
pub fn send(mut socket: TcpStream, call: &str, body: &Value) -> io::Result<Reply> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (host, length) = (socket.peer_addr()?, body.len());
    // An answer in HTTP/1.0 has no chunks, and ends with its connection.
    let request = format!(
        "{call} HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes())?;
    let mut text = String::new();
    socket.read_to_string(&mut text)?;
    let (head, body) = text.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or(io::ErrorKind::InvalidData)?;
    let is_json = header(head, "content-type").is_some_and(|kind| kind.contains("json"));
    let body = if is_json { serde_json::from_str(body)? } else { Value::Null };
    Ok(Reply { status, head: head.into(), body })
}

/// The value of a header.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

/// Gets a path from one node; anything but 200 is an error.
pub fn get(from: SocketAddr, path: &str) -> crate::Result<Reply> {
    let reply = connect(from).and_then(|socket| send(socket, &format!("GET {path}"), &Value::Null));
    match reply.map_err(|error| format!("{from}{path}: {error}"))? {
        reply if reply.status == 200 => Ok(reply),
        Reply { status, body, .. } => Err(format!("{from}{path}: {status} {body}").into()),
    }
}
