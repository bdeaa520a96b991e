//! The command of `lock run` or `cut`, with all that it starts: a process group of its own.
//!
//! Their exit codes are those of `timeout`, `env` and shells: 124 if the command was stopped, 125
//! if it was not begun, 126 and 127 if it cannot be run, 128 and the signal's number if a signal
//! ended it.

mod signals;
mod terminal;

use std::{
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    process::{ChildStdin, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::{
    io::Errno,
    process::{
        Pid, Signal, WaitOptions, WaitStatus, kill_current_process_group, kill_process_group,
        test_kill_process_group, wait,
    },
};

pub use self::signals::Signals;
use self::terminal::Terminal;
use crate::{exit::Failure, output::Output};

pub const STOPPED: u8 = 124;
const NOT_BEGUN: u8 = 125;
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

/// How long killed processes may take to end. Those of other users cannot be killed.
const KILLED_WITHIN: Duration = Duration::from_secs(5);
/// Reads the number of a group. Kills the group if its input ends without a second line.
const WATCHDOG: &str = r#"read -r group && { read -r _ || kill -s KILL -- "-$group"; }"#;

/// Ends this process with the command's own status, which is none of this program's exit codes.
pub fn exit(ended: Result<u8, Failure>, output: &Output) -> ! {
    let code = ended.unwrap_or_else(|failure| {
        output.failure(&failure);
        NOT_BEGUN
    });
    std::process::exit(code.into())
}

pub struct Job {
    /// The process of the command, and its group.
    id: Pid,
    /// The command's exit status, when it has ended. Other processes may still run.
    code: Option<u8>,
    terminal: Option<Terminal>,
    /// Whether it is stopped until it gets the terminal.
    needs_terminal: bool,
    /// Whether a signal that asks it to end was forwarded.
    is_told_to_end: bool,
    /// The signal by which a key of the terminal, such as Ctrl-C, has ended it.
    typed: Option<Signal>,
    /// The input of a process that kills the job if this process dies, even by SIGKILL.
    watchdog: Option<ChildStdin>,
}

impl Job {
    /// How often [`poll`](Self::poll) must be called.
    const POLL: Duration = Duration::from_millis(50);

    /// If the command cannot be run, says so, and returns the exit status for that.
    pub fn start(command: Command, output: &Output) -> Result<Self, u8> {
        let program = command.get_program().to_string_lossy().into_owned();
        Self::spawn(command).map_err(|error| {
            output.talk(&format!("error: failed to run {program}: {error}"));
            if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
        })
    }

    /// Waits until all its processes have ended, and returns the command's exit status; or until
    /// `stop` comes first.
    pub async fn watch<T>(
        &mut self,
        signals: &mut Signals,
        stop: impl Future<Output = T>,
        output: &Output,
    ) -> Result<u8, T> {
        let mut stop = std::pin::pin!(stop);
        loop {
            if let Some(code) = self.poll(output) {
                return Ok(code);
            }
            tokio::select! {
                why = &mut stop => return Err(why),
                signal = signals.next() => match signal {
                    Signal::CHILD | Signal::TSTP => {}
                    signal => self.signal(signal),
                },
                // No signal tells that a process group is empty, or is in the foreground again.
                () = tokio::time::sleep(Self::POLL) => {}
            }
        }
    }

    fn spawn(mut command: Command) -> io::Result<Self> {
        // Orphans become children of this process. Otherwise they would stay in the group after
        // their end if process 1 does not wait for them, as in many containers.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let mut watchdog = watchdog();
        let id = Pid::from_child(&command.process_group(0).spawn()?);
        if let Some(watchdog) = &mut watchdog {
            let _ = watchdog.write_all(format!("{}\n", id.as_raw_nonzero()).as_bytes());
        }
        // This process must go on renewing the lease while it is in the background.
        signals::ignore(Signal::TTOU);
        signals::ignore(Signal::TTIN);
        let mut terminal = Terminal::open();
        if !Terminal::is_shared() && terminal.as_mut().is_some_and(|terminal| terminal.lend(id)) {
            // It is stopped if it has used the terminal already.
            let _ = kill_process_group(id, Signal::CONT);
        }
        let (needs_terminal, is_told_to_end) = (false, false);
        Ok(Self { id, code: None, terminal, needs_terminal, is_told_to_end, typed: None, watchdog })
    }

    /// Handles what has happened to its processes. Returns the command's exit status when the group
    /// is empty.
    fn poll(&mut self, output: &Output) -> Option<u8> {
        let needed_terminal = self.needs_terminal;
        self.reap();
        if self.needs_terminal {
            if self.terminal.as_mut().is_some_and(|terminal| terminal.lend(self.id)) {
                self.needs_terminal = false;
                self.send(Signal::CONT);
            } else if !needed_terminal {
                output.talk("warning: the command waits for the terminal in the background: `fg`");
            }
        }
        let code = self.code.filter(|_| self.is_empty())?;
        self.finish();
        Some(code)
    }

    /// Forwards a signal to all its processes.
    fn signal(&mut self, signal: Signal) {
        self.send(signal);
        if Signals::ENDING.contains(&signal) {
            self.is_told_to_end = true;
            // A process that is stopped gets the signal only when it goes on.
            self.send(Signal::CONT);
        }
    }

    /// Kills all its processes, and waits for their end.
    pub async fn kill(mut self) {
        self.send(Signal::KILL);
        let begun = Instant::now();
        while !self.is_empty() && begun.elapsed() < KILLED_WITHIN {
            tokio::time::sleep(Self::POLL / 10).await;
            self.reap();
        }
        self.finish();
    }

    /// Whether somebody wanted it to end early.
    pub fn was_interrupted(&self) -> bool {
        self.is_told_to_end || self.typed.is_some()
    }

    /// Ctrl-C has reached only the job, if that had the terminal. This passes it on to the script
    /// that has started this process.
    pub fn interrupt_caller(&self) {
        if let Some(signal) = self.typed {
            let _ = kill_current_process_group(signal);
        }
    }

    fn reap(&mut self) {
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            match status.stopping_signal().and_then(Signal::from_named_raw) {
                Some(Signal::TTIN | Signal::TTOU) => self.needs_terminal = true,
                // Ctrl-Z would leave the lock held and the terminal without a reader.
                Some(Signal::TSTP) => self.send(Signal::CONT),
                None if child == self.id => self.ended(status),
                _ => {}
            }
        }
    }

    fn ended(&mut self, status: WaitStatus) {
        let signal = status.terminating_signal();
        let code = status.exit_status().or(signal.map(|signal| 128 + signal));
        self.code = Some(code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX));
        let had_terminal = self.terminal.as_mut().is_some_and(|it| it.take_back(signal.is_some()));
        let signal = signal.and_then(Signal::from_named_raw);
        let is_key = matches!(signal, Some(Signal::INT | Signal::QUIT));
        self.typed = signal.filter(|_| is_key && had_terminal && !self.is_told_to_end);
    }

    fn is_empty(&self) -> bool {
        test_kill_process_group(self.id) == Err(Errno::SRCH)
    }

    fn send(&self, signal: Signal) {
        // An error means that nobody is left who could get it.
        let _ = kill_process_group(self.id, signal);
    }

    /// Takes the terminal back, and dismisses the watchdog: the number of the group may be reused.
    fn finish(&mut self) {
        if let Some(terminal) = &mut self.terminal {
            terminal.take_back(false);
        }
        if let Some(mut watchdog) = self.watchdog.take() {
            let _ = watchdog.write_all(b"\n");
        }
    }
}

/// Starts the watchdog, in a group that no signal for the others reaches. `None` without a shell.
fn watchdog() -> Option<ChildStdin> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", WATCHDOG, "handfast-lock-watchdog"]).env_clear().process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.spawn().ok()?.stdin
}
