//! What `isolation` prevents between two PostgreSQL servers, and what it costs.

use std::{cell::Cell, time::Duration};

use futures_util::future::{join, try_join, try_join_all};
use serde_json::{Value, json};
use tokio::time::{Instant, MissedTickBehavior};

use crate::{
    Args, Line, Result,
    bank::ACCOUNTS,
    contention::{
        bank::{Accounts, Bank, Kind},
        crowd::{self, Tally},
    },
    instructions, median,
    saga::Connection,
};

const PATH: &str = "/v1/transactions";
const SIDES: [&str; 2] = ["a", "b"];
/// The callers that transfer. Each has accounts of its own.
const CALLERS: usize = 16;
const AUDITORS: usize = 4;
const RACES: u32 = 40;
const BETWEEN_SNAPSHOTS: Duration = Duration::from_millis(100);

/// Runs all measurements, if the benchmark is named.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    if !args.only.iter().any(|only| only == "isolation") {
        return Ok(Vec::new());
    }
    eprintln!("isolation: races, snapshots, serializable transfers and audits …");
    let mut lines = vec![races(args).await?];
    let bank = Bank::start(args, Kind::Postgres).await?;
    rate(&bank, None, 0.5).await?;
    lines.push(beside_snapshots(args, &bank).await?);
    lines.push(serializable(args, &bank, "keyed statements", "≥ 0.5").await?);
    lines.push(Line {
        what: format!("{} audits beside {CALLERS} callers, with `snapshot`", args.audits),
        ours: wrong_audits(args, &bank, Some("snapshot")).await?,
        yardstick: wrong_audits(args, &bank, None).await?,
        unit: "wrong sums, against audits without",
        aim: "floor 0",
    });
    bank.verify().await?;
    drop(bank);
    let bank = Bank::start(args, Kind::Functions).await?;
    rate(&bank, None, 0.5).await?;
    lines.push(serializable(args, &bank, "through a function", "none").await?);
    bank.verify().await?;
    drop(bank);
    lines.extend(cost_without(args).await?);
    Ok(lines)
}

/// A request with this level, or without any.
fn at(level: Option<&str>, mut request: Value) -> Value {
    if let Some(level) = level {
        request["isolation"] = level.into();
    }
    request
}

async fn transfer(
    bank: &Bank,
    node: &mut Connection,
    caller: usize,
    level: Option<&str>,
) -> Result<()> {
    let share = ACCOUNTS / CALLERS as u64;
    let own: Accounts = SIDES.map(|_| caller as u64 * share + 1..=(caller as u64 + 1) * share);
    bank.commit(node, PATH, &at(level, bank.request(&own))).await
}

/// Transfers a second. None may fail, because no two want the same row.
async fn rate(bank: &Bank, level: Option<&str>, seconds: f64) -> Result<f64> {
    let (connections, tally) = (crowd::connect(bank.node.port, CALLERS).await?, Tally::default());
    let request = async |node: &mut Connection, caller| transfer(bank, node, caller, level).await;
    let rate = crowd::rate(connections, seconds, &tally, request).await?;
    match tally.failed() {
        0 => Ok(rate),
        failed => Err(format!("{failed} transfers between different rows have failed").into()),
    }
}

/// Sums up both databases, and returns whether the total is right.
async fn audit(node: &mut Connection, level: Option<&str>) -> Result<bool> {
    let sum = json!([["SELECT sum(balance)::bigint FROM account", [], { "returns": true }]]);
    let branches = SIDES.map(|side| json!({ "name": side, "resource": side, "sql": sum }));
    let request = at(level, json!({ "branches": branches }));
    let answer: Value = serde_json::from_slice(&node.post(PATH, request.to_string()).await?)?;
    let sums = SIDES.map(|side| answer["results"][side][0]["rows"][0][0].as_i64());
    let total: Option<i64> = sums.into_iter().sum();
    Ok(total.ok_or_else(|| format!("no sums: {answer}"))? == 0)
}

async fn wrong_audits(args: &Args, bank: &Bank, level: Option<&str>) -> Result<f64> {
    let (left, wrong, transfers) = (Cell::new(args.audits), Cell::new(0), Cell::new(0));
    let auditors = crowd::connect(bank.node.port, AUDITORS).await?.into_iter();
    let auditors = auditors.map(async |mut node| {
        while left.get() > 0 {
            left.update(|left| left - 1);
            let is_right = audit(&mut node, level).await?;
            wrong.update(|wrong| wrong + u32::from(!is_right));
        }
        Result::Ok(())
    });
    let callers = crowd::connect(bank.node.port, CALLERS).await?.into_iter().enumerate();
    let callers = callers.map(async |(caller, mut node)| {
        while left.get() > 0 {
            transfer(bank, &mut node, caller, None).await?;
            transfers.update(|transfers| transfers + 1);
        }
        Result::Ok(())
    });
    let start = Instant::now();
    try_join(try_join_all(auditors), try_join_all(callers)).await?;
    let (level, took) = (level.unwrap_or("plain"), start.elapsed());
    let (wrong, transfers): (u32, u64) = (wrong.get(), transfers.get());
    eprintln!("isolation: {level} audits: {wrong} wrong, beside {transfers} transfers, {took:.1?}");
    Ok(wrong.into())
}

