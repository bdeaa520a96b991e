//! Appends at a node that checks them against a schema, and at one that does not.

use std::time::Instant;

use handfast_client::Handfast;

use super::{CLIENTS, Client as _, Measured, Node, PAGE, Store as _, appends};
use crate::{Args, Line, Result, median};

const SCHEMA: &str = r#"{"type": "OrderPaid", "versions": [{"schema": {
    "type": "object", "additionalProperties": false,
    "required": ["number", "item", "amount", "currency"],
    "properties": {
        "number": {"type": "integer", "minimum": 0}, "item": {"type": "string", "maxLength": 100},
        "amount": {"type": "integer", "minimum": 1}, "currency": {"enum": ["EUR", "USD"]}}}}]}"#;
/// The events that are appended in large appends.
const BULK: u64 = 300_000;

pub async fn run(args: &Args) -> Result<[Line; 3]> {
    let mut both: [(Measured, Vec<f64>); 2] = Default::default();
    for _ in 0..args.rounds {
        for (checks, (measured, bulk)) in [true, false].into_iter().zip(&mut both) {
            let node = Node::start(args).await?;
            if checks {
                let hf = Handfast::connect(&node.process.url).await?;
                hf.add_schema(&serde_json::from_str(SCHEMA)?).await?;
            }
            appends(&node, args, measured).await?;
            let (mut client, begun) = (node.connect().await?, Instant::now());
            for first in (0..BULK).step_by(PAGE as usize) {
                client.append("bulk", first..first + PAGE).await?;
            }
            bulk.push(BULK as f64 / begun.elapsed().as_secs_f64());
            let wrong = r#"{"events": [{"stream": "s", "type": "OrderPaid"}]}"#;
            if client.post("/v1/events:append", wrong.into()).await.is_err() != checks {
                return Err("the schema was not applied as it should".into());
            }
        }
    }
    let line = |what: &str, ours, yardstick| Line {
        what: what.into(),
        ours: median(ours),
        yardstick: median(yardstick),
        unit: "events/s with a schema, against none",
        aim: "≥ 0.91",
    };
    let [(with, bulk_with), (without, bulk_without)] = both;
    Ok([
        line("1 client: appends of one event", with.one, without.one),
        line(&format!("{CLIENTS} clients: appends of one event"), with.many, without.many),
        line(&format!("1 client: appends of {PAGE} events"), bulk_with, bulk_without),
    ])
}
