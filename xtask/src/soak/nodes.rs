//! The nodes' processes and clocks.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::atomic::Ordering,
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use handfast_testkit::{Process, Signal, http::header};
use serde_json::Value;
use xtask::{
    Result,
    process::{Interrupt, output},
};

use super::{
    http,
    load::Load,
    network::Place,
    wait_for,
    world::{self, World},
};

/// The nodes at the start, and the fewest at any time.
pub const FEWEST: usize = 3;
/// The most nodes.
pub const MOST: usize = 5;
/// The loader replaces `$LIB`, as it does for the program `faketime`.
const FAKETIME: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";
/// How long a load balancer lets connections arrive that it had begun to make.
const DRAIN: Duration = Duration::from_millis(600);

/// A place for a node, and its process if it has one.
pub struct Node {
    pub place: Place,
    process: Option<FakeClockProcess>,
}

struct FakeClockProcess(Process);

impl Drop for FakeClockProcess {
    fn drop(&mut self) {
        // libfaketime leaves these behind if its process is killed.
        for name in ["faketime_shm", "sem.faketime_sem"] {
            let _ = fs::remove_file(format!("/dev/shm/{name}_{}", self.0.pid().as_raw_nonzero()));
        }
    }
}

/// All nodes. They end with the thread that starts them.
pub struct Nodes<'a> {
    pub all: Vec<Node>,
    /// The program with which nodes start from now on.
    pub binary: PathBuf,
    pub store_port: u16,
    directory: &'a Path,
    load: &'a Load,
    interrupt: &'a Interrupt,
}

impl<'a> Nodes<'a> {
    /// Starts the first nodes: one with the right time, one that is ahead, and one that is behind.
    pub fn start(
        world: &World,
        load: &'a Load,
        binary: &Path,
        directory: &'a Path,
        interrupt: &'a Interrupt,
    ) -> Result<Self> {
        let retention = load.retention.map(|kept| format!("retention_ms = {}\n", kept.as_millis()));
        let settings = retention.unwrap_or_default() + &world.settings();
        fs::write(directory.join("handfast.toml"), settings)?;
        let node =
            |index| Ok(Node { place: Place::new(index as u8 + 2, interrupt)?, process: None });
        let all = (0..MOST).map(node).collect::<Result<_>>()?;
        let (binary, store_port) = (binary.into(), world::port(&world.store)?);
        let mut nodes = Self { all, binary, store_port, directory, load, interrupt };
        for (index, minutes) in [0, 4, -3].into_iter().enumerate() {
            nodes.start_one(index, minutes)?;
        }
        Ok(nodes)
    }

    /// The indexes of those that run.
    pub fn running(&self) -> Vec<usize> {
        (0..MOST).filter(|index| self.all[*index].process.is_some()).collect()
    }

    /// The index of the owner, if a node says that it is.
    pub fn owner(&self) -> Option<usize> {
        self.running().into_iter().find(|index| {
            let status = http::get(self.all[*index].place.address(), "/v1/cluster");
            status.is_ok_and(|status| status.body["role"] == "owner")
        })
    }

    /// Starts a node whose clock is so many minutes ahead, and sends it load when it is ready.
    pub fn start_one(&mut self, index: usize, minutes: i64) -> Result<()> {
        let Node { place, process } = &mut self.all[index];
        let (number, address) = (place.number, place.address());
        let log = self.directory.join(format!("node-{number}.log"));
        let log = File::options().create(true).append(true).open(log)?;
        let mut serve = place.command("env");
        // Without the settings and proxies of whoever runs this.
        serve.arg("--ignore-environment");
        if minutes != 0 {
            serve.args([format!("LD_PRELOAD={FAKETIME}"), format!("FAKETIME={minutes:+}m")]);
            serve.args(["FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_FORCE_MONOTONIC_FIX=0"]);
        }
        serve.arg(&self.binary).args(["serve", "--listen", &address.to_string(), "--config"]);
        serve.arg(self.directory.join("handfast.toml"));
        serve.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let process =
            process.insert(FakeClockProcess(Process::spawn_group(&mut serve, Signal::KILL)?));
        let ready = wait_for(self.interrupt, || match process.0.ended()? {
            Some(status) => Ok(Err(format!("node {number} has ended at its start: {status}"))),
            None => http::get(address, "/readyz").map(Ok),
        })??;
        if minutes_ahead(&ready.head) != Some(minutes) {
            return Err(format!("the clock of node {number} is not {minutes:+} minutes off").into());
        }
        let mut nodes = self.load.nodes.lock();
        if !nodes.contains(&(number, address)) {
            nodes.push((number, address));
        }
        Ok(())
    }

