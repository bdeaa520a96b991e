//! The client on a real node, in the process and over the network; and the life of that node.
#![allow(clippy::unwrap_used)]

mod both_ways;
mod life;
mod service;
mod sessions;
mod settings;
mod starts;
mod testing;
mod waiting;

use handfast_client::{
    Error, Handfast,
    wire::{AppendEvents, NewEvent},
};

/// Appends one event, and returns the last position after that.
async fn append(hf: &Handfast, stream: &str) -> Result<u64, Error> {
    let events = vec![NewEvent::new(stream, "Happened", &1).unwrap()];
    hf.append_events(&mut AppendEvents { events, ..AppendEvents::default() }).await?;
    hf.last_position().await
}

/// Waits for a condition about which no event tells.
async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let asking = async {
        while !holds().await {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), asking).await.expect("it comes true");
}
