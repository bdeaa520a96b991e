//! Backups of a small and a large event store: memory must not grow with the data, and no request
//! may wait a second.

use std::{
    path::Path,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use handfast_client::{
    Handfast,
    wire::{AppendEvents, BeginTransaction, NewEvent, ReadStream},
};
use serde_json::json;

use crate::{Args, Line, Result, node};

/// The events of one append while the store is filled.
const BATCH: u64 = 1_000;
const STREAMS: u64 = 100_000;
/// Callers that run transactions during the backup.
const CALLERS: usize = 8;
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The stream of the last event of the filling.
const LAST: &str = "last";

/// What one size costs.
struct Measured {
    /// Peak memory in MiB: of the node during the backup, of `backup`, and of `restore`.
    peaks: [f64; 3],
    longest_wait: Duration,
}

pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let [few, many] = args.backup_events[..] else {
        return Err("--backup-events needs two numbers".into());
    };
    let (small, large) = (measure(args, few).await?, measure(args, many).await?);
    let programs = ["the node during a backup", "`backup`", "`restore`"];
    let peaks = programs.iter().enumerate().map(|(at, program)| Line {
        what: format!("peak memory of {program}, {many} events"),
        ours: large.peaks[at],
        yardstick: small.peaks[at],
        unit: "MiB, against the smaller store",
        aim: "about 1",
    });
    let wait = Line {
        what: format!("longest transaction during a backup, {CALLERS} callers"),
        ours: small.longest_wait.max(large.longest_wait).as_secs_f64() * 1e3,
        yardstick: 1e3,
        unit: "ms, against the floor",
        aim: "≤ 1",
    };
    Ok(peaks.chain([wait]).collect())
}

async fn measure(args: &Args, events: u64) -> Result<Measured> {
    let dir = node::directory()?;
    let [source, file, target] = ["source", "file", "target"].map(|name| dir.path().join(name));
    let serve = async |dir: &Path| -> Result<_> {
        let process = node::Process::start(&args.binary, "serve", dir, &[]).await?;
        let client = Handfast::connect(&process.url).await?;
        Ok((process, client))
    };
    let (filling, client) = serve(&source).await?;
    fill(&client, events).await?;
    drop(filling);
    // A new process, so that its peak is not that of the filling.
    let (process, client) = serve(&source).await?;
    let (before, is_over) = (process.resident_mib()?, AtomicBool::new(false));
    let backup = async {
        let mut command = Command::new(&args.binary);
        let done = watch(command.arg("backup").arg(&file).args(["--server", &process.url])).await;
        // The logs catch up afterwards, and that may delay requests, too.
        tokio::time::sleep(Duration::from_secs(2)).await;
        is_over.store(true, Ordering::Relaxed);
        done
    };
    let callers = try_join_all((0..CALLERS).map(|caller| call(&client, caller, &is_over)));
    let ((of_backup, backup_time), waits) = tokio::try_join!(backup, callers)?;
    let of_node = peak_mib(process.id()).ok_or("the node has ended")?;
    drop(process);
    std::fs::remove_dir_all(&source)?;

    let mut command = Command::new(&args.binary);
    let (of_restore, restore_time) =
        watch(command.arg("restore").arg(&file).arg("--data-dir").arg(&target)).await?;
    let (_process, client) = serve(&target).await?;
    let last = client.read_stream(LAST, &ReadStream::default()).await?;
    if last.events.first().map(|event| event.position) != Some(events + 1) {
        return Err("the restored store lacks events".into());
    }
    let longest_wait = waits.into_iter().max().unwrap_or_default();
    let mib = std::fs::metadata(&file)?.len() >> 20;
    eprintln!(
        "  {events} events, {mib} MiB: backup {backup_time:.1?}, restore {restore_time:.1?}, \
         longest wait {longest_wait:.0?}, node before the backup {before:.0} MiB"
    );
    Ok(Measured { peaks: [of_node, of_backup, of_restore], longest_wait })
}

async fn fill(client: &Handfast, events: u64) -> Result<()> {
    let append = async |events: Vec<NewEvent>| -> Result<()> {
        client.append_events(&mut AppendEvents { events, ..AppendEvents::default() }).await?;
        Ok(())
    };
    let batches = (0..events).step_by(BATCH as usize).map(async |first| {
        let batch = (first..events.min(first + BATCH)).map(|number| {
            let data = json!({ "amount": number, "note": "x".repeat(80) });
            NewEvent::new(format!("account-{}", number % STREAMS), "Deposited", &data)
        });
        append(batch.collect::<std::result::Result<_, _>>()?).await
    });
    stream::iter(batches).buffer_unordered(4).try_collect::<()>().await?;
    append(vec![NewEvent::new(LAST, "Filled", &())?]).await
}

/// Runs transactions that write to the log and to the event store. Returns the longest one.
async fn call(client: &Handfast, caller: usize, is_over: &AtomicBool) -> Result<Duration> {
    let events = json!([{ "stream": format!("caller-{caller}"), "type": "Called" }]);
    let branch = json!({ "name": "a", "resource": "events", "events": events });
    let begin: BeginTransaction = serde_json::from_value(json!({ "branches": [branch] }))?;
    let mut longest = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        let began = Instant::now();
        if !client.begin(&begin).await?.is_committed() {
            return Err("a transaction did not commit".into());
        }
        longest = longest.max(began.elapsed());
    }
    Ok(longest)
}

/// Runs a command. Returns its peak memory in MiB, as last seen, and its time.
async fn watch(command: &mut Command) -> Result<(f64, Duration)> {
    let (mut child, began, mut peak) =
        (command.stdout(Stdio::null()).spawn()?, Instant::now(), 0.0);
    loop {
        peak = peak_mib(child.id()).unwrap_or(peak);
        match child.try_wait()? {
            Some(status) if status.success() => return Ok((peak, began.elapsed())),
            Some(status) => return Err(format!("{command:?} ended: {status}").into()),
            None => tokio::time::sleep(LOOK_EVERY).await,
        }
    }
}

/// The most memory that a process has had resident; `None` once it has ended.
fn peak_mib(process: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
    Some(line.split_whitespace().nth(1)?.parse::<f64>().ok()? / 1024.0)
}
