//! A node, a shard or a service as a process, killed and started again over the same data.

use std::{
    fs::OpenOptions,
    os::unix::process::ExitStatusExt as _,
    path::Path,
    path::PathBuf,
    process::{ExitStatus, Stdio},
    time::Instant,
};

use handfast_client::Handfast;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::{PATIENCE, Pauses, REACHED_WITHIN, Result, said, until};
use crate::{HANDFAST, program};

/// Dropped, it is killed.
pub struct Process {
    program: &'static str,
    args: Vec<String>,
    /// Those of all its lives.
    variables: Vec<(&'static str, String)>,
    pub url: String,
    data: String,
    log: PathBuf,
    child: Option<Child>,
}

impl Process {
    /// A node or a shard, as the words say.
    pub fn new(directory: &Path, name: &str, words: &[&str]) -> Self {
        Self::of(HANDFAST, directory, name, words)
    }

    /// Of any program that takes `--listen` and `--data-dir`.
    pub fn of(program: &'static str, directory: &Path, name: &str, words: &[&str]) -> Self {
        let port = free_port();
        let listen = format!("127.0.0.1:{port}");
        let data = directory.join(name).to_str().unwrap().to_owned();
        let own = ["--listen", &listen, "--data-dir", &data];
        let args = [words, &own].concat().into_iter().map(str::to_owned).collect();
        let log = directory.join(format!("{name}.log"));
        let url = format!("http://{listen}");
        Self { program, args, variables: Vec::new(), url, data, log, child: None }
    }

    /// A node that has no data directory.
    pub fn without_data(directory: &Path, name: &str, words: &[&str]) -> Self {
        let mut process = Self::new(directory, name, words);
        process.args.truncate(process.args.len() - 2);
        process
    }

    /// Sets a variable for all its later starts.
    pub fn set(&mut self, name: &'static str, value: &str) {
        self.variables.push((name, value.into()));
    }

    /// Adds to its command line.
    pub fn arg(&mut self, words: [&str; 2]) {
        self.args.extend(words.map(str::to_owned));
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
        let listen = format!("127.0.0.1:{}", free_port());
        let data = data.to_str().unwrap().to_owned();
        let old = self.url.trim_start_matches("http://");
        let moved = |word: &String| match &**word {
            word if word == old => listen.clone(),
            word if word == self.data => data.clone(),
            word => word.into(),
        };
        let args = self.args.iter().map(moved).collect();
        let log = self.log.with_file_name(format!("{name}.log"));
        let url = format!("http://{listen}");
        let variables = self.variables.clone();
        Ok(Self { program: self.program, args, variables, url, data, log, child: None })
    }

    /// Starts it with these variables.
    pub fn launch(&mut self, variables: &[(&str, String)]) -> Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log).map_err(said)?;
        let args: Vec<&str> = self.args.iter().map(String::as_str).collect();
        let mut command = Command::from(program(self.program, &args));
        command.envs(self.variables.iter().cloned());
        command.envs(variables.iter().cloned()).kill_on_drop(true).stdin(Stdio::null());
        command.stdout(log.try_clone().map_err(said)?).stderr(log);
        self.child = Some(command.spawn().map_err(said)?);
        Ok(())
    }

    /// As [`Process::launch`], and waits until it is ready.
    pub async fn start(&mut self, variables: &[(&str, String)]) -> Result<()> {
        self.launch(variables)?;
        let probe = Handfast::builder(&self.url).build().map_err(said)?;
        let until = Instant::now() + PATIENCE;
        let pauses = Pauses::start();
        while let Err(why) = probe.ready().await {
            let ended = self.child().try_wait().map_err(said)?;
            if ended.is_some() || Instant::now() > until {
                return Err(format!("{} is not ready: {why}, {ended:?}", self.url));
            }
            pauses.wait().await;
        }
        Ok(())
    }

    pub fn pid(&mut self) -> Pid {
        let pid = self.child().id().expect("it runs");
        Pid::from_raw(pid.cast_signed()).expect("not zero")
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
        let ended = tokio::time::timeout(REACHED_WITHIN, self.child().wait()).await;
        ended.map_err(|_| format!("{} did not end", self.url))?.map_err(said)
    }

    /// Its data directory.
    pub fn data(&self) -> String {
        self.data.clone()
    }

    pub fn signal(&mut self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// What it wrote, over all its lives.
    pub fn said(&self) -> String {
        let text = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> =
            text.lines().rev().filter(|line| !line.contains("/readyz")).take(40).collect();
        lines.into_iter().rev().map(|line| format!("    {line}\n")).collect()
    }

    fn child(&mut self) -> &mut Child {
        self.child.as_mut().expect("it was started")
    }
}

/// A port that nobody listens on, and that no other test gets.
pub fn free_port() -> u16 {
    xtask::servers::free_port().unwrap()
}
