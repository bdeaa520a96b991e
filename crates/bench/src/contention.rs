//! Hot rows and overload: many callers, compared with one caller or a few in the same run.

pub mod bank;
pub mod crowd;
mod overload;

use std::{
    cell::Cell,
    fmt::Write as _,
    time::{Duration, Instant},
};

use futures_util::future::{try_join, try_join_all};
use serde_json::json;

use self::{
    bank::{Accounts, Bank, Kind},
    crowd::Tally,
};
use crate::{Args, Line, Result, bank::ACCOUNTS, figure, median, saga::Connection};

const KINDS: [(&str, Kind); 6] = [
    ("postgres", Kind::Postgres),
    ("mariadb", Kind::Mariadb),
    ("shards", Kind::Shards),
    ("locks", Kind::Locks),
    ("functions", Kind::Functions),
    ("sagas", Kind::Sagas),
];
const CALLERS: [usize; 5] = [1, 16, 64, 256, 1_024];
const HOT: Accounts = [1..=1, 1..=1];
const OTHERS: Accounts = [2..=ACCOUNTS, 2..=ACCOUNTS];
/// The callers on other rows, and on the hot one beside them.
const BESIDE: (usize, usize) = (16, 1_024);
/// The requests for a row that is in doubt, and the callers that send them.
const QUEUED: (u64, usize) = (14_000, 4_000);

/// Runs all measurements. It prints the table of rates, and returns the comparisons.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let mut table = String::from("| transfers/s over | rows |");
    CALLERS.iter().try_for_each(|callers| write!(table, " {callers} |"))?;
    writeln!(table, " failed |\n|---|---|{}", "---:|".repeat(CALLERS.len() + 1))?;
    let mut lines = Vec::new();
    // `contention/mariadb` runs one part alone.
    let parts: Vec<_> =
        args.only.iter().filter_map(|one| one.strip_prefix("contention/")).collect();
    let wanted = |part: &str| parts.is_empty() || parts.contains(&part);
    for (_, kind) in KINDS.into_iter().filter(|(part, _)| wanted(part)) {
        let bank = Bank::start(args, kind).await?;
        rate(&bank, &OTHERS, 64, 0.5, &Tally::default()).await?;
        for rows in [(ACCOUNTS, 1), (5, 5), (1, 1)] {
            lines.push(hot_rows(args, &bank, kind, rows, &mut table).await?);
        }
        lines.push(beside(args, &bank, kind).await?);
        if kind == Kind::Postgres {
            lines.extend(in_doubt(args, &bank).await?);
        }
        bank.verify().await?;
    }
    println!("{table}");
    if wanted("overload") {
        lines.extend(overload::run(args).await?);
    }
    Ok(lines)
}

async fn rate(
    bank: &Bank,
    accounts: &Accounts,
    callers: usize,
    seconds: f64,
    tally: &Tally,
) -> Result<f64> {
    let connections = crowd::connect(bank.node.port, callers).await?;
    crowd::rate(connections, seconds, tally, async |node, _| bank.transfer(node, accounts).await)
        .await
}

/// Adds a line to the table, and compares its worst cell with one caller.
async fn hot_rows(
    args: &Args,
    bank: &Bank,
    kind: Kind,
    (from, to): (u64, u64),
    table: &mut String,
) -> Result<Line> {
    let (tally, mut rates) = (Tally::default(), CALLERS.map(|_| Vec::new()));
    for _ in 0..args.rounds {
        for (callers, rates) in CALLERS.into_iter().zip(&mut rates) {
            rates.push(rate(bank, &[1..=from, 1..=to], callers, args.seconds, &tally).await?);
        }
    }
    let [one, many @ ..] = rates.map(median);
    let cells = many.map(figure).join(" | ");
    let failed = format!("{} refused, {} aborted", tally.refused.get(), tally.aborted.get());
    let row =
        format!("| {} | {from} and {to} | {} | {cells} | {failed} |", kind.name(), figure(one));
    eprintln!("contention: {row}");
    writeln!(table, "{row}")?;
    Ok(Line {
        what: format!("{}, {from} and {to} rows: the lowest rate", kind.name()),
        ours: many.into_iter().fold(f64::INFINITY, f64::min),
        yardstick: one,
        unit: "transfers/s, against one caller",
        aim: "floor 0.7",
    })
}

