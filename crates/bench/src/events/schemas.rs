//! Appends at a node that checks them against a schema, and at one that does not.

use std::time::Instant;

use handfast_client::Handfast;

use super::{
    CLIENTS, Client as _, Node, PAGE, Store as _, Writer, append, verify_writers, writers,
};
use crate::{Args, Line, Result, median, saga::Connection};

const SCHEMA: &str = r#"{"type": "OrderPaid", "versions": [{"schema": {
    "type": "object", "additionalProperties": false,
    "required": ["number", "item", "amount", "currency"],
    "properties": {
        "number": {"type": "integer", "minimum": 0}, "item": {"type": "string", "maxLength": 100},
        "amount": {"type": "integer", "minimum": 1}, "currency": {"enum": ["EUR", "USD"]}}}}]}"#;
/// The nodes take turns so often in a round. A disk varies more within seconds than a check costs.
const TURNS: usize = 20;

/// A node, and its rates in each turn: with one client, with many, and with large appends.
struct Side {
    node: Node,
    writers: Vec<Writer<Connection>>,
    rates: [Vec<f64>; 3],
}

impl Side {
    async fn start(args: &Args) -> Result<Self> {
        let node = Node::start(args).await?;
        Ok(Self { writers: writers(&node).await?, node, rates: Default::default() })
    }

    async fn turn(&mut self, seconds: f64) -> Result<()> {
        let [one, many, large] = &mut self.rates;
        one.push(append(&mut self.writers[..1], seconds).await?);
        many.push(append(&mut self.writers, seconds).await?);
        let Writer { client, stream, appended } = &mut self.writers[0];
        for _ in 0..5 {
            let begun = Instant::now();
            client.append(stream, *appended..*appended + PAGE).await?;
            large.push(PAGE as f64 / begun.elapsed().as_secs_f64());
            *appended += PAGE;
        }
        Ok(())
    }
}

pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let (mut with, mut without) = (Side::start(args).await?, Side::start(args).await?);
    let hf = Handfast::connect(&with.node.process.url).await?;
    hf.add_schema(&serde_json::from_str(SCHEMA)?).await?;
    for _ in 0..args.rounds * TURNS {
        with.turn(args.seconds / TURNS as f64).await?;
        without.turn(args.seconds / TURNS as f64).await?;
    }
    let wrong = r#"{"events": [{"stream": "s", "type": "OrderPaid"}]}"#;
    if with.node.connect().await?.post("/v1/events:append", wrong.into()).await.is_ok() {
        return Err("the schema was not applied".into());
    }
    verify_writers(&with.node, &with.writers).await?;
    verify_writers(&without.node, &without.writers).await?;
    let what = [
        "1 client: appends of one event".into(),
        format!("{CLIENTS} clients: appends of one event"),
        format!("1 client: appends of {PAGE} events"),
    ];
    let line = |(what, (ours, yardstick))| Line {
        what,
        ours: median(ours),
        yardstick: median(yardstick),
        unit: "events/s with a schema, against none",
        aim: "≥ 0.91",
    };
    Ok(what.into_iter().zip(with.rates.into_iter().zip(without.rates)).map(line).collect())
}
