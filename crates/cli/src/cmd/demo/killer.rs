//! Kills processes and database sessions, and starts the processes again.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_example_kit::{Process, Screen};
use tokio::time::Instant;

use super::{
    doubt,
    plan::{Plan, Victim},
    takeover::{self, TakeOver},
    teller::Tellers,
    world::World,
};
use crate::{args::Decide, output::span_of};

/// The kills that were carried out.
#[derive(Default)]
pub struct Kills {
    /// The number of kills of each victim.
    pub met: BTreeMap<String, usize>,
    /// Whether the first node left branches in doubt, if it was killed.
    pub left_in_doubt: Option<bool>,
    /// The changes of a cluster's owner.
    pub take_overs: Vec<TakeOver>,
}

impl Kills {
    fn count(&mut self, victim: &str) {
        *self.met.entry(victim.into()).or_default() += 1;
    }
}

/// Carries out the plan's kills. The first of two nodes stays dead while others are killed. Any
/// other process is running again before the next kill.
pub async fn run(
    world: &mut World,
    plan: &Arc<Plan>,
    tellers: &Tellers,
    screen: &Screen,
) -> Result<Kills, String> {
    let mut kills = Kills::default();
    let mut back_at = None;
    for kill in &plan.kills {
        tokio::select! {
            () = tellers.reached(kill.after) => {}
            () = until(back_at), if back_at.is_some() => {
                back_at = None;
                world.nodes[0].start().await?;
                tellers.reached(kill.after).await;
            }
        }
        let when = format!(" after {} transfers", kill.after);
        match kill.victim {
            Victim::FirstNode => {
                let left_in_doubt = doubt::pause_in_doubt(world, 0).await.is_some();
                kills.left_in_doubt = Some(left_in_doubt);
                if !left_in_doubt {
                    screen.say("nothing is in doubt, so the next kill shows nothing");
                }
                let node = &mut world.nodes[0];
                node.kill().await;
                let comes_back = plan.decide == Decide::Log;
                back_at = comes_back.then(|| Instant::now() + kill.dead);
                let dead = if comes_back { span_of(kill.dead) } else { "good".into() };
                say(screen, node, &when, &dead);
                kills.count(&node.name);
            }
            Victim::Owner { is_paused } => {
                let take_over = takeover::force(world, is_paused, screen).await?;
                kills.count(&format!("the owner {}", take_over.how));
                kills.take_overs.push(take_over);
            }
            Victim::Node => strike(world, None, kill.dead, &when, &mut kills, screen).await?,
            Victim::Bank(bank) => {
                strike(world, Some(bank), kill.dead, &when, &mut kills, screen).await?;
            }
        }
    }
    if back_at.is_some() {
        until(back_at).await;
        world.nodes[0].start().await?;
    }
    Ok(kills)
}

async fn until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at).await;
    }
}

fn say(screen: &Screen, process: &Process, when: &str, dead: &str) {
    screen.say(&format!("killed {}{when}, for {dead}", process.name));
}

/// Kills a bank, or else the last node, and starts it again if it is a process.
pub async fn strike(
    world: &mut World,
    bank: Option<usize>,
    dead: Duration,
    when: &str,
    kills: &mut Kills,
    screen: &Screen,
) -> Result<(), String> {
    let last = world.nodes.len() - 1;
    let process = match bank {
        None => &mut world.nodes[last],
        Some(bank) => match world.shards.get_mut(bank) {
            Some(shard) => shard,
            None => {
                let bank = &world.banks[bank];
                let killed = bank.kill_sessions().await?;
                screen.say(&format!("killed {killed} sessions of {}", bank.name()));
                kills.count(&format!("sessions of {}", bank.name()));
                return Ok(());
            }
        },
    };
    process.kill().await;
    kills.count(&process.name);
    say(screen, process, when, &span_of(dead));
    tokio::time::sleep(dead).await;
    process.start().await
}
