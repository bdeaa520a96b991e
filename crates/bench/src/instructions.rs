//! The instructions that Handfast needs for a request, counted by callgrind.
//!
//! Times vary by a third between runs, so they do not show that a change costs 5 %. These counts
//! repeat within about 1 %. They leave out the kernel, and depend on compiler and processor.

use std::{fs, path::Path, process::Command, time::Duration};

use crate::{
    Args, Line, Result,
    bank::ACCOUNTS,
    contention::bank::{Bank, Kind},
    events, keys,
    node::{self, Process},
    saga::{self, Connection},
};

/// The requests of one client that are counted, and those before them.
const COUNTED: u64 = 1_000;
const WARM_UP: u64 = 200;
/// The database follows the journal within this time, and its work counts. Nothing signals that it
/// has.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(1);

/// The counts on the benchmark page. A change that raises one by more than 5 % needs a reason.
const SAGA: f64 = 336_000.0;
const KEY: f64 = 220_000.0;
const EVENT: f64 = 58_300.0;

/// Runs all measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    if !has_valgrind() {
        eprintln!("NOT MEASURED: instructions: valgrind is not on the PATH");
        return Ok(Vec::new());
    }
    let service = saga::Service::start(1)?;
    let flags = ["--resource".into(), format!("noop=service+http://127.0.0.1:{}", service.port)];
    let saga = count(args, "serve", &flags, async |node, _| saga::one(node).await).await?;
    service.verify(WARM_UP + COUNTED).await?;

    let orders = keys::Orders::start(None)?;
    let key = count(args, "proxy", &keys::flags(&orders), keys::order).await?;
    if orders.take_done() != WARM_UP + COUNTED {
        return Err("not every request has reached the service".into());
    }

    let append = async |node: &mut Connection, number| {
        events::Client::append(node, "order-1", number..number + 1).await
    };
    let event = count(args, "serve", &[], append).await?;

    let transfer = transfer(args, &args.binary).await?;

    let line = |what: &str, ours, yardstick| Line {
        what: format!("1 client: {what}"),
        ours,
        yardstick,
        unit: "instructions, against the recorded count",
        aim: "≤ 1.05",
    };
    Ok(vec![
        line("a saga of two steps", saga, SAGA),
        Line {
            unit: "instructions, against a saga in this run",
            aim: "none",
            ..line("a transfer between two PostgreSQL", transfer, saga)
        },
        line("a request with a new key", key, KEY),
        line("an append of one event", event, EVENT),
    ])
}

/// Whether instructions can be counted here.
pub fn has_valgrind() -> bool {
    Command::new("valgrind").arg("--version").output().is_ok()
}

/// The instructions of a binary for a transfer between two PostgreSQL.
pub async fn transfer(args: &Args, binary: &Path) -> Result<f64> {
    let dir = node::directory()?;
    let bank = Bank::start_as(callgrind(binary, dir.path()), args, Kind::Postgres).await?;
    let transfer =
        async |node: &mut Connection, _| bank.transfer(node, &[1..=ACCOUNTS, 1..=ACCOUNTS]).await;
    let count = count_of(&bank.node, dir.path(), transfer).await?;
    bank.verify().await?;
    Ok(count)
}

/// The instructions of `handfast <command>` for each request.
async fn count(
    args: &Args,
    command: &str,
    flags: &[String],
    request: impl AsyncFn(&mut Connection, u64) -> Result<()>,
) -> Result<f64> {
    let dir = node::directory()?;
    let (valgrind, data) = (callgrind(&args.binary, dir.path()), dir.path().join("data"));
    count_of(&Process::start_as(valgrind, command, &data, flags).await?, dir.path(), request).await
}

/// Runs the binary, and writes its counts into `dir`.
fn callgrind(binary: &Path, dir: &Path) -> Command {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--quiet", "--tool=callgrind"]);
    valgrind.arg(format!("--callgrind-out-file={}/counts", dir.display())).arg(binary);
    valgrind
}

async fn count_of(
    process: &Process,
    dir: &Path,
    request: impl AsyncFn(&mut Connection, u64) -> Result<()>,
) -> Result<f64> {
    let mut connection = Connection::open(process.port).await?;
    for (numbers, then) in [(0..WARM_UP, "--zero"), (WARM_UP..WARM_UP + COUNTED, "--dump")] {
        for number in numbers {
            request(&mut connection, number).await?;
        }
        tokio::time::sleep(FOLLOWS_WITHIN).await;
        Command::new("callgrind_control").args([then, &process.id().to_string()]).output()?;
    }
    let counts = fs::read_to_string(dir.join("counts.1"))?;
    let total = counts.lines().find_map(|line| line.strip_prefix("totals: "));
    Ok(total.ok_or("callgrind has written no total")?.trim().parse::<f64>()? / COUNTED as f64)
}
