//! The time of one caller's saga, against an earlier program.

use std::{path::Path, sync::Arc};

use super::{HANDFAST, Load, Service, middle, take_turns};
use crate::{Args, Line, Result, node};

/// Both programs run on a data directory, and only one of them gets sagas at a time.
pub async fn run(args: &Args) -> Result<Line> {
    let earlier = args.earlier.as_deref().ok_or("`one-caller` needs --earlier")?;
    let directories = [node::directory()?, node::directory()?];
    let service = Service::start(1)?;
    let (_our_node, ours) = start(&args.binary, directories[0].path(), &service).await?;
    let (_their_node, theirs) = start(earlier, directories[1].path(), &service).await?;
    let turns = take_turns(args, [&ours, &theirs], 1).await?;
    service.verify(ours.told() + theirs.told()).await?;
    let [ours, yardstick] = turns.map(|turns| middle(&turns, |turn| turn.p50_ms));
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
    Ok((process, load))
}
