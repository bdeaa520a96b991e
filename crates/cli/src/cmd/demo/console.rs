//! `handfast demo --console`: the same transfers and kills, slowly, until Ctrl-C.

use std::{
    convert::Infallible,
    net::{SocketAddr, TcpListener},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_example_kit::{Chance, Screen};
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::{
    books, doubt,
    killer::{self, Kills},
    plan::Plan,
    report::{Report, Story},
    settle, teller,
    world::{Nodes, World},
};
use crate::{
    args::Demo,
    exit::{Exit, Failure},
    output::Output,
};

/// A day's worth, because the audit at the end needs every answer.
const TRANSFERS_MAX: u32 = 864_000;
/// The time between two transfers of all callers together.
const PACE: Duration = Duration::from_millis(100);
/// How long everything runs between two kills.
const CALM: Duration = Duration::from_secs(12);
/// Long enough to find in the console what waits for the bank.
const BANK_DEAD: Duration = Duration::from_secs(10);
/// Short, because the console has nothing new to show meanwhile.
const NODE_DEAD: Duration = Duration::from_secs(3);
/// How long a kill waits for a moment at which it leaves a branch in doubt.
const AIM_WITHIN: Duration = Duration::from_secs(2);

pub async fn run(args: Demo, listen: Option<SocketAddr>, output: &Output) -> Result<Exit, Failure> {
    let resources = super::resources(&args.resource)?;
    listen.map_or(Ok(()), check_address)?;
    let stop = crate::cmd::stop_signal()?;
    let plan = Plan::new(&Demo { transfers: TRANSFERS_MAX, kills: 0, ..args });
    let plan = Arc::new(Plan { pause: PACE * plan.clients, ..plan });
    output.talk(&format!("seed {} (the same seed makes the same choices)", plan.seed));
    let screen = Arc::new(Screen::plain());
    let nodes = listen.map_or(Nodes::One, Nodes::OneAt);
    let started = World::start(nodes, &resources, &screen).await;
    let mut world = started.map_err(|why| Failure::new(Exit::No, why))?;
    let url = format!("{}/", world.nodes[0].url);
    let told = output.line(&json!({ "console": url }), |_| format!("the console is at {url}"));
    output.talk("open it in a browser; Ctrl-C ends the demo and checks the books");
    let played = match told {
        Ok(()) => play(&mut world, &plan, &screen, stop).await,
        Err(failure) => Err(failure.message),
    };
    let report = played.map(|story| Report::new(&plan, story));
    let holds = report.as_ref().is_ok_and(Report::holds);
    if let Some(kept) = world.end(args.keep || !holds).await {
        output.talk(&kept);
    }
    output.data(&report.map_err(|why| Failure::new(Exit::No, why))?, Report::text);
    Ok(if holds { Exit::Ok } else { Exit::No })
}

pub fn check_address(listen: SocketAddr) -> Result<(), Failure> {
    if !listen.ip().is_loopback() {
        let why = "--listen must be a loopback address, because the demo's node has no tokens";
        return Err(Failure::new(Exit::Usage, why).cure("--listen 127.0.0.1:7400"));
    }
    // A node that is there already would be taken for the demo's own, and get its transfers.
    TcpListener::bind(listen).map(drop).map_err(|e| {
        Failure::new(Exit::No, format!("failed to listen on {listen}: {e}"))
            .cure("choose another port, or leave out --listen")
    })
}

async fn play(
    world: &mut World,
    plan: &Arc<Plan>,
    screen: &Arc<Screen>,
    stop: impl Future<Output = ()>,
) -> Result<Story, String> {
    let banks = world.banks.clone();
    let before = books::total(&banks).await?;
    let began = Instant::now();
    let (end, ended) = oneshot::channel();
    let watch = tokio::spawn(doubt::watch(banks.clone(), ended));
    let tellers = teller::open(world, plan, screen)?;
    let mut kills = Kills::default();
    tokio::select! {
        // Ctrl-C also reaches the other processes, whose end must not count as a failure.
        biased;
        () = stop => {}
        () = tellers.reached(TRANSFERS_MAX) => {}
        Err(why) = keep_killing(world, plan.seed, &mut kills, screen) => return Err(why),
    }
    tellers.close();
    screen.say("checking the books");
    // Any of them may be dead or stopping.
    for process in world.shards.iter_mut().chain(&mut world.nodes) {
        process.kill().await;
        process.start().await?;
    }
    let mut answers = tellers.join().await?;
    let took = began.elapsed();
    let left = settle::settle(world, plan, &mut answers).await;
    drop(end);
    let longest_in_doubt = watch.await.unwrap_or_default();
    let books = [banks[0].books().await?, banks[1].books().await?];
    let names = [banks[0].name().to_owned(), banks[1].name().to_owned()];
    Ok(Story { names, before, books, answers, kills, left, longest_in_doubt, took })
}

/// Kills both banks and then the node, again and again.
async fn keep_killing(
    world: &mut World,
    seed: u64,
    kills: &mut Kills,
    screen: &Screen,
) -> Result<Infallible, String> {
    let mut chance = Chance(seed);
    loop {
        let first = chance.below(2) as usize;
        for bank in [Some(first), Some(1 - first), None] {
            sleep(CALM).await;
            let watched = &world.banks[bank.unwrap_or(first)];
            let aim = async { while watched.in_doubt().await.is_ok_and(|it| it.is_empty()) {} };
            drop(timeout(AIM_WITHIN, aim).await);
            let dead = if bank.is_some() { BANK_DEAD } else { NODE_DEAD };
            killer::strike(world, bank, dead, "", kills, screen).await?;
            screen.say("everything runs again");
        }
    }
}
