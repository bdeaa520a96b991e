//! Child processes that never outlive this program.

use std::{
    io::{BufRead, BufReader, Read},
    process::{Command, ExitStatus, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use handfast_testkit::{Process, Signal};

use crate::Result;

/// How long the descendants of a process may take to close its output.
const GRACE: Duration = Duration::from_secs(5);
/// How often a wait looks at the clock and at Ctrl-C.
const TICK: Duration = Duration::from_millis(50);

/// Set by Ctrl-C, SIGTERM or SIGHUP. All code that waits checks it and returns an error, so that
/// `Drop` stops and removes everything. The default value is never set.
#[derive(Clone, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Starts to listen.
    pub fn listen() -> Result<Self> {
        let flag = Arc::new(AtomicBool::new(false));
        for signal in
            [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM, signal_hook::consts::SIGHUP]
        {
            signal_hook::flag::register(signal, Arc::clone(&flag))?;
        }
        Ok(Self(flag))
    }

    /// Acts as a signal does, to end what other threads wait for.
    pub fn raise(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    /// Fails if a signal has come.
    pub fn check(&self) -> Result<()> {
        if self.0.load(Ordering::SeqCst) { Err("interrupted".into()) } else { Ok(()) }
    }

    /// Waits for a signal, or until `wanted` returns false.
    pub fn wait_while(&self, mut wanted: impl FnMut() -> bool) {
        while self.check().is_ok() && wanted() {
            thread::sleep(TICK);
        }
    }
}

/// Which of its two outputs a process wrote a line to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    /// The standard output.
    Out,
    /// The standard error.
    Err,
}

/// Runs a command to its end, and passes on every line that it writes, in order of arrival.
///
/// Fails if it was interrupted or took longer than `limit`; the whole group is killed then.
pub fn follow(
    command: &mut Command,
    interrupt: &Interrupt,
    limit: Duration,
    mut line: impl FnMut(Stream, &str),
) -> Result<ExitStatus> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = Process::spawn_group(command, Signal::TERM)?;
    let (sender, lines) = mpsc::sync_channel(1024);
    forward(running.child.stdout.take().expect("piped above"), Stream::Out, sender.clone());
    forward(running.child.stderr.take().expect("piped above"), Stream::Err, sender);

    let started = Instant::now();
    let mut drained_by = None;
    loop {
        interrupt.check()?;
        if started.elapsed() > limit {
            return Err(format!("still running after {} s: killed", limit.as_secs()).into());
        }
        match lines.recv_timeout(TICK) {
            Ok((stream, text)) => line(stream, &text),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            // A descendant that still runs may hold the pipe open; it is killed with the group.
            Err(mpsc::RecvTimeoutError::Timeout) if running.ended()?.is_some() => {
                if *drained_by.get_or_insert_with(|| Instant::now() + GRACE) < Instant::now() {
                    break;
                }
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {}
        }
    }
    interrupt.wait_while(|| matches!(running.ended(), Ok(None)) && started.elapsed() < limit);
    running.ended()?.ok_or_else(|| "did not end: killed".into())
}

fn forward(
    from: impl Read + Send + 'static,
    stream: Stream,
    to: mpsc::SyncSender<(Stream, String)>,
) {
    thread::spawn(move || {
        for line in BufReader::new(from).split(b'\n') {
            let Ok(line) = line else { break };
            // A closed channel means that the lines are not needed any more.
            if to.send((stream, String::from_utf8_lossy(&line).into_owned())).is_err() {
                break;
            }
        }
    });
}

/// Runs a command and returns what it wrote to its standard output; its standard error is part of
/// the failure.
pub fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let done = command.stdin(Stdio::null()).output().map_err(|error| format!("{name}: {error}"))?;
    if done.status.success() {
        Ok(String::from_utf8(done.stdout)?)
    } else {
        let said = String::from_utf8_lossy(&done.stderr);
        Err(format!("{name}: {}: {}", done.status, said.trim()).into())
    }
}
