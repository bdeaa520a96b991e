//! The node dies while it registers a schema, makes a key, or forgets a subject. The client sends
//! its request again, and each is done once.

use handfast_client::{
    Handfast,
    wire::{AppendEvents, EventFilter, ForgetSubject, NewEvent},
};
use serde_json::json;

use super::{
    REACHED_WITHIN, Result,
    node::{Node, Way},
    outlives::outlives,
    said,
};

pub const STOPS: [&str; 5] = [
    "after_schema_sync",
    "after_key_made",
    "after_event_sync",
    "after_key_destroyed",
    "after_event_sync:2",
];
pub const FORGETS: [&str; 1] = ["after_key_destroyed"];

#[test]
fn schemas_and_subjects_outlive_their_node() {
    outlives(&Way::Restart, &STOPS, dies_at);
}

#[test]
fn read_models_are_told_though_nobody_asks_again() {
    outlives(&Way::Restart, &FORGETS, dies_unasked);
}

pub async fn dies_at(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    let hf = Handfast::builder(&node.url).timeout(REACHED_WITHIN).build().map_err(said)?;
    let restart = async {
        node.died().await?;
        node.start(&[]).await
    };
    tokio::try_join!(requests(&hf), restart).map(drop)
}

/// Nobody sends the request again.
pub async fn dies_unasked(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    let hf = Handfast::connect(node.owner_url()).await.map_err(said)?;
    let forget = ForgetSubject { reason: "asked".into(), anyway: true };
    let lost = hf.with_timeout(std::time::Duration::ZERO).forget("gone", &forget).await;
    assert!(matches!(lost, Err(handfast_client::Error::NoAnswer { .. })), "{lost:?}");
    node.died().await?;
    node.start(&[]).await?;
    let hf = Handfast::connect(node.owner_url()).await.map_err(said)?;
    let filter = EventFilter { wait_ms: Some(30_000), ..EventFilter::default() };
    let events = hf.read_events(&filter).await.map_err(said)?.events;
    assert!(events[0].metadata.text().contains("asked"));
    Ok(())
}

async fn requests(hf: &Handfast) -> Result<()> {
    let schema = serde_json::from_str(r#"{"type": "T", "versions": [{"schema": {}}]}"#).unwrap();
    assert_eq!(hf.add_schema(&schema).await.map_err(said)?.version, 1);
    let event = NewEvent::new("s", "T", &()).unwrap().personal("gone", &json!({})).unwrap();
    let events = vec![event.personal("stays", &json!({})).unwrap()];
    hf.append_events(&mut AppendEvents { events, ..AppendEvents::default() })
        .await
        .map_err(said)?;
    hf.forget("gone", &ForgetSubject { reason: "asked".into(), anyway: false })
        .await
        .map_err(said)?;
    let events = hf.read_events(&EventFilter::default()).await.map_err(said)?.events;
    assert!(events.iter().map(|event| &event.event_type).eq(["T", "SubjectForgotten"]));
    assert_eq!(json!(events[0].personal), json!({ "gone": null, "stays": {} }));
    Ok(())
}