/// Transfers between other rows, beside a crowd on a hot row.
async fn beside(args: &Args, bank: &Bank, kind: Kind) -> Result<Line> {
    let (tally, hot_tally) = (Tally::default(), Tally::default());
    let (mut alone, mut beside) = (Vec::new(), Vec::new());
    let others = async || rate(bank, &OTHERS, BESIDE.0, args.seconds, &tally).await;
    for _ in 0..args.rounds {
        alone.push(others().await?);
        let crowd = crowd::connect(bank.node.port, BESIDE.1).await?;
        let hot = async |node: &mut Connection, _| bank.transfer(node, &HOT).await;
        let hot = crowd::rate(crowd, args.seconds, &hot_tally, hot);
        beside.push(try_join(hot, others()).await?.1);
    }
    Ok(Line {
        what: format!("{}: other rows beside a hot one, {} failed", kind.name(), tally.failed()),
        ours: median(beside),
        yardstick: median(alone),
        unit: "transfers/s, against the same alone",
        aim: "floor 0.5",
    })
}

/// A transfer on the hot row stays prepared until the last of many requests for that row is sent.
async fn in_doubt(args: &Args, bank: &Bank) -> Result<Vec<Line>> {
    eprintln!("contention: {} requests for a row in doubt …", QUEUED.0);
    let one_caller = rate(bank, &HOT, 1, args.seconds, &Tally::default()).await?;
    let operator = &mut Connection::open(bank.node.port).await?;
    hold(bank, operator, "calm").await?;
    let calm_ms = resolve(bank, operator, "calm").await?;
    hold(bank, operator, "crowded").await?;
    let (tally, sent) = (&Tally::default(), &Cell::new(0));
    let crowd = crowd::connect(bank.node.port, QUEUED.1).await?.into_iter();
    let crowd = try_join_all(crowd.map(async |mut connection| {
        while sent.get() < QUEUED.0 {
            sent.update(|sent| sent + 1);
            tally.count(bank.transfer(&mut connection, &HOT).await)?;
        }
        Result::Ok(())
    }));
    let meanwhile = async {
        // Each caller then waits in the queue, or has had its last refusal.
        let mut failed = u64::MAX;
        while sent.get() < QUEUED.0 || std::mem::replace(&mut failed, tally.failed()) != failed {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // It would time out if the crowd had the connections.
        bank.transfer(operator, &OTHERS).await?;
        let crowded_ms = resolve(bank, operator, "crowded").await?;
        // The queued requests are near their timeouts, so new ones keep the row busy.
        let second_half = async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let before = tally.done.get();
            tokio::time::sleep(Duration::from_millis(500)).await;
            Result::Ok(2.0 * (tally.done.get() - before) as f64)
        };
        let (_, recovered) = try_join(rate(bank, &HOT, 16, 1.0, tally), second_half).await?;
        Result::Ok((crowded_ms, recovered))
    };
    let (_, (crowded_ms, recovered)) = try_join(crowd, meanwhile).await?;
    let (refused, aborted) = (tally.refused.get(), tally.aborted.get());
    let what = format!("{} requests for a row in doubt", QUEUED.0);
    Ok(vec![
        Line {
            what: format!("{what}: its commit, until applied"),
            ours: crowded_ms,
            yardstick: calm_ms,
            unit: "ms, against the same without them",
            aim: "near 1",
        },
        Line {
            what: format!("{what}, {refused} refused, {aborted} aborted: 0.5 to 1 s later"),
            ours: recovered,
            yardstick: one_caller,
            unit: "transfers/s, against one caller",
            aim: "floor 0.7",
        },
    ])
}

async fn hold(bank: &Bank, operator: &mut Connection, gid: &str) -> Result<()> {
    let mut request = bank.request(&HOT);
    (request["gid"], request["hold"]) = (gid.into(), true.into());
    request["timeout_ms"] = 60_000.into();
    operator.post("/v1/transactions", request.to_string()).await.map(drop)
}

/// Commits a held transfer; returns the milliseconds until it is applied.
async fn resolve(bank: &Bank, operator: &mut Connection, gid: &str) -> Result<f64> {
    let (start, path) = (Instant::now(), format!("/v1/transactions/{gid}"));
    bank.commit(operator, &format!("{path}:commit"), &json!({})).await?;
    loop {
        let shown: serde_json::Value = serde_json::from_slice(&operator.get(&path).await?)?;
        if shown["state"] == "committed" {
            return Ok(start.elapsed().as_secs_f64() * 1e3);
        }
        if start.elapsed() > Duration::from_secs(10) {
            return Err(format!("the commit is not applied: {shown}").into());
        }
    }
}
