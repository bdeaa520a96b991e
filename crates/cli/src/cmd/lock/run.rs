//! `handfast lock run`: a command that runs while a lock is held.
//!
//! Its exit codes are those of `timeout`, `env` and shells: 124 if the command was stopped, 125 if
//! it was not begun, 126 and 127 if it cannot be run, 128 and the signal's number if a signal ended
//! it.

use std::{io::ErrorKind, process::Command, time::Duration};

use handfast_client::{
    Handfast,
    lock::{Lease, system::NotGranted},
};
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::{job::Job, signals::Signals};
use crate::{
    args::RunLocked,
    exit::{Exit, Failure},
    output::Output,
};

const LOST: u8 = 124;
const NOT_BEGUN: u8 = 125;
const CANNOT_RUN: u8 = 126;
const NOT_FOUND: u8 = 127;

pub async fn run(hf: &Handfast, args: RunLocked, output: &Output) -> Result<Exit, Failure> {
    let code = match held(hf, args, output).await {
        Ok(code) => code,
        Err(failure) => {
            output.failure(&failure);
            NOT_BEGUN
        }
    };
    // The command's own status, which is none of this program's exit codes.
    std::process::exit(code.into());
}

async fn held(hf: &Handfast, args: RunLocked, output: &Output) -> Result<u8, Failure> {
    let RunLocked { name, ttl, wait, conflict_exit_code, min_hold, mode, owner, command } = args;
    let mut lock = hf.lock(&name).ttl(ttl).wait(wait).mode(mode);
    if let Some(owner) = owner {
        lock = lock.owner(owner);
    }
    let lease = match (lock.acquire().await, conflict_exit_code) {
        (Ok(lease), _) => lease,
        // cron mails every output.
        (Err(NotGranted::Held(_) | NotGranted::Deadlock(_)), Some(0)) => return Ok(0),
        (Err(why @ (NotGranted::Held(_) | NotGranted::Deadlock(_))), Some(code)) => {
            output.failure(&Failure::new(Exit::No, why.to_string()));
            return Ok(code);
        }
        (Err(why), _) => return Err(Failure::new(Exit::No, why.to_string())),
    };
    let acquired = Instant::now();
    let (program, arguments) = command.split_first().expect("the command line requires it");
    let mut command = Command::new(program);
    command.args(arguments).env("HANDFAST_LOCK", &name);
    command.env("HANDFAST_FENCE", lease.token().to_string());
    let mut signals = Signals::listen().map_err(|e| Failure::new(Exit::Bug, e.to_string()))?;
    let mut job = match Job::start(command) {
        Ok(job) => job,
        Err(error) => {
            drop(lease.release().await);
            let program = program.to_string_lossy();
            output.talk(&format!("error: failed to run {program}: {error}"));
            return Ok(if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN });
        }
    };
    let code = match watch(&lease, &mut job, &mut signals, output).await {
        Ok(code) => code,
        Err(why) => {
            job.kill().await;
            output.talk(&format!(
                "error: lock {name} was lost, so the command was killed: {why}\n  \
                 try: look at what it has done before you run it again"
            ));
            return Ok(LOST);
        }
    };
    let rest = min_hold.unwrap_or_default().saturating_sub(acquired.elapsed());
    if !rest.is_zero() && !job.was_interrupted() {
        hold(&lease, rest, &mut signals).await;
    }
    if let Err(error) = lease.release().await {
        output.talk(&format!("warning: lock {name}: {error}"));
    }
    job.interrupt_caller();
    Ok(code)
}

/// Waits until all processes of the job have ended, and returns the command's exit status. The
/// error says why the lock was lost before that.
async fn watch(
    lease: &Lease,
    job: &mut Job,
    signals: &mut Signals,
    output: &Output,
) -> Result<u8, String> {
    loop {
        if let Some(code) = job.poll(output) {
            return Ok(code);
        }
        tokio::select! {
            why = lease.lost() => return Err(why),
            signal = signals.next() => match signal {
                Signal::CHILD | Signal::TSTP => {}
                signal => job.signal(signal),
            },
            // No signal tells that a process group is empty, or is in the foreground again.
            () = sleep(Job::POLL) => {}
        }
    }
}

/// Keeps the lock for a time, unless it is lost or this process is told to end.
async fn hold(lease: &Lease, time: Duration, signals: &mut Signals) {
    let told_to_end = async { while !Signals::ENDING.contains(&signals.next().await) {} };
    tokio::select! {
        () = sleep(time) => {}
        _ = lease.lost() => {}
        () = told_to_end => {}
    }
}
