//! A projection into PostgreSQL in which each event changes a row.

use std::time::Instant;

use handfast_client::{Handfast, projection::Projection, wire::StoredEvent};
use serde::Deserialize;
use sqlx::{PgConnection, PgPool, Postgres, query, query_scalar, raw_sql};

use super::{Client as _, Node, PAGE, READ, Store as _};
use crate::{Args, Line, Result, median};

/// More than a page has events, so that no two of them share a row.
const ROWS: i64 = 100_000;
const ADD: &str = "INSERT INTO {bench_sum} AS s SELECT * FROM unnest($1::int8[], $2::int8[]) \
    ON CONFLICT (id) DO UPDATE SET amount = s.amount + excluded.amount";

struct Sums;

#[derive(Deserialize)]
struct Paid {
    number: i64,
    amount: i64,
}

impl Projection for Sums {
    type Database = Postgres;
    const NAME: &str = "bench";
    const VERSION: u32 = 1;
    const TABLES: &[&str] = &["bench_sum"];

    async fn create(&self, db: &mut PgConnection) -> Result<()> {
        let create = Self::sql("CREATE TABLE {bench_sum} (id int8 PRIMARY KEY, amount int8)");
        query(create).execute(db).await?;
        Ok(())
    }

    async fn apply(&self, db: &mut PgConnection, events: &[StoredEvent]) -> Result<()> {
        let (mut ids, mut amounts) = (Vec::new(), Vec::new());
        for event in events {
            let Paid { number, amount } = event.data.read()?;
            ids.push(number % ROWS);
            amounts.push(amount);
        }
        query(Self::sql(ADD)).bind(ids).bind(amounts).execute(db).await?;
        Ok(())
    }
}

pub async fn run(args: &Args) -> Result<Line> {
    let node = Node::start(args).await?;
    let mut client = node.connect().await?;
    for first in (0..READ).step_by(PAGE as usize) {
        client.append("order-1", first..first + PAGE).await?;
    }
    let pool = PgPool::connect(args.postgres.first().ok_or("PostgreSQL is needed")?).await?;
    let projector = Handfast::connect(&node.process.url).await?.projector(Sums, pool.clone());
    let mut rates = Vec::new();
    for _ in 0..args.rounds {
        let begun = Instant::now();
        projector.catch_up().await?;
        rates.push(READ as f64 / begun.elapsed().as_secs_f64());
        let sum: i64 =
            query_scalar("SELECT sum(amount)::int8 FROM bench_sum").fetch_one(&pool).await?;
        if sum.unsigned_abs() != 2 * READ {
            return Err(format!("{READ} events of 2 each have the sum {sum}").into());
        }
        let remove = "DROP VIEW bench_sum; DELETE FROM handfast_projection WHERE name = 'bench'";
        raw_sql(remove).execute(&pool).await?;
    }
    Ok(Line {
        what: format!("projection of {READ} events into {ROWS} rows of PostgreSQL"),
        ours: median(rates),
        yardstick: 20_000.0,
        unit: "events/s, against the aim",
        aim: "≥ 1",
    })
}
