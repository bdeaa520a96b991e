//! A client that notes every failed request, also one that it would repeat without a word.

use std::sync::mpsc::{Receiver, channel};

use axum::{
    body::{Body, Bytes},
    http::{Request, Response},
};
use handfast_client::Handfast;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::kill::{PATIENCE, Result, said};

/// The client of a node, and its failures.
pub fn client(url: &str) -> Result<(Handfast, Receiver<String>)> {
    let (address, (failed, failures)) = (url.trim_start_matches("http://").to_owned(), channel());
    let builder = Handfast::in_process(move |request| {
        let (address, failed) = (address.clone(), failed.clone());
        async move {
            let answer = exchange(&address, &request).await;
            let (status, body) = answer.unwrap_or_else(|why| (502, why));
            if status >= 300 {
                // Nobody listens once the story is over.
                let _ = failed.send(format!("{}: {status} {body}", request.uri()));
            }
            Ok(Response::builder().status(status).body(Body::from(body)).unwrap())
        }
    });
    Ok((builder.timeout(PATIENCE).build().map_err(said)?, failures))
}

async fn exchange(address: &str, request: &Request<Bytes>) -> Result<(u16, String)> {
    let (method, body) = (request.method(), request.body());
    let path = request.uri().path_and_query().ok_or("it has no path")?;
    let head = format!(
        "{method} {path} HTTP/1.0\r\nhost: {address}\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    let (mut stream, mut answer) =
        (TcpStream::connect(address).await.map_err(said)?, String::new());
    stream.write_all(&[head.as_bytes(), body].concat()).await.map_err(said)?;
    stream.read_to_string(&mut answer).await.map_err(said)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer broke off")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.ok_or("the answer has no status")?, body.into()))
}
