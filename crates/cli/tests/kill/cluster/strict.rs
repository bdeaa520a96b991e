//! A client that notes every failed request, also one that it would repeat without a word.

use std::sync::mpsc::{Receiver, channel};

use axum::{
    body::{Body, Bytes},
    http::{Request, Response},
};
use handfast_client::Handfast;

use crate::kill::{PATIENCE, Result, exchange, said};

/// The client of a node, and its failures.
pub fn client(url: &str) -> Result<(Handfast, Receiver<String>)> {
    let (address, (failed, failures)) = (url.trim_start_matches("http://").to_owned(), channel());
    let builder = Handfast::in_process(move |request| {
        let (address, failed) = (address.clone(), failed.clone());
        async move {
            let answer = send(&address, &request).await;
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

async fn send(address: &str, request: &Request<Bytes>) -> Result<(u16, String)> {
    let path = request.uri().path_and_query().ok_or("it has no path")?;
    let (call, body) = (format!("{} {path}", request.method()), str::from_utf8(request.body()));
    let response = exchange(address, &call, &[], body.map_err(said)?).await?;
    Ok((response.status, response.text))
}
