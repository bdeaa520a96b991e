//! The Rust client's program for the conformance suite. `sdks/conformance/README.md` says what it
//! must do.

mod actions;
mod blocks;
mod command;
mod database;
mod events;
mod flows;
mod http;
mod isolation;
mod sagas;
mod service;
mod transactions;
mod with_commit;

use std::{
    collections::{HashMap, hash_map::Entry},
    env,
    time::Duration,
};

use handfast_client::{Error, Handfast};
use serde_json::json;

use self::{command::Command, database::Pools};

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Failure> = std::result::Result<T, E>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (mut clients, pools) = (HashMap::new(), Pools::default());
    while let Some(line) = command::read_line().await? {
        println!("{}", run(&mut clients, &pools, &line).await.unwrap_or_else(|error| told(&error)));
    }
    Ok(())
}

/// Commands with equal options share a client, with its leases and its view of the node.
#[derive(PartialEq, Eq, Hash)]
struct ClientOptions {
    timeout_ms: Option<u64>,
    literal: Option<bool>,
    start_without_node: Option<bool>,
    fail_fast: bool,
}

impl ClientOptions {
    fn client(&self) -> Result<Handfast> {
        let mut hf = Handfast::builder(&env::var("HANDFAST_URL")?).fail_fast(self.fail_fast);
        if let Some(are_literal) = self.literal {
            hf = hf.literal_strings(are_literal);
        }
        if let Some(starts) = self.start_without_node {
            hf = hf.start_without_node(starts);
        }
        Ok(hf.token(env::var("HANDFAST_TOKEN")?).build()?)
    }
}

async fn run(
    clients: &mut HashMap<ClientOptions, Handfast>,
    pools: &Pools,
    line: &str,
) -> Result<String> {
    let command: Command = serde_json::from_str(line)?;
    let Command { timeout_ms, literal, start_without_node, fail_fast, .. } = command;
    let options = ClientOptions { timeout_ms, literal, start_without_node, fail_fast };
    let mut hf = match clients.entry(options) {
        Entry::Occupied(known) => known.get().clone(),
        Entry::Vacant(new) => {
            let hf = new.key().client()?;
            new.insert(hf).clone()
        }
    };
    if let Some(ms) = command.timeout_ms {
        hf = hf.with_timeout(Duration::from_millis(ms));
    }
    if let Some(traceparent) = &command.traceparent {
        hf = hf.with_traceparent(traceparent);
    }
    // Results that hold numbers of the suite are text, because a `Value` would round them.
    match command.op.as_str() {
        "submit" => transactions::submit(&hf, &command).await,
        "saga" => transactions::saga(&hf, &command).await,
        "start" | "wait" | "signal" | "cancel" | "cancel_run" => {
            transactions::waiting(&hf, &command).await
        }
        "session" => blocks::session(&hf, pools, &command).await,
        "outbox" => transactions::outbox(&hf, pools, &command).await,
        "snapshot" => Ok(isolation::snapshot(&hf, &command).await?.to_string()),
        "cut" => Ok(isolation::cut(&hf, pools, &command).await?.to_string()),
        "follow" => events::follow(&hf, &command).await,
        "consume" => events::consume(&hf, &command).await,
        "lock" => Ok(transactions::lock(&hf, pools, &command).await?.to_string()),
        "append" => Ok(events::append(&hf, &command).await?.to_string()),
        "project" => Ok(events::project(&hf, pools, &command).await?.to_string()),
        "serve" => Ok(service::serve(hf, pools, &command).await?.to_string()),
        op if op.starts_with("code_") => sagas::run(&hf, pools, &command).await,
        op if op.contains("flow") => Ok(flows::run(hf.flows(), &command).await?.to_string()),
        other => Err(format!("there is no command `{other}`").into()),
    }
}

fn told(error: &Failure) -> String {
    let unreachable = matches!(error.downcast_ref(), Some(Error::Unreachable { .. }));
    match error.downcast_ref::<Error>().and_then(Error::problem) {
        Some(problem) => json!({ "error": problem.code }).to_string(),
        None => {
            let message = error.to_string();
            json!({ "error": "other", "message": message, "unreachable": unreachable }).to_string()
        }
    }
}
