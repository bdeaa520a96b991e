//! Runs an example: a node and services, callers, kills, and the results.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_client::{Error, Handfast, Outcome};

use crate::{
    Answer, Chance, Options, Process, Screen, Setup, Words,
    callers::Callers,
    fresh_name,
    kills::{self, Kill},
    settle::settle,
    world::World,
};

/// The error of a run that the user has stopped.
pub const INTERRUPTED: &str = "interrupted";

/// The running processes, and what is to be done with them.
pub struct Stage {
    world: World,
    /// Prints messages and the progress.
    pub screen: Arc<Screen>,
    /// The prefix that distinguishes the gids of this run from those of all others.
    name: String,
    /// The seed of all random choices.
    pub seed: u64,
    count: u32,
    callers: u32,
    kills: Vec<Kill>,
    keep: bool,
}

/// The results of a run.
pub struct Story {
    /// The answer to each request.
    pub answers: Vec<Answer>,
    /// The number of kills for each victim.
    pub kills: BTreeMap<String, usize>,
    /// Descriptions of what was not finished at the end.
    pub left: Vec<String>,
    /// The time from the first request to the last answer.
    pub took: Duration,
}

impl Stage {
    /// Starts a node and services for `count` requests; `words` start the processes.
    ///
    /// # Errors
    /// A process does not start.
    pub async fn open(
        setup: &Setup,
        words: &Words,
        count: u32,
        options: &Options,
    ) -> Result<Self, String> {
        let seed = options.seed.unwrap_or_else(Chance::fresh_seed);
        let screen = Arc::new(Screen::new(setup.what, count as usize));
        screen.say(&format!("seed {seed} (the same seed makes the same choices)"));
        let world = World::start(setup, words, options).await?;
        let mut running = format!("running: the node ({})", world.url());
        setup.roles.iter().for_each(|role| running.extend([", ", role.name]));
        screen.say(&running);
        let kills = kills::choose(count, options.kills, setup.roles.len() + 1, &mut Chance(seed));
        let Options { callers, keep, .. } = *options;
        Ok(Self { world, screen, name: fresh_name(), seed, count, callers, kills, keep })
    }

    /// A client of the node.
    ///
    /// # Errors
    /// The client cannot be built.
    pub fn node(&self) -> Result<Handfast, String> {
        Handfast::builder(self.world.url()).build().map_err(|e| e.to_string())
    }

    /// The processes: the node, then the services.
    pub fn processes(&mut self) -> &mut [Process] {
        self.world.processes()
    }

    /// The directory of the services' databases. Each file has the service's name, and ends with
    /// `.db`.
    pub fn directory(&self) -> &Path {
        self.world.directory()
    }

    /// The gids, by number.
    pub fn gids(&self) -> impl Fn(usize) -> String + Clone + Send + use<> {
        let name = self.name.clone();
        move |number| format!("{name}-{number}")
    }

    /// Lets callers `send` the requests with all numbers while processes are killed, and waits
    /// until nothing is open.
    ///
    /// # Errors
    /// The run could not be finished.
    pub async fn play<F>(
        &mut self,
        send: impl Fn(Handfast, usize) -> F + Clone + Send + 'static,
    ) -> Result<Story, String>
    where
        F: Future<Output = Result<Outcome, Error>> + Send,
    {
        let node = self.node()?;
        let began = Instant::now();
        let many = (self.count, self.callers);
        let callers = Callers::open(self.world.url(), many, &self.screen, send.clone())?;
        let kills = kills::strike(&mut self.world, &self.kills, &callers, &self.screen).await?;
        let mut answers = callers.join().await?;
        let took = began.elapsed();
        self.screen.say("all are answered; waiting until nothing is open");
        let left = settle(&node, &mut answers, send).await;
        Ok(Story { answers, kills, left, took })
    }

    /// Stops everything, and removes it unless there is something to investigate. Returns `played`.
    ///
    /// # Errors
    /// `played` is an error.
    pub async fn close<R>(
        self,
        played: Result<R, String>,
        holds: impl Fn(&R) -> bool,
    ) -> Result<R, String> {
        self.screen.finish();
        let keep = match &played {
            Ok(played) => !holds(played),
            Err(why) => why != INTERRUPTED,
        };
        match (played, self.world.end(keep || self.keep).await) {
            (Err(why), Some(kept)) => Err(format!("{why}\n{kept}")),
            (played, kept) => {
                kept.iter().for_each(|kept| self.screen.say(kept));
                played
            }
        }
    }
}
