//! Sagas that wait: their memory and processor time, a start after a `kill -9`, and many timers
//! that are due together.
//!
//! Each saga has a step, a wait, and another step. The service counts the steps.

use std::{
    path::Path,
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;

use crate::{
    Args, Line, Result,
    node::{self, Process},
    saga::{CLIENTS, Connection, Gid, HANDFAST, Service},
};

const DAY_MS: u64 = 86_400_000;
const FOR_SIGNAL: &str = r#""signal":"paid","within_ms":2592000000"#;
/// How many of the waiting sagas get their signal after the restart.
const SIGNALLED: usize = 1_000;
/// The longest time for any phase.
const WITHIN: Duration = Duration::from_secs(600);
/// Lets the log's checkpoint pass before an idle node is measured.
const SETTLE: Duration = Duration::from_secs(7);

/// All measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for &sagas in &args.waiting {
        eprintln!("waiting: {sagas} sagas …");
        lines.extend(waiting(args, node::directory()?.path(), sagas).await?);
    }
    eprintln!("waiting: {} timers that are due together …", args.waiting_timers);
    lines.extend(timers(args, node::directory()?.path()).await?);
    Ok(lines)
}

async fn waiting(args: &Args, dir: &Path, sagas: usize) -> Result<Vec<Line>> {
    let service = Service::start(0)?;
    let process = start(args, dir, &service).await?;
    let empty = idle(args, &process).await?;
    let gids = begin(process.port, sagas, FOR_SIGNAL).await?;
    until_waiting(process.port, sagas).await?;
    let (busy, resident) = (idle(args, &process).await?, process.resident_mib()?);
    drop(process);
    let killed = Instant::now();
    let process = start(args, dir, &service).await?;
    let ready = killed.elapsed().as_secs_f64();
    until_waiting(process.port, sagas).await?;
    let (loaded, peak) = (killed.elapsed().as_secs_f64(), process.peak_mib()?);
    let (mut connection, mut signalled) = (Connection::open(process.port).await?, 0);
    for gid in gids.iter().step_by(sagas.div_ceil(SIGNALLED)) {
        let path = format!("{}/{gid}:signal", HANDFAST.path);
        connection.post(&path, r#"{"name":"paid"}"#.into()).await?;
        signalled += 1;
    }
    until_waiting(process.port, sagas - signalled).await?;
    until_steps(&service, [sagas, signalled]).await?;
    let line = |what: &str, ours, yardstick, unit, aim| {
        let what = format!("{sagas} waiting sagas: {what}");
        Line { what, ours, yardstick, unit, aim }
    };
    Ok(vec![
        line("memory", resident, 200.0, "MiB resident, against the aim", "≤ 1; 1 GiB at most"),
        line("idle", busy, empty, "ms of processor time a second, against none", "near 1"),
        line("kill to ready", ready, 2.0, "s, against the aim", "≤ 1"),
        line("kill to all counted", loaded, ready, "s, against ready", "linear"),
        line("most memory of that start", peak, 1024.0, "MiB resident, against the floor", "≤ 1"),
    ])
}

/// The test clock makes all timers due in the same moment.
async fn timers(args: &Args, dir: &Path) -> Result<Vec<Line>> {
    let (service, sagas) = (Service::start(0)?, args.waiting_timers);
    let process = start(args, dir, &service).await?;
    begin(process.port, sagas, &format!(r#""delay_ms":{DAY_MS}"#)).await?;
    until_waiting(process.port, sagas).await?;
    until_steps(&service, [sagas, 0]).await?;
    let (mut connection, due) = (Connection::open(process.port).await?, Instant::now());
    let advance = tokio::spawn(async move {
        connection.post("/v1/clock:advance", format!(r#"{{"by_ms":{DAY_MS}}}"#)).await?;
        Result::Ok(due.elapsed().as_secs_f64())
    });
    // Meanwhile a caller runs sagas that do not wait. A refusal ends the benchmark.
    let (mut connection, mut others, mut longest) = (Connection::open(process.port).await?, 0, 0.0);
    while others == 0 || !advance.is_finished() {
        let asked = Instant::now();
        HANDFAST.send(&mut connection, Gid::next(0), service.port).await?;
        longest = f64::max(longest, asked.elapsed().as_secs_f64() * 1e3);
        others += 1;
    }
    let fired = advance.await??;
    until_steps(&service, [sagas + others; 2]).await?;
    let called = due.elapsed().as_secs_f64();
    let line = |what: &str, ours, yardstick, unit, aim| {
        let what = format!("{sagas} timers due together: {what}");
        Line { what, ours, yardstick, unit, aim }
    };
    Ok(vec![
        line("all fired", fired, 20.0, "s, against the aim", "≤ 1"),
        line("all next steps called", called, fired, "s, against all fired", "near 1"),
        line("slowest other saga", longest, fired * 1e3, "ms, against all fired", "far below 1"),
    ])
}

async fn start(args: &Args, dir: &Path, service: &Service) -> Result<Process> {
    let flags = ["--resource".into(), service.resource(), "--test-clock".into()];
    Process::start(&args.binary, "serve", &dir.join("node"), &flags).await
}

/// The processor time of a node that gets no request, in ms for each second.
async fn idle(args: &Args, process: &Process) -> Result<f64> {
    tokio::time::sleep(SETTLE).await;
    let (before, seconds) = (process.cpu_seconds()?, args.seconds * args.rounds as f64);
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
    Ok((process.cpu_seconds()? - before) * 1e3 / seconds)
}

/// Begins sagas whose wait has these fields.
async fn begin(port: u16, sagas: usize, fields: &str) -> Result<Vec<Gid>> {
    let wait = &format!(r#"}},{{"name":"pause","kind":"wait",{fields}}},{{"#);
    let clients = (0..CLIENTS).map(|client| async move {
        let (mut connection, mut gids) = (Connection::open(port).await?, Vec::new());
        for _ in (client..sagas).step_by(CLIENTS) {
            let gid = Gid::next(client);
            connection.post(HANDFAST.path, (HANDFAST.body)(gid, 0).replace("},{", wait)).await?;
            gids.push(gid);
        }
        Result::Ok(gids)
    });
    Ok(try_join_all(clients).await?.concat())
}

/// Waits until the node's metrics count so many waiting transactions.
async fn until_waiting(port: u16, sagas: usize) -> Result<()> {
    let (mut connection, start) = (Connection::open(port).await?, Instant::now());
    loop {
        let metrics = connection.get("/metrics").await?;
        let lines = std::str::from_utf8(&metrics)?.lines();
        let gauges = lines.filter(|line| line.starts_with("handfast_transactions_waiting{"));
        let found: usize =
            gauges.filter_map(|it| it.rsplit(' ').next()?.parse::<usize>().ok()).sum();
        if found == sagas {
            return Ok(());
        }
        if start.elapsed() > WITHIN {
            return Err(format!("{found} sagas wait, not {sagas}").into());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits for so many first and second steps, and checks that nothing else has arrived.
async fn until_steps(service: &Service, [first, second]: [usize; 2]) -> Result<()> {
    let (counts, start) = (&service.counts, Instant::now());
    let wanted = [first as u64, second as u64, 0, 0];
    loop {
        let found = [&counts.one, &counts.two, &counts.undo, &counts.other];
        let found = found.map(|count| count.load(Ordering::Relaxed));
        if found == wanted {
            return Ok(());
        }
        if start.elapsed() > WITHIN || found.iter().zip(&wanted).any(|(is, most)| is > most) {
            let what = "first steps, second steps, undos and other calls";
            return Err(format!("{what}: {found:?}, not {wanted:?}").into());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
