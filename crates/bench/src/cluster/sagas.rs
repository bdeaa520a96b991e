//! Sagas of two steps, compared with dtmrs over the same primary and standby, with a node on a data
//! directory, and with an earlier program.

use std::path::Path;

use handfast_client::wire::NodeRole;

use super::{nodes::Nodes, store::Store};
use crate::{
    Args, Line, Result, median, node,
    saga::{self, CLIENTS, DTMRS, HANDFAST, Load, Pace, Service, WARM_UP_SECONDS},
};

/// Measures both in turn, each round over an empty database.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    if args.dtmrs.is_none() {
        eprintln!("NOT MEASURED: dtmrs, PostgreSQL: dtmrs is not installed");
    }
    let [mut direct, mut forwarded, mut alone, mut rival] = [const { Vec::new() }; 4];
    for _ in 0..args.rounds {
        alone.push(on_directory(args, &args.binary).await?);
        let [at_owner, at_standby] = on_store(args, &args.binary, store).await?;
        direct.push(at_owner);
        forwarded.push(at_standby);
        if args.dtmrs.is_some() {
            rival.push(dtmrs(args, store).await?);
        }
    }
    let yardstick = median(rival);
    let line = |to: &str, rates, aim| Line {
        what: format!("cluster: saga of two steps, {CLIENTS} clients of {to}"),
        ours: median(rates),
        yardstick,
        unit: "sagas/s, against dtmrs over the same PostgreSQL",
        aim,
    };
    let against_directory = Line {
        yardstick: median(alone),
        unit: "sagas/s, against a node on a data directory",
        ..line("the owner", direct.clone(), "≥ 0.8; floor 0.6")
    };
    let mut lines = vec![
        line("the owner", direct, "≥ 5; floor 2"),
        line("a standby", forwarded, "none"),
        against_directory,
    ];
    if let Some(earlier) = &args.earlier {
        let [ours, yardstick] = beside_earlier(args, store, earlier).await?;
        let unit = "sagas/s, against the earlier program's owner";
        lines.push(Line { yardstick, unit, ..line("the owner", vec![ours], "≥ 1.2; floor 0.9") });
    }
    Ok(lines)
}

/// Sagas per second at the owners of both programs, which take turns. Each has servers of its own.
async fn beside_earlier(args: &Args, store: &Store, earlier: &Path) -> Result<[f64; 2]> {
    let service = Service::start(CLIENTS)?;
    let flags = vec![format!("--resource={}", service.resource())];
    let earlier_store = Store::start()?;
    let our_nodes = Nodes::start_program(&args.binary, store, flags.clone(), 3).await?;
    let their_nodes = Nodes::start_program(earlier, &earlier_store, flags, 3).await?;
    let ours = Load::new(our_nodes.port(NodeRole::Owner).await?, HANDFAST, &service);
    let theirs = Load::new(their_nodes.port(NodeRole::Owner).await?, HANDFAST, &service);
    let turns = saga::take_turns(args, [&ours, &theirs], CLIENTS).await?;
    service.verify(ours.told() + theirs.told()).await?;
    Ok(turns.map(|turns| saga::middle(&turns, |turn| turn.per_second)))
}

/// Sagas per second at a single node with a data directory.
async fn on_directory(args: &Args, binary: &Path) -> Result<f64> {
    let service = Service::start(CLIENTS)?;
    let directory = node::directory()?;
    let flags = [format!("--resource={}", service.resource())];
    let process = node::Process::start(binary, "serve", directory.path(), &flags).await?;
    let load = Load::new(process.port, HANDFAST, &service);
    load.round(CLIENTS, Pace::Done, WARM_UP_SECONDS).await?;
    let rate = load.round(CLIENTS, Pace::Done, args.seconds).await?.per_second;
    service.verify(load.told()).await?;
    Ok(rate)
}

/// Sagas per second at the owner, and through a standby.
async fn on_store(args: &Args, binary: &Path, store: &Store) -> Result<[f64; 2]> {
    let service = Service::start(CLIENTS)?;
    let flags = vec![format!("--resource={}", service.resource())];
    let nodes = Nodes::start_program(binary, store, flags, 3).await?;
    let (mut rates, mut told) = ([0.0; 2], 0);
    for (role, rate) in [NodeRole::Owner, NodeRole::Standby].into_iter().zip(&mut rates) {
        let load = Load::new(nodes.port(role).await?, HANDFAST, &service);
        load.round(CLIENTS, Pace::Done, WARM_UP_SECONDS).await?;
        *rate = load.round(CLIENTS, Pace::Done, args.seconds).await?.per_second;
        told += load.told();
    }
    service.verify(told).await?;
    Ok(rates)
}

/// Sagas per second, at the better one of the two paces.
async fn dtmrs(args: &Args, store: &Store) -> Result<f64> {
    let (service, dir) = (Service::start(CLIENTS)?, node::directory()?);
    let process = saga::start_dtmrs(args, &store.empty_database().await?, dir.path()).await?;
    let load = Load::new(process.port, DTMRS, &service);
    load.round(CLIENTS, Pace::Done, WARM_UP_SECONDS).await?;
    let waiting = load.round(CLIENTS, Pace::Done, args.seconds).await?;
    let hurried = load.round(CLIENTS, Pace::Answered, args.seconds).await?;
    service.verify(load.told()).await?;
    Ok(waiting.per_second.max(hurried.per_second))
}
