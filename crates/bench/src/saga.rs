//! Sagas of two steps over a service that does nothing, compared with dtmrs over each of its
//! stores, with Restate and with DBOS.
//!
//! The calls that arrive at the service are counted, not the answers that callers get. After every
//! round, each saga must have called each step once, and undone nothing.

mod in_flight;
mod ledger;
mod load;
mod mixed;
pub mod one_caller;
mod parts;
mod peers;
mod service;
pub mod stored;
mod systems;

use std::{fmt::Write as _, sync::Arc};

use crate::{Args, Line, Result, figure, median, node::Process};
pub use in_flight::{Held, run as in_flight};
pub use ledger::Ledger;
use load::Answers;
pub use load::{Ask, Connection, Gid, Load, Pace, Round};
pub use parts::{call_ms, sync_ms};
pub use peers::start_dbos;
pub use service::Service;
use systems::System;
pub use systems::{DTMRS, HANDFAST, empty_database, start_dtmrs};

/// The number of callers.
pub const CLIENTS: usize = 64;
/// The time before a measurement, in which connections open and caches fill.
pub const WARM_UP_SECONDS: f64 = 1.0;

/// The results of one system, by round.
struct Measured {
    system: System,
    /// 64 clients; the next saga begins when the last one is done.
    many: Vec<Round>,
    /// The same for a coordinator that answers early, but the next saga begins with the answer.
    hurried: Vec<Round>,
    one: Vec<Round>,
    cpu_us_per_saga: Vec<f64>,
    resident_mib: Vec<f64>,
}

/// Runs all measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let mut lines = compare_systems(args).await?;
    eprintln!("saga: mixed transactions …");
    lines.extend(mixed::run(args).await?);
    eprintln!("saga: in flight …");
    lines.extend(in_flight::run(args).await?);
    Ok(lines)
}

/// Measures the systems that are installed. It prints their table, and returns the comparisons.
pub async fn compare_systems(args: &Args) -> Result<Vec<Line>> {
    let mut all: Vec<Measured> = Vec::new();
    for system in System::ALL {
        match system.missing(args) {
            Some(missing) => eprintln!("NOT MEASURED: {}: {missing}", system.name()),
            None => all.push(Measured::new(system)),
        }
    }
    let (mut calls, mut syncs) = (Vec::new(), Vec::new());
    for round in 1..=args.rounds {
        calls.push(call_ms(args.seconds / 4.0).await?);
        syncs.push(sync_ms(args.seconds / 4.0)?);
        for measured in &mut all {
            let name = measured.system.name();
            eprintln!("saga: round {round}: {name} …");
            measured.round(args).await.map_err(|error| format!("{name}: {error}"))?;
        }
    }
    println!("{}", table(&all));
    Ok(compare(&all, median(calls), median(syncs)))
}

/// Runs one saga at a node that has the service as its resource `noop`.
pub async fn one(node: &mut Connection) -> Result<()> {
    HANDFAST.send(node, Gid::next(0), 0).await
}

impl Measured {
    fn new(system: System) -> Self {
        let [many, hurried, one] = [const { Vec::new() }; 3];
        Self { system, many, hurried, one, cpu_us_per_saga: Vec::new(), resident_mib: Vec::new() }
    }

    /// One round over an empty store.
    async fn round(&mut self, args: &Args) -> Result<()> {
        let service = Service::start(CLIENTS)?;
        let running = self.system.start(args, service.port).await?;
        let load = Load::new(running.process.port, running.ask, &service);
        load.round(CLIENTS, Pace::Done, self.system.warm_up_seconds(args.seconds)).await?;
        let (cpu, told) = (running.total(Process::cpu_seconds)?, load.told());
        self.many.push(load.round(CLIENTS, Pace::Done, args.seconds).await?);
        let cpu_us = (running.total(Process::cpu_seconds)? - cpu) * 1e6;
        self.cpu_us_per_saga.push(cpu_us / (load.told() - told) as f64);
        self.one.push(load.round(1, Pace::Done, args.seconds / 2.0).await?);
        if running.ask.answers == Answers::Accepted {
            self.hurried.push(load.round(CLIENTS, Pace::Answered, args.seconds).await?);
        }
        self.resident_mib.push(running.total(Process::resident_mib)?);
        service.verify(load.told()).await
    }

    /// Sagas per second, at the better one of the two paces.
    fn per_second(&self) -> f64 {
        middle(&self.many, |round| round.per_second)
            .max(middle(&self.hurried, |round| round.per_second))
    }
}

/// Lets two loads take short turns, after a warm-up, since the machine's speed drifts within a
/// round. Returns the turns of each.
pub async fn take_turns(
    args: &Args,
    loads: [&Arc<Load>; 2],
    clients: usize,
) -> Result<[Vec<Round>; 2]> {
    const TURNS_OF_ROUND: usize = 8;
    for load in loads {
        load.round(clients, Pace::Done, WARM_UP_SECONDS).await?;
    }
    let seconds = args.seconds / TURNS_OF_ROUND as f64;
    let mut turns = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds * TURNS_OF_ROUND {
        for (load, turns) in loads.into_iter().zip(&mut turns) {
            turns.push(load.round(clients, Pace::Done, seconds).await?);
        }
    }
    Ok(turns)
}

/// The median of a figure of these rounds.
pub fn middle(rounds: &[Round], figure: fn(&Round) -> f64) -> f64 {
    median(rounds.iter().map(figure).collect())
}

fn table(all: &[Measured]) -> String {
    let mut text = String::from(
        "| coordinator | sagas/s, 64 clients | p50 ms | p99 ms | p50 ms, 1 client | \
         processor µs a saga | MiB resident |\n|---|---:|---:|---:|---:|---:|---:|\n",
    );
    for one in all {
        let _ = writeln!(
            text,
            "| {} | {} | {} | {} | {} | {} | {} |",
            one.system.name(),
            figure(one.per_second()),
            figure(middle(&one.many, |round| round.p50_ms)),
            figure(middle(&one.many, |round| round.p99_ms)),
            figure(middle(&one.one, |round| round.p50_ms)),
            figure(median(one.cpu_us_per_saga.clone())),
            figure(median(one.resident_mib.clone()))
        );
    }
    text
}

fn compare(all: &[Measured], call_ms: f64, sync_ms: f64) -> Vec<Line> {
    let Some((ours, rivals)) = all.split_first() else { return Vec::new() };
    let line = |rival: &Measured| Line {
        what: format!("saga of two steps, {CLIENTS} clients"),
        ours: ours.per_second(),
        yardstick: rival.per_second(),
        unit: rival.system.unit(),
        aim: rival.system.aim(),
    };
    let mut lines: Vec<Line> = rivals.iter().map(line).collect();
    lines.push(Line {
        what: format!("saga of two steps, {CLIENTS} clients"),
        ours: ours.per_second(),
        yardstick: 12_000.0,
        unit: "sagas/s, against the aim",
        aim: "≥ 1",
    });
    lines.push(Line {
        what: format!("saga of two steps, {CLIENTS} clients: p99"),
        ours: middle(&ours.many, |round| round.p99_ms),
        yardstick: 20.0,
        unit: "ms, against the aim",
        aim: "≤ 1",
    });
    lines.push(Line {
        what: "saga of two steps, 1 client: p50".into(),
        ours: middle(&ours.one, |round| round.p50_ms),
        yardstick: 2.0 * call_ms + 2.0 * sync_ms,
        unit: "ms, against two bare calls and two bare syncs",
        aim: "≤ 3",
    });
    lines
}
