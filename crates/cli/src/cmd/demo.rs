//! `handfast demo`: moves money between two banks while processes are killed. Then it checks that
//! every transfer happened at both banks or at neither, and that no money was lost or created.

mod bank;
mod books;
mod console;
mod databases;
mod doubt;
mod killer;
mod locks;
mod mysql;
mod plan;
mod postgres;
mod report;
mod saga;
mod servers;
mod settle;
mod takeover;
mod teller;
mod world;

use std::{net::SocketAddr, pin::Pin, sync::Arc, time::Instant};

use handfast_example_kit::Screen;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

use self::{
    databases::Databases,
    plan::Plan,
    report::{Comparison, Report, Story},
    world::{Nodes, World},
};
use crate::{
    args::{ClusterDemo, Decide, Demo, DemoPart, Demos, Pair},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(args: Demos, output: &Output) -> Result<Exit, Failure> {
    match args.part {
        None if args.console => console::run(args.bank, args.listen, output).await,
        None => bank(args.bank, args.listen, output).await,
        Some(DemoPart::Cluster(args)) => cluster(args, output).await,
        Some(DemoPart::Saga(args)) => saga::run(args, output).await,
        Some(DemoPart::Service(args)) => saga::service(args).await,
        Some(DemoPart::Locks(args)) => locks::run(args, output).await,
        Some(DemoPart::Worker(args)) => locks::worker(args).await,
    }
}

async fn bank(args: Demo, listen: Option<SocketAddr>, output: &Output) -> Result<Exit, Failure> {
    listen.map_or(Ok(()), console::check_address)?;
    let resources = resources(&args.resource)?;
    // Listen from now on, so that a signal during the start also removes what was started.
    let mut stop = std::pin::pin!(super::stop_signal()?);
    let mut one = async |plan: Plan| {
        let screen = Arc::new(Screen::new("transfers", plan.transfers.len()));
        let nodes =
            if plan.has_two_nodes { Nodes::Two } else { listen.map_or(Nodes::One, Nodes::OneAt) };
        let started = World::start(nodes, &resources, &screen).await;
        let world = started.map_err(|why| Failure::new(Exit::No, why))?;
        run_once(world, &Arc::new(plan), &screen, args.keep, output, stop.as_mut()).await
    };
    let plan = Plan::new(&args);
    let seed = plan.seed;
    output.talk(&format!("seed {seed} (the same seed makes the same choices)"));
    if args.decide == Decide::Log {
        let report = one(plan).await?;
        output.data(&report, Report::text);
        return Ok(if report.holds() { Exit::Ok } else { Exit::No });
    }
    output.talk(&format!("half of the transfers by {}", args.decide.name()));
    let chosen = one(Plan::with_two_nodes(&args, seed, args.decide)).await?;
    output.talk("the other half by log, with the same kills");
    let log = one(Plan::with_two_nodes(&args, seed, Decide::Log)).await?;
    let both = Comparison { chosen, log };
    output.data(&both, Comparison::text);
    Ok(if both.holds() { Exit::Ok } else { Exit::No })
}

async fn cluster(args: ClusterDemo, output: &Output) -> Result<Exit, Failure> {
    let resources = resources(&args.resource)?;
    let stop = super::stop_signal()?;
    // A PostgreSQL would outlive a closed terminal.
    let closed = signal(SignalKind::hangup());
    let mut closed =
        closed.map_err(|e| Failure::new(Exit::No, format!("failed to listen for signals: {e}")))?;
    let stop = std::pin::pin!(async {
        tokio::select! { () = stop => {}, _ = closed.recv() => {} }
    });
    let databases = Databases::start(&args, resources, output).await?;
    let plan = Arc::new(Plan::of_cluster(&args));
    output.talk(&format!("seed {} (the same seed makes the same choices)", plan.seed));
    let screen = Arc::new(Screen::new("transfers", plan.transfers.len()));
    let nodes = Nodes::Cluster(&databases.store);
    let report = match World::start(nodes, &databases.banks, &screen).await {
        Ok(mut world) => {
            world.temporary.clone_from(&databases.own);
            run_once(world, &plan, &screen, args.keep, output, stop).await
        }
        Err(why) => Err(Failure::new(Exit::No, why)),
    };
    let is_wrong = report.as_ref().is_ok_and(|report| !report.holds());
    if let Some(kept) = databases.end(args.keep || is_wrong).await {
        output.talk(&kept);
    }
    output.data(&report?, Report::text);
    Ok(if is_wrong { Exit::No } else { Exit::Ok })
}

/// Plays one run, and returns its report.
async fn run_once(
    mut world: World,
    plan: &Arc<Plan>,
    screen: &Arc<Screen>,
    keep: bool,
    output: &Output,
    stop: Pin<&mut impl Future<Output = ()>>,
) -> Result<Report, Failure> {
    let played = tokio::select! {
        // Ctrl-C also reaches the other processes, whose end must not count as a failure.
        biased;
        () = stop => {
            screen.finish();
            let kept = world.end(keep).await.unwrap_or_default();
            return Err(Failure::new(Exit::No, format!("interrupted\n{kept}")));
        }
        played = play(&mut world, plan, screen) => played,
    };
    screen.finish();
    let report = played.map(|story| Report::new(plan, story));
    // If something went wrong, everything is kept for an investigation. A cluster that could not
    // go on has shown nothing wrong in the books, and leaves nothing.
    let keep = keep || report.as_ref().map_or(world.store.is_none(), |report| !report.holds());
    let kept = world.end(keep).await.unwrap_or_default();
    let report = report.map_err(|why| Failure::new(Exit::No, format!("{why}\n{kept}")))?;
    if !kept.is_empty() {
        output.talk(&kept);
    }
    Ok(report)
}

/// The names and addresses of both banks, or of none.
fn resources(pairs: &[Pair]) -> Result<Vec<(String, String)>, Failure> {
    let pairs = pairs.iter().cloned().map(|pair| pair.parts("--resource"));
    let resources = pairs.collect::<Result<Vec<_>, _>>()?;
    let wrong = |what: String| {
        let cure = "--resource checking=postgres://… --resource savings=mysql://…";
        Err(Failure::new(Exit::Usage, what).cure(cure))
    };
    match resources.as_slice() {
        [] => {}
        [(first, _), (second, _)] if first != second => {}
        _ => return wrong("give two resources with different names, or none".into()),
    }
    match resources.iter().find(|(_, url)| !bank::is_database(url)) {
        Some((name, _)) => wrong(format!("{name} is not a PostgreSQL, MariaDB or MySQL address")),
        None => Ok(resources),
    }
}

async fn play(world: &mut World, plan: &Arc<Plan>, screen: &Arc<Screen>) -> Result<Story, String> {
    let banks = world.banks.clone();
    let before = books::total(&banks).await?;
    let began = Instant::now();
    let (stop, stopped) = oneshot::channel();
    let watch = tokio::spawn(doubt::watch(banks.clone(), stopped));
    let tellers = teller::open(world, plan, screen)?;
    let kills = killer::run(world, plan, &tellers, screen).await?;
    let mut answers = tellers.join().await?;
    let took = began.elapsed();
    screen.say("all transfers are answered; waiting until nothing is open");
    let left = settle::settle(world, plan, &mut answers).await;
    drop(stop);
    let longest_in_doubt = watch.await.unwrap_or_default();
    let books = [banks[0].books().await?, banks[1].books().await?];
    let names = [banks[0].name().to_owned(), banks[1].name().to_owned()];
    Ok(Story { names, before, books, answers, kills, left, longest_in_doubt, took })
}
