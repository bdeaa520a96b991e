//! A child process that does not outlive its handle.

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::process::CommandExt as _,
    process::{Child, Command, ExitStatus},
    time::Duration,
};

use rustix::process::{
    Pid, Resource, Rlimit, Signal, getrlimit, kill_process, kill_process_group, setrlimit,
};

use crate::within;

/// How long the leader of a group may take to stop.
const GRACE: Duration = Duration::from_secs(5);

/// A command that finds the system's standard tools, such as `sh` and `cp`, with any `PATH`. So do
/// the programs that it starts.
pub fn system_command(program: impl AsRef<OsStr>) -> Command {
    let mut path = env::var_os("PATH").unwrap_or_default();
    path.push(if path.is_empty() { "/usr/bin:/bin" } else { ":/usr/bin:/bin" });
    let mut command = Command::new(program);
    command.env("PATH", path);
    command
}

/// Lets this process and its children open enough files for the tests. macOS begins with 256.
pub fn allow_many_files() -> io::Result<()> {
    const WANTED: u64 = 4096;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < WANTED) {
        let current = Some(limit.maximum.unwrap_or(WANTED).min(WANTED));
        setrlimit(Resource::Nofile, Rlimit { current, ..limit })?;
    }
    Ok(())
}

/// A running program. Dropping it kills the program, and waits for its end.
#[derive(Debug)]
pub struct Process {
    /// For its pipes, and to wait for it.
    pub child: Child,
    /// If it leads a group: the signal that it gets before the group is killed.
    stop_signal: Option<Signal>,
}

impl Process {
    /// Starts it in the caller's process group, so that it also ends when that group is killed.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let child = command.spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", command.get_program().display()))
        })?;
        Ok(Self { child, stop_signal: None })
    }

    /// Starts it in a group of its own, so that its descendants end with it. `stop_signal` ends it
    /// at once and cleanly.
    pub fn spawn_group(command: &mut Command, stop_signal: Signal) -> io::Result<Self> {
        let mut process = Self::spawn(command.process_group(0))?;
        process.stop_signal = Some(stop_signal);
        Ok(process)
    }

    /// Its process id.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(self.pid(), signal)?)
    }

    /// Its exit status, if it has ended.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error below means that the process has ended already.
        if let Some(stop_signal) = self.stop_signal {
            if matches!(self.ended(), Ok(None)) {
                let _ = self.signal(stop_signal);
                within(GRACE, || !matches!(self.ended(), Ok(None)));
            }
            let _ = kill_process_group(self.pid(), Signal::KILL);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
