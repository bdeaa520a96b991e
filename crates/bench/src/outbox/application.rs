//! An application's transaction that saves an order, with a start or with one plain `INSERT`.
//!
//! The programs are in `crates/bench/peers/outbox`. No node runs meanwhile, because its sagas would
//! take the processors from one of the two ways. It drains the SDK's rows afterwards.

use std::process::{Command, Stdio};

use serde::Deserialize;

use super::{database::Database, line};
use crate::{
    Args, Line, Result, median, orders,
    saga::{Gid, stored::customer},
};

const CALLERS: [usize; 2] = [1, 8];
const WAYS: [&str; 2] = ["with-commit", "plain"];

/// What a program prints.
#[derive(Deserialize)]
struct Round {
    /// With those of the warm-up.
    transactions: u64,
    per_second: f64,
}

pub async fn compare(args: &Args, language: &str) -> Result<Vec<Line>> {
    let mut database = Database::create(args, language).await?;
    let mut lines = Vec::new();
    let mut rows = [0, 0];
    for callers in CALLERS {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..args.rounds {
            for (at, way) in WAYS.into_iter().enumerate() {
                let round = run(args, language, &database.url, way, callers)?;
                rows[at] += round.transactions;
                rates[at].push(round.per_second);
            }
        }
        let what = format!("the transaction with a start, {language}, {callers} at once");
        let unit = "a second, against one plain INSERT";
        lines.push(line(args, &what, rates.map(median), unit, "1; 0.8 at least"));
    }
    let [starts, plain] = rows;
    database.until_count("orders", starts + plain).await?;
    database.until_count("plain_outbox", plain).await?;
    let shop = database.start_shop(args).await?;
    shop.finish(starts).await?;
    database.until_empty().await?;
    drop(shop);
    database.remove().await?;
    Ok(lines)
}

/// The program numbers its orders from the first free number of a gid.
fn run(args: &Args, language: &str, url: &str, way: &str, callers: usize) -> Result<Round> {
    let mut program = Command::new(args.outbox.program(language)?);
    program.args([url, way, &callers.to_string(), &args.seconds.to_string()]);
    program.arg(Gid::reserve(0).start.to_string()).arg(orders::input(&customer(1)).to_string());
    let output = program.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("the {language} application ended: {}", output.status).into());
    }
    let round: Round = serde_json::from_slice(&output.stdout)?;
    Gid::reserve(round.transactions);
    Ok(round)
}
