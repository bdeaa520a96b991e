//! Transfers between two databases in the application's own connections: with session branches,
//! and with two-phase commit by hand.

mod bank;
mod caller;

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use self::{
    bank::Bank,
    caller::{Caller, Way},
};
use crate::{Args, Line, Result, median};

/// The transfers of each caller before a round is timed: they fill the caches of its connections.
const WARM_UP: usize = 3;

#[derive(clap::Args)]
pub struct Options {
    /// The ways that `sessions` measures. The ratios need `hand`.
    #[arg(long, value_delimiter = ',', default_value = "hand,four-requests,two-requests,client")]
    ways: Vec<Way>,
    /// The numbers of callers in `sessions`.
    #[arg(long, value_delimiter = ',', default_value = "1,32")]
    callers: Vec<usize>,
}

pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let named = |name: &str| args.only.iter().any(|only| only == name);
    let mut servers = Vec::new();
    if named("sessions") || named("sessions/postgres") {
        let [first, second] = args.postgres.as_slice() else {
            return Err("two PostgreSQL servers are needed".into());
        };
        servers.push([first, second]);
    }
    if named("sessions") || named("sessions/mysql") {
        servers.push([args.mariadb.as_ref().ok_or("a MariaDB or MySQL server is needed")?; 2]);
    }
    let mut lines = Vec::new();
    for servers in servers {
        let bank = Bank::start(&args.binary, servers).await?;
        for &callers in &args.sessions.callers {
            lines.extend(compare(args, &bank, callers).await?);
        }
        bank.remove().await?;
    }
    Ok(lines)
}

/// The ways take turns, so that a change in the machine's load affects them all.
async fn compare(args: &Args, bank: &Bank, callers: usize) -> Result<Vec<Line>> {
    let who = if callers == 1 { "1 caller".into() } else { format!("{callers} callers") };
    let what = |way: Way| format!("sessions, 2 × {}, {who}: {way}", bank.product);
    let mut rates: Vec<_> = args.sessions.ways.iter().map(|way| (*way, Vec::new())).collect();
    for _ in 0..args.rounds {
        for (way, rates) in &mut rates {
            let (rate, node_ms) = round(bank, *way, callers, args.seconds).await?;
            eprintln!("{}: {rate:.0}/s, {node_ms:.2} ms of the node's processor each", what(*way));
            bank.verify().await?;
            rates.push(rate);
        }
    }
    let by_hand = rates.iter().find(|(way, _)| *way == Way::Hand);
    let yardstick = by_hand.map_or(f64::NAN, |(_, rates)| median(rates.clone()));
    let line = |(way, rates): (Way, _)| Line {
        what: what(way),
        ours: median(rates),
        yardstick,
        unit: "transfers/s, against by hand",
        aim: match way {
            _ if bank.product != "PostgreSQL" => "",
            Way::Hand | Way::HandInTurn => "",
            Way::FourRequests if callers == 1 => "≥ 0.25",
            Way::FourRequests => "≥ 0.2",
            Way::TwoRequests | Way::Client => "≥ 0.3",
        },
    };
    Ok(rates.into_iter().filter(|(way, _)| *way != Way::Hand).map(line).collect())
}

/// Returns the transfers per second, and the node's processor time for each, in milliseconds.
async fn round(bank: &Bank, way: Way, callers: usize, seconds: f64) -> Result<(f64, f64)> {
    let mut callers = try_join_all((0..callers).map(|_| Caller::connect(bank))).await?;
    for _ in 0..WARM_UP {
        try_join_all(callers.iter_mut().map(|caller| caller.transfer(way))).await?;
    }
    let (start, moved, used) = (Instant::now(), bank.moved.get(), bank.node.cpu_seconds()?);
    let until = start + Duration::from_secs_f64(seconds);
    try_join_all(callers.iter_mut().map(async |caller| {
        while Instant::now() < until {
            caller.transfer(way).await?;
        }
        Result::Ok(())
    }))
    .await?;
    let moved = (bank.moved.get() - moved) as f64;
    Ok((moved / start.elapsed().as_secs_f64(), (bank.node.cpu_seconds()? - used) * 1e3 / moved))
}
