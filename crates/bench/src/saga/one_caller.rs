//! The time of one caller's saga, against an earlier program.

use std::{path::Path, sync::Arc};

use super::{HANDFAST, Load, Pace, Service, WARM_UP_SECONDS};
use crate::{Args, Line, Result, median, node};

/// The programs take turns this often in each round, since the machine's speed drifts.
const TURNS: u32 = 10;

/// Both programs run on a data directory, and only one of them gets sagas at a time.
pub async fn run(args: &Args) -> Result<Line> {
    let earlier = args.earlier.as_deref().ok_or("`one-caller` needs --earlier")?;
    let directories = [node::directory()?, node::directory()?];
    let service = Service::start(1)?;
    let (_our_node, ours) = start(&args.binary, directories[0].path(), &service).await?;
    let (_their_node, theirs) = start(earlier, directories[1].path(), &service).await?;
    let seconds = args.seconds / f64::from(TURNS);
    let mut medians_ms = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds * TURNS as usize {
        for (load, medians_ms) in [&ours, &theirs].into_iter().zip(&mut medians_ms) {
            medians_ms.push(load.round(1, Pace::Done, seconds).await?.p50_ms);
        }
    }
    service.verify(ours.told() + theirs.told()).await?;
    let [ours, yardstick] = medians_ms.map(median);
    Ok(Line {
        what: "saga of two steps, 1 client: p50".into(),
        ours,
        yardstick,
        unit: "ms, against the earlier program",
        aim: "≤ 0.7; floor 1.05",
    })
}

async fn start(
    binary: &Path,
    directory: &Path,
    service: &Arc<Service>,
) -> Result<(node::Process, Arc<Load>)> {
    let flags = [format!("--resource={}", service.resource())];
    let process = node::Process::start(binary, "serve", directory, &flags).await?;
    let load = Load::new(process.port, HANDFAST, service);
    load.round(1, Pace::Done, WARM_UP_SECONDS).await?;
    Ok((process, load))
}