    /// Sends a signal to a node.
    pub fn signal(&self, index: usize, signal: Signal) -> Result<()> {
        let process = self.all[index].process.as_ref().ok_or("the node does not run")?;
        Ok(process.0.signal(signal)?)
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.all[index].process = None;
    }

    /// Stops a node as an operator would, and waits for its end.
    pub fn stop(&mut self, index: usize) -> Result<()> {
        let number = self.all[index].place.number;
        self.load.nodes.lock().retain(|(other, _)| *other != number);
        thread::sleep(DRAIN);
        self.signal(index, Signal::TERM)?;
        let mut process = self.all[index].process.take().ok_or("the node does not run")?;
        let ended = || Ok(process.0.ended()?.ok_or(format!("node {number} does not stop"))?);
        match wait_for(self.interrupt, ended)? {
            status if status.success() => Ok(()),
            status => Err(format!("node {number} has stopped with {status}").into()),
        }
    }

    /// Runs `handfast cluster spread`.
    pub fn spread(&self) -> Result<()> {
        let (_, node) = *self.load.nodes.lock().first().ok_or("there is no node")?;
        let mut spread = Command::new(&self.binary);
        spread.env_clear().env("HANDFAST_SERVER", format!("http://{node}"));
        output(spread.args(["cluster", "spread"]))?;
        wait_for(self.interrupt, || self.check_ready().and_then(|()| self.check_shares()))?;
        self.load.is_spread.store(true, Ordering::SeqCst);
        Ok(())
    }

    /// Fails if a node is not ready.
    pub fn check_ready(&self) -> Result<()> {
        let ready = |index: usize| http::get(self.all[index].place.address(), "/readyz").map(drop);
        self.running().into_iter().try_for_each(ready)?;
        if !self.load.is_spread.load(Ordering::SeqCst) {
            return Ok(());
        }
        self.check_shares()
    }

    /// Fails unless all blocks are held, and every node has some.
    fn check_shares(&self) -> Result<()> {
        let status = self.load.ask("GET /v1/cluster", &Value::Null)?.body;
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let holders = nodes.filter(|node| node["share"]["blocks"].as_u64() > Some(0)).count();
        match status["free_blocks"] == 0 && holders == self.running().len() {
            true => Ok(()),
            false => Err(format!("not every node has its share: {status}").into()),
        }
    }

    /// Fails if a node has ended by itself.
    pub fn check_alive(&mut self) -> Result<()> {
        for Node { place, process } in &mut self.all {
            if let Some(status) = process.as_mut().map(|it| it.0.ended()).transpose()?.flatten() {
                return Err(format!("node {} has ended by itself: {status}", place.number).into());
            }
        }
        Ok(())
    }
}

/// How far the header `Date` is ahead, in whole minutes of less than half an hour.
fn minutes_ahead(head: &str) -> Option<i64> {
    let mut time = header(head, "date")?.split(' ').nth(4)?.split(':').skip(1);
    let theirs = time.next()?.parse::<i64>().ok()? * 60 + time.next()?.parse::<i64>().ok()?;
    let ours = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs() as i64;
    Some((theirs - ours + 1_830).rem_euclid(3_600) / 60 - 30)
}
