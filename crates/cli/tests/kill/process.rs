//! The kit's [`Node`] with a data directory, and with waits that let other tasks run.

use std::{
    ops::{Deref, DerefMut},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::ExitStatus,
    time::Instant,
};

use handfast_client::Handfast;
use handfast_testkit::{Node, free_address};
use rustix::process::{Pid, Signal};

use super::{BETWEEN_LOOKS, PATIENCE, Pauses, REACHED_WITHIN, Result, said, until};
use crate::{HANDFAST, program};

/// A node, a shard or a service. Dropped, it is killed.
pub struct Process {
    node: Node,
    data: String,
}

impl Process {
    /// A node or a shard, as the words say.
    pub fn new(directory: &Path, name: &str, words: &[&str]) -> Self {
        Self::of(HANDFAST, directory, name, words)
    }

    /// Of any program that takes `--listen` and `--data-dir`.
    pub fn of(path: &str, directory: &Path, name: &str, words: &[&str]) -> Self {
        let (address, data) = (free_address(), directory.join(name).display().to_string());
        let words = [words, &["--listen", &address, "--data-dir", &data]].concat();
        Self { node: Node::new(program(path, &words), &address), data }
    }

    /// A node that has no data directory.
    pub fn without_data(words: &[&str]) -> Self {
        let address = free_address();
        let command = program(HANDFAST, &[words, &["--listen", &address]].concat());
        Self { node: Node::new(command, &address), data: String::new() }
    }

    /// Sets a variable for all its later starts.
    pub fn set(&mut self, name: &str, value: &str) {
        self.command.env(name, value);
    }

    /// Adds to its command line.
    pub fn arg(&mut self, words: [&str; 2]) {
        self.command.args(words);
    }

    /// The same over a copy of its data directory as it is now, at another address.
    pub fn copy(&self, name: &str) -> Result<Self> {
        let data = Path::new(&self.data).with_file_name(name);
        std::fs::create_dir(&data).map_err(said)?;
        for file in std::fs::read_dir(&self.data).map_err(said)? {
            let file = file.map_err(said)?;
            // The copy has no event store, and must not take it for lost.
            if file.file_type().map_err(said)?.is_file() && file.file_name() != "has-events" {
                std::fs::copy(file.path(), data.join(file.file_name())).map_err(said)?;
            }
        }
        let (address, data) = (free_address(), data.display().to_string());
        let mut command = program(self.command.get_program().to_str().unwrap(), &[]);
        command.args(self.command.get_args().map(|word| match word.to_str().unwrap() {
            word if word == self.address => &*address,
            word if word == self.data => &*data,
            word => word,
        }));
        command.envs(self.command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        Ok(Self { node: Node::new(command, &address), data })
    }

    /// Starts it with these variables, and waits until it is ready.
    pub async fn start(&mut self, variables: &[(&str, String)]) -> Result<()> {
        self.launch(variables).map_err(said)?;
        let probe = Handfast::builder(&self.url).build().map_err(said)?;
        let until = Instant::now() + PATIENCE;
        let pauses = Pauses::start();
        while let Err(why) = probe.ready().await {
            let ended = self.process().ended().map_err(said)?;
            if ended.is_some() || Instant::now() > until {
                return Err(format!("{} is not ready: {why}, {ended:?}", self.url));
            }
            pauses.wait().await;
        }
        Ok(())
    }

    pub fn pid(&mut self) -> Pid {
        self.process().pid()
    }

    /// Waits until SIGKILL ends it.
    pub async fn died(&mut self) -> Result<()> {
        let status = self.ended().await?;
        match status.signal() {
            Some(signal) if signal == Signal::KILL.as_raw() => Ok(()),
            _ => Err(format!("{} ended by itself: {status}", self.url)),
        }
    }

    /// Waits until SIGSTOP has paused it.
    pub async fn paused(&mut self) -> Result<()> {
        let file = format!("/proc/{}/stat", self.pid().as_raw_nonzero());
        // The state follows the name, which is in brackets.
        until(async || match std::fs::read_to_string(&file).map_err(said)?.contains(") T ") {
            true => Ok(()),
            false => Err(format!("{} is not paused", self.url)),
        })
        .await
    }

    /// Waits until it ends.
    pub async fn ended(&mut self) -> Result<ExitStatus> {
        let until = Instant::now() + REACHED_WITHIN;
        loop {
            match self.process().ended().map_err(said)? {
                Some(status) => return Ok(status),
                None if Instant::now() > until => return Err(format!("{} did not end", self.url)),
                None => tokio::time::sleep(BETWEEN_LOOKS).await,
            }
        }
    }

    /// Its data directory.
    pub fn data(&self) -> String {
        self.data.clone()
    }

    pub fn signal(&mut self, signal: Signal) {
        self.process().signal(signal).unwrap();
    }

    /// The end of what it wrote, over all its lives.
    pub fn said(&self) -> String {
        self.log_tail()
    }
}

impl Deref for Process {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.node
    }
}
