//! Measures sagas of two empty functions, with the callers and the worker in one process.
//!
//! It prints one line of JSON: the sagas that have committed, the seconds, and the calls.

use std::{
    env,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use handfast_client::{
    Handfast,
    worker::{Context, Failure, Saga},
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

type Error = Box<dyn std::error::Error + Send + Sync>;

static CALLS: AtomicU64 = AtomicU64::new(0);

#[derive(Serialize, Deserialize)]
struct Input {
    caller: u32,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [url, callers, seconds] = &arguments[..] else {
        return Err("usage: handfast-bench-workers URL CALLERS SECONDS".into());
    };
    let hf = Handfast::connect(url).await?;
    let mut saga = Saga::new("bench-rust", 1);
    saga.external("first", act).undo(async |_, _| Ok(()));
    saga.external("second", act).undo(async |_, _| Ok(()));
    let worker = hf.worker().saga(&saga).start().await?;

    let began = Instant::now();
    let end = began + Duration::try_from_secs_f64(seconds.parse()?)?;
    let mut running = JoinSet::new();
    for caller in 0..callers.parse()? {
        running.spawn(run_until(end, hf.clone(), saga.clone(), Input { caller }));
    }
    let sagas = running.join_all().await.into_iter().sum::<Result<u64, Error>>()?;
    let took = began.elapsed().as_secs_f64();
    worker.stop().await?;
    println!(r#"{{"sagas": {sagas}, "seconds": {took:.3}, "calls": {}}}"#, CALLS.load(Relaxed));
    Ok(())
}

async fn act(_: Context<Input>) -> Result<u32, Failure> {
    CALLS.fetch_add(1, Relaxed);
    Ok(1)
}

/// Returns the number of sagas that have committed.
async fn run_until(
    end: Instant,
    hf: Handfast,
    saga: Saga<Input>,
    input: Input,
) -> Result<u64, Error> {
    let mut sagas = 0;
    while Instant::now() < end {
        let outcome = saga.run(&hf, None, &input).await?;
        if !outcome.is_committed() {
            return Err(format!("a saga has not committed: {outcome:?}").into());
        }
        sagas += 1;
    }
    Ok(sagas)
}
