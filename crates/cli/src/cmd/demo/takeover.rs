//! Kills or pauses the owner of a cluster, and watches a standby finish its work.

use std::time::{Duration, Instant};

use handfast_client::{Handfast, wire::NodeRole};
use handfast_example_kit::{Process, Screen};
use rustix::process::Signal;
use serde::Serialize;

use super::{doubt, world::World};
use crate::output::span;

const WITHIN: Duration = Duration::from_secs(60);
const BETWEEN_LOOKS: Duration = Duration::from_millis(20);

/// One change of the owner.
#[derive(Serialize)]
pub struct TakeOver {
    /// What happened to the old owner: `killed` or `paused`.
    pub how: &'static str,
    from: String,
    to: String,
    /// The number of branches that the old owner left in doubt.
    left_in_doubt: usize,
    /// From its last moment until there was a new owner, and none of these branches was left.
    took_ms: u64,
}

/// Takes the owner away at a moment when it leaves branches in doubt. It comes back only when
/// another node has finished them, and must then become a standby.
pub async fn force(
    world: &mut World,
    is_paused: bool,
    screen: &Screen,
) -> Result<TakeOver, String> {
    let old = owner(world, None).await?;
    let from = world.nodes[old].name.clone();
    let (left, since) = match doubt::pause_in_doubt(world, old).await {
        Some(caught) => caught,
        None => (Default::default(), Instant::now()),
    };
    match is_paused {
        true => world.nodes[old].signal(Signal::STOP),
        false => world.nodes[old].kill().await,
    }
    let how = if is_paused { "paused" } else { "killed" };
    screen.say(&format!("{how} the owner, {from}; branches in doubt: {}", left.len()));
    let to = world.nodes[owner(world, Some(old)).await?].name.clone();
    let deadline = Instant::now() + WITHIN;
    for bank in world.banks.iter() {
        while !bank.in_doubt().await?.is_disjoint(&left) {
            look_again(deadline, &format!("{to} does not finish what {from} left")).await?;
        }
    }
    let took_ms = since.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
    screen.say(&format!("{to} has taken over and finished them, after {}", span(took_ms)));
    match is_paused {
        true => world.nodes[old].signal(Signal::CONT),
        false => world.nodes[old].start().await?,
    }
    let deadline = Instant::now() + WITHIN;
    while role(&world.nodes[old]).await != Some(NodeRole::Standby) {
        look_again(deadline, &format!("{from} does not become a standby")).await?;
    }
    screen.say(&format!("{from} is back, as a standby"));
    Ok(TakeOver { how, from, to, left_in_doubt: left.len(), took_ms })
}

/// Waits for a node that is the owner, and returns its number. The node that is `away` is not
/// asked.
async fn owner(world: &World, away: Option<usize>) -> Result<usize, String> {
    let deadline = Instant::now() + WITHIN;
    loop {
        for (number, node) in world.nodes.iter().enumerate() {
            if Some(number) != away && role(node).await == Some(NodeRole::Owner) {
                return Ok(number);
            }
        }
        look_again(deadline, "no node takes over").await?;
    }
}

async fn role(node: &Process) -> Option<NodeRole> {
    let hf = Handfast::builder(&node.url).timeout(Duration::ZERO).build().ok()?;
    Some(hf.cluster().await.ok()?.role)
}

async fn look_again(deadline: Instant, otherwise: &str) -> Result<(), String> {
    if Instant::now() > deadline {
        return Err(otherwise.into());
    }
    tokio::time::sleep(BETWEEN_LOOKS).await;
    Ok(())
}
