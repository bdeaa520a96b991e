//! What a saga costs at the nodes and at the store, as nodes are added that each get the same rate.

use std::time::{Duration, Instant};

use super::{
    connect,
    costs::{CLIENTS_OF_NODE, COSTS, Costs, SLOWER_MAX, load, used},
    nodes::Nodes,
    store::Store,
};
use crate::{
    Args, Line, Result, median,
    saga::{HANDFAST, Service},
};

const NODES: [usize; 4] = [1, 2, 4, 8];
/// The index in [`NODES`] of the yardstick: the fewest nodes that forward requests.
const TWO: usize = 1;
const WARM_UP: Duration = Duration::from_secs(3);
/// Linux counts processor time in hundredths of a second, which is too coarse for a short round.
const SECONDS_MIN: f64 = 10.0;

const AIM: &str = "≤ 1.1; floor 1.5";
/// For each of [`COSTS`]: its unit, and the aim for 8 nodes.
const UNITS_AND_AIMS: [(&str, &str); 5] = [
    ("µs of a core for a saga, against 2 nodes", AIM),
    ("µs of a core for a saga, against 2 nodes", AIM),
    ("µs of a core for a saga, against 2 nodes", AIM),
    ("bytes for a saga, against 2 nodes", "none"),
    ("bytes for a saga, against 2 nodes", "none"),
];

/// Measures each number of nodes in turn, each round over an empty database.
pub async fn run(args: &Args, store: &Store) -> Result<Vec<Line>> {
    let mut rounds = NODES.map(|_| Vec::new());
    for _ in 0..args.rounds {
        for (count, rounds) in NODES.into_iter().zip(&mut rounds) {
            let round = round(args, store, count).await;
            rounds.push(round.map_err(|error| format!("{count} nodes: {error}"))?);
        }
    }
    let mut lines = Vec::new();
    for (cost, (what, (unit, aim))) in COSTS.into_iter().zip(UNITS_AND_AIMS).enumerate() {
        let figures = rounds.each_ref().map(|of| median(of.iter().map(|it| it[cost]).collect()));
        lines.extend(NODES.into_iter().zip(figures).map(|(count, ours)| Line {
            what: format!("cluster: {count} × {} sagas/s: {what}", args.scale_rate),
            ours,
            yardstick: figures[TWO],
            unit,
            aim: if count == 8 { aim } else { "none" },
        }));
    }
    Ok(lines)
}

/// The costs of one saga.
async fn round(args: &Args, store: &Store, count: usize) -> Result<Costs> {
    let service = Service::start(count * CLIENTS_OF_NODE)?;
    let nodes = Nodes::start_with(args, store, &[service.resource()], count).await?;
    nodes.spread().await?;
    let (client, rate) = (connect(&nodes.store).await?, args.scale_rate);
    let warming = load(&nodes, HANDFAST, service.port, rate, WARM_UP).await?;
    let length = Duration::from_secs_f64(args.seconds.max(SECONDS_MIN));
    let before = used(&nodes, store, &client).await?;
    let began = Instant::now();
    let sagas = load(&nodes, HANDFAST, service.port, rate, length).await?;
    if began.elapsed() > length.mul_f64(SLOWER_MAX) {
        return Err("this machine does not keep the rate; lower --scale-rate".into());
    }
    let after = used(&nodes, store, &client).await?;
    service.verify(warming + sagas).await?;
    Ok(std::array::from_fn(|cost| (after[cost] - before[cost]) / sagas as f64))
}