async fn beside_snapshots(args: &Args, bank: &Bank) -> Result<Line> {
    let mut auditor = Connection::open(bank.node.port).await?;
    let (mut with, mut without, mut taken) = (Vec::new(), Vec::new(), 0_u32);
    for _ in 0..args.rounds {
        without.push(rate(bank, None, args.seconds).await?);
        let snapshots = async {
            let until = Instant::now() + Duration::from_secs_f64(args.seconds);
            let mut turns = tokio::time::interval(BETWEEN_SNAPSHOTS);
            turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
            while turns.tick().await < until {
                if !audit(&mut auditor, Some("snapshot")).await? {
                    return Err("a snapshot has a wrong sum".into());
                }
                taken += 1;
            }
            Ok(())
        };
        with.push(try_join(rate(bank, None, args.seconds), snapshots).await?.0);
    }
    let each_second = f64::from(taken) / args.seconds / args.rounds as f64;
    Ok(Line {
        what: format!("{CALLERS} callers beside {each_second:.0} snapshots a second"),
        ours: median(with),
        yardstick: median(without),
        unit: "transfers/s, against no snapshots",
        aim: "≥ 0.9",
    })
}

async fn serializable(args: &Args, bank: &Bank, how: &str, aim: &'static str) -> Result<Line> {
    let (mut ours, mut plain) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        plain.push(rate(bank, None, args.seconds).await?);
        ours.push(rate(bank, Some("serializable"), args.seconds).await?);
    }
    Ok(Line {
        what: format!("{CALLERS} callers on different rows, `serializable`, {how}"),
        ours: median(ours),
        yardstick: median(plain),
        unit: "transfers/s, against plain ones",
        aim,
    })
}

/// The rule "at most one account above 1,000 in both databases", with two callers at once.
async fn races(args: &Args) -> Result<Line> {
    let bank = Bank::start(args, Kind::Postgres).await?;
    let port = bank.node.port;
    let (mut one, mut two) = (Connection::open(port).await?, Connection::open(port).await?);
    let close = json!([["DELETE FROM account WHERE id = 0"]]);
    let close = SIDES.map(|side| json!({ "name": side, "resource": side, "sql": close }));
    let close = json!({ "branches": close, "ack": "applied" }).to_string();
    let mut broken = [0.0; 2];
    for (level, broken) in [Some("serializable"), None].into_iter().zip(&mut broken) {
        for _ in 0..RACES {
            let [a, b] = SIDES.map(|side| at(level, open_account(side)).to_string());
            match join(one.post(PATH, a), two.post(PATH, b)).await {
                (Ok(_), Ok(_)) => *broken += 1.0,
                (Err(error), Err(_)) if level.is_some() => return Err(error),
                _ => {}
            }
            one.post(PATH, close.clone()).await?;
        }
    }
    bank.verify().await?;
    Ok(Line {
        what: format!("{RACES} races for a rule over both databases, with `serializable`"),
        ours: broken[0],
        yardstick: broken[1],
        unit: "broken rules, against each branch at `serializable`",
        aim: "floor 0",
    })
}

/// Checks the rule in both databases, and opens an account in one. The pause lets two overlap.
fn open_account(place: &str) -> Value {
    let branches = SIDES.map(|side| {
        let check = json!(["SELECT id FROM account WHERE balance > 1000", [], { "rows": 0 }]);
        let mut sql = vec![check, json!(["SELECT 1 FROM pg_sleep(0.02)"])];
        sql.extend((side == place).then(|| json!(["INSERT INTO account VALUES (0, 2000)"])));
        json!({ "name": side, "resource": side, "isolation": "serializable", "sql": sql })
    });
    json!({ "branches": branches, "ack": "applied" })
}

/// What a transfer without `isolation` costs, against a binary that does not know the field.
async fn cost_without(args: &Args) -> Result<Option<Line>> {
    let Some(earlier) = args.earlier.as_ref().filter(|_| instructions::has_valgrind()) else {
        eprintln!("NOT MEASURED: isolation: instructions need --earlier and valgrind");
        return Ok(None);
    };
    Ok(Some(Line {
        what: "1 client: a transfer without `isolation`".into(),
        ours: instructions::transfer(args, &args.binary).await?,
        yardstick: instructions::transfer(args, earlier).await?,
        unit: "instructions, against the earlier binary",
        aim: "floor ≤ 1.03",
    }))
}
