//! Requests with the time limits of the soak.

use std::{
    io::{self, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use handfast_testkit::http::{Response, json_body, request};
use serde_json::Value;

const CONNECT_WITHIN: Duration = Duration::from_millis(500);
/// Longer than any wait that a request asks for.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// Connects. After an error, nothing has been sent.
pub fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&to, CONNECT_WITHIN)?;
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    Ok(socket)
}

/// Sends one request, such as `GET /readyz`. A body that is null is left out.
pub fn send(mut socket: TcpStream, call: &str, body: &Value) -> io::Result<Response> {
    let request = request(&socket.peer_addr()?.to_string(), call, &[], &json_body(body));
    socket.write_all(request.as_bytes())?;
    Response::read(socket)
}

/// Gets a path from one node; anything but 200 is an error.
pub fn get(from: SocketAddr, path: &str) -> crate::Result<Response> {
    let reply = connect(from).and_then(|socket| send(socket, &format!("GET {path}"), &Value::Null));
    match reply.map_err(|error| format!("{from}{path}: {error}"))? {
        reply if reply.status == 200 => Ok(reply),
        Response { status, body, .. } => Err(format!("{from}{path}: {status} {body}").into()),
    }
}
