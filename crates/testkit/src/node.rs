//! A node, shard, proxy or service that a test kills and starts again.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    process::{Command, Stdio},
};

use crate::{PATIENCE, Process, http, within};

/// How many lines of the log explain a failure.
const TAIL_LINES: usize = 40;

/// A server on the loopback interface, with its log. Dropping it kills it.
#[derive(Debug)]
pub struct Node {
    /// Its host and port.
    pub address: String,
    /// The same with `http://`.
    pub url: String,
    /// A change applies from the next start on.
    pub command: Command,
    process: Option<Process>,
    /// Both outputs of all its starts.
    log: File,
}

impl Node {
    /// A server that is not started yet, and whose command names this address.
    pub fn new(mut command: Command, address: &str) -> Self {
        let log = tempfile::tempfile().expect("a temporary file can be made");
        let output = || log.try_clone().expect("a file can be shared");
        command.stdin(Stdio::null()).stdout(output()).stderr(output());
        Self {
            address: address.into(),
            url: format!("http://{address}"),
            command,
            process: None,
            log,
        }
    }

    /// Starts `handfast`, and takes the address from its log. A proxy gets its admin address.
    #[track_caller]
    pub fn start(command: Command) -> Self {
        Self::try_start(command).unwrap_or_else(|log| panic!("it has not started:\n{log}"))
    }

    /// The same, but a server that ends before it listens returns its log.
    pub fn try_start(command: Command) -> Result<Self, String> {
        let mut node = Self::new(command, "");
        node.restart().map(|()| node)
    }

    /// Kills `handfast` if it runs, starts it, and waits until it logs its address. The error is
    /// its log.
    pub fn restart(&mut self) -> Result<(), String> {
        self.kill();
        let (old_length, mut address) = (self.log().len(), None);
        self.launch(&[]).map_err(|error| error.to_string())?;
        let is_in_time = within(PATIENCE, || {
            let has_ended = !matches!(self.process().ended(), Ok(None));
            address = logged_address(&self.log()[old_length..]);
            address.is_some() || has_ended
        });
        assert!(is_in_time, "it neither listens nor ends:\n{}", self.log_tail());
        self.address = address.ok_or_else(|| self.log())?;
        self.url = format!("http://{}", self.address);
        Ok(())
    }

    /// Kills it if it runs, and starts it without waiting. The variables apply to this start only.
    pub fn launch(&mut self, variables: &[(&str, String)]) -> io::Result<()> {
        self.kill();
        let lasting = self.command.get_envs().filter_map(|(name, value)| Some((name, value?)));
        let lasting: Vec<_> = lasting.map(|(name, it)| (name.to_owned(), it.to_owned())).collect();
        let process = Process::spawn(self.command.envs(variables.iter().cloned()));
        for (name, _) in variables {
            self.command.env_remove(name);
        }
        self.command.envs(lasting);
        self.process = Some(process?);
        Ok(())
    }

    /// Sends SIGKILL, and waits for its end.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// The process of its last start.
    #[track_caller]
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("it was started")
    }

    /// Sends one request, such as `GET /readyz`.
    pub fn send(&self, call: &str, body: &str) -> io::Result<http::Response> {
        http::send(&self.address, call, &[], body)
    }

    /// Whether `/readyz` says so.
    pub fn is_ready(&self) -> bool {
        self.send("GET /readyz", "").is_ok_and(|response| response.status == 200)
    }

    /// All that it has written.
    pub fn log(&self) -> String {
        // The server shares the file's position, so a read must not move it.
        let mut bytes = vec![0; self.log.metadata().map_or(0, |file| file.len() as usize)];
        self.log.read_exact_at(&mut bytes, 0).expect("the log only grows");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The last lines of its log, indented, and without those about `/readyz`.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().filter(|line| !line.contains("/readyz")).collect();
        let tail = &lines[lines.len().saturating_sub(TAIL_LINES)..];
        tail.iter().map(|line| format!("    {line}\n")).collect()
    }
}

/// The last address in the first complete line that says where the server listens.
fn logged_address(log: &str) -> Option<String> {
    let mut lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let line = lines.find(|line| line.contains("listening") || line.contains("listens"))?;
    let port = line.rsplit_once("127.0.0.1:")?.1.split(|c: char| !c.is_ascii_digit()).next()?;
    Some(format!("127.0.0.1:{port}"))
}
