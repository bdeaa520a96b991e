//! A cluster with default settings, over a store with a synchronous standby.

mod bank;
mod costs;
mod idle;
mod nodes;
mod owner;
mod sagas;
mod scale;
mod steady;
mod store;

use std::time::{Duration, Instant};

pub use self::{nodes::until_even_shares, store::Store};
use crate::{Args, Line, Result, link::connect};

const PARTS: [&str; 7] = ["idle", "kill", "kill-sagas", "handover", "sagas", "scale", "steady"];
/// It takes ten minutes, so it runs only if it is named.
const LONG_PART: &str = "steady";
const WITHIN: Duration = Duration::from_secs(60);

/// Runs the parts that are wanted. It must run on a thread that lives as long as it does, because
/// its servers end with that thread.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let named: Vec<_> = args.only.iter().filter_map(|one| one.strip_prefix("cluster/")).collect();
    if let Some(odd) = named.iter().find(|part| !PARTS.contains(part)) {
        return Err(format!("cluster has no part `{odd}`, but {}", PARTS.join(", ")).into());
    }
    let is_all = named.is_empty() || args.only.iter().any(|one| one == "cluster");
    let is_wanted = |part: &str| is_all && part != LONG_PART || named.contains(&part);
    let store = Store::start()?;
    let mut lines = Vec::new();
    // `idle` is first, so that the servers have no work left from the others.
    for part in PARTS.into_iter().filter(|part| is_wanted(part)) {
        eprintln!("cluster: {part} …");
        let measured = match part {
            "idle" => idle::run(args, &store).await,
            "kill" => owner::kill(args, &store, 0).await,
            "kill-sagas" => owner::kill(args, &store, 10_000).await,
            "handover" => owner::hand_over(args, &store).await,
            "steady" => steady::run(args, &store).await,
            "scale" => scale::run(args, &store).await,
            _ => sagas::run(args, &store).await,
        };
        lines.extend(measured.map_err(|error| format!("cluster/{part}: {error}"))?);
        store.check_standby()?;
    }
    Ok(lines)
}

/// Waits a moment, or fails if the wait that began at `since` has lasted too long.
async fn look_again(since: Instant, otherwise: &str) -> Result<()> {
    if since.elapsed() > WITHIN {
        return Err(otherwise.into());
    }
    tokio::time::sleep(Duration::from_millis(10)).await;
    Ok(())
}
