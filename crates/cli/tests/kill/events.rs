//! The node dies while events are appended: what was acknowledged is there, and what is sent again
//! under its ids is there once.

use super::{
    Result, exchange,
    node::{Node, Way},
    outlives::outlives,
    until,
};

/// The second append, after one that is acknowledged.
pub const STOPS: [&str; 3] = ["before_event_write:2", "after_event_sync:2", "before_event_reply:2"];

#[test]
fn an_append_outlives_its_node() {
    outlives(&Way::Restart, &STOPS, dies_at);
}

pub async fn dies_at(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    append(node, "first").await?;
    if let Ok(answer) = append(node, "second").await {
        return Err(format!("it should have died: {answer}"));
    }
    node.died().await?;
    node.start(&[]).await?;
    let before = send(node, "GET /v1/streams/s", "").await?;
    let is_there = before.contains("\"second-1\"");
    if !before.contains("\"first-1\"") || is_there == stop.starts_with("before_event_write") {
        return Err(format!("there is {before}"));
    }
    let again = append(node, "second").await?;
    if again.contains("\"repeated\":true") != is_there {
        return Err(format!("{again}, and there was {before}"));
    }
    let after = send(node, "GET /v1/streams/s", "").await?;
    let mut rest = &*after;
    for id in ["first-0", "first-1", "second-0", "second-1"] {
        let found = rest.split_once(&format!("\"id\":\"{id}\""));
        rest = found.ok_or_else(|| format!("{id} is not in its place: {after}"))?.1;
    }
    if rest.contains("\"id\":") {
        Err(format!("something is there twice: {after}"))
    } else {
        Ok(())
    }
}

/// Appends two events under ids.
async fn append(node: &Node, name: &str) -> Result<String> {
    let event = |part: u8| format!("{{\"stream\":\"s\",\"type\":\"T\",\"id\":\"{name}-{part}\"}}");
    let body = format!("{{\"events\":[{},{}]}}", event(0), event(1));
    send(node, "POST /v1/events:append", &body).await
}

/// The body of an answer with status 200.
async fn send(node: &Node, call: &str, body: &str) -> Result<String> {
    // On a busy machine, an owner's heartbeat can be late. It then refuses requests.
    let response = until(async || match exchange(node.owner_url(), call, &[], body).await {
        Ok(response) if response.text.contains("store_unavailable") => Err(response.text),
        response => Ok(response),
    });
    match response.await?? {
        response if response.status == 200 => Ok(response.text),
        response => Err(format!("{call}: {} {}", response.status, response.text)),
    }
}
