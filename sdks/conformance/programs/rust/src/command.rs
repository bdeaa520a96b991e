//! A command of the suite, and its stops.

use std::time::Duration;

use axum::http::{HeaderMap, Method};
use handfast_client::wire::{
    Branch, FlowDefinition, FlowState, GroupStart, RawJson, TransactionIsolation,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    Result, actions::Action, http, sagas::SagaFields, service::KeyOptions,
    with_commit::OutboxRequest,
};

/// The fields of all commands, and of the body of `POST /joined`; each has some of them.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Command {
    pub op: String,
    stops: Vec<String>,
    pub timeout_ms: Option<u64>,
    pub start_without_node: Option<bool>,
    pub fail_fast: bool,
    pub traceparent: Option<String>,
    pub gid: Option<String>,
    pub name: String,
    pub input: Option<Value>,
    pub branches: Vec<Branch>,
    deadline_ms: u64,
    pub joins: Vec<Join>,
    pub isolation: Option<TransactionIsolation>,
    pub declare: bool,
    pub attempts: Option<u32>,
    pub status: Option<u16>,
    stops_url: Option<String>,
    pub swallow: bool,
    pub fail: bool,
    pub cancel: bool,
    pub literal: Option<bool>,
    pub actions: Vec<Action>,
    pub streamed: Vec<Action>,
    pub database: String,
    pub sql: Vec<String>,
    pub ask: Ask,
    pub resource: String,
    #[serde(rename = "type")]
    pub message_type: String,
    pub data: RawJson,
    pub ttl_ms: u64,
    pub wait_ms: u64,
    pub until_lost: bool,
    pub stream: String,
    pub events: Vec<Event>,
    pub count: usize,
    pub group: String,
    pub fail_once: bool,
    pub until: u64,
    pub secret: String,
    pub keys: Option<KeyOptions>,
    pub branch: String,
    pub definition: FlowDefinition,
    pub start: Option<GroupStart>,
    pub state: Option<FlowState>,
    pub correlationid: String,
    pub sagas: Vec<SagaFields>,
    pub hook: String,
    pub delay_ms: Option<u64>,
    pub requests: Vec<OutboxRequest>,
    pub concurrency: Option<usize>,
    pub grace_ms: Option<u64>,
    pub remove_rows_after_ms: Option<u64>,
}

#[derive(Deserialize)]
pub struct Join {
    pub resource: String,
    pub database: String,
    pub sql: Vec<String>,
}

#[derive(Default, Deserialize)]
pub struct Ask {
    pub resource: String,
    pub call: String,
}

#[derive(Deserialize)]
pub struct Event {
    pub id: Option<String>,
    #[serde(rename = "type")]
    pub event_type: String,
    pub data: RawJson,
}

impl Command {
    pub fn deadline(&self) -> Duration {
        Duration::from_millis(self.deadline_ms)
    }

    /// Waits for the suite, if it has asked for this stop.
    pub async fn stop(&self, name: &str) -> Result<()> {
        if let Some(url) = &self.stops_url {
            let url = format!("{url}/{name}");
            http::send(Method::GET, &url, &HeaderMap::new(), String::new()).await?;
        } else if self.stops.iter().any(|stop| stop == name) {
            println!("{}", json!({ "at": name }));
            read_line().await?.ok_or("the input has ended")?;
        }
        Ok(())
    }
}

/// In another thread, so that renewals go on.
pub async fn read_line() -> Result<Option<String>> {
    Ok(tokio::task::spawn_blocking(|| std::io::stdin().lines().next().transpose()).await??)
}
