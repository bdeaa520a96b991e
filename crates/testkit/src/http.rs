//! An HTTP client that repeats nothing, so that a test sees every response and every silence.

use std::{
    io::{self, Read as _, Write as _},
    net::TcpStream,
};

use serde_json::Value;

use crate::PATIENCE;

/// A whole response.
#[derive(Debug)]
pub struct Response {
    /// Its status code.
    pub status: u16,
    /// Its status line and headers.
    pub head: String,
    /// Its body.
    pub text: String,
    /// Its body if that is JSON, and otherwise null.
    pub body: Value,
}

impl Response {
    /// Reads to the end of the connection.
    pub fn read(mut socket: TcpStream) -> io::Result<Self> {
        let mut received = String::new();
        socket.read_to_string(&mut received)?;
        Self::parse(&received)
    }

    /// Fails if the head or a JSON body is cut off.
    pub fn parse(received: &str) -> io::Result<Self> {
        let (head, text) = received.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.ok_or(io::ErrorKind::InvalidData)?;
        let kind = header(head, "content-type").unwrap_or_default();
        let is_json = kind.contains("/json") || kind.contains("+json");
        let body = if is_json { serde_json::from_str(text)? } else { Value::Null };
        Ok(Self { status, head: head.into(), text: text.into(), body })
    }
}

/// The text of a request. `call` is such as `GET /readyz`, and each header such as `accept: */*`.
pub fn request(address: &str, call: &str, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    // A response in HTTP/1.0 has no chunks, and ends with its connection.
    format!(
        "{call} HTTP/1.0\r\nhost: {address}\r\ncontent-type: application/json\r\n\
         {headers}content-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Sends a [`request`] on a new connection, from which the caller reads the response.
pub fn begin(address: &str, call: &str, headers: &[&str], body: &str) -> io::Result<TcpStream> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(request(address, call, headers, body).as_bytes())?;
    Ok(socket)
}

/// Sends a [`request`] on a new connection, and reads the response.
pub fn send(address: &str, call: &str, headers: &[&str], body: &str) -> io::Result<Response> {
    Response::read(begin(address, call, headers, body)?)
}

/// A request's body. Null stands for none.
pub fn json_body(body: &Value) -> String {
    if body.is_null() { String::new() } else { body.to_string() }
}

/// The value of a header in the head of a request or response.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
