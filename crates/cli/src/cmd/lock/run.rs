//! `handfast lock run`: a command that runs while a lock is held.

use std::{process::Command, time::Duration};

use handfast_client::{
    Handfast,
    lock::{Lease, system::NotGranted},
};
use tokio::time::{Instant, sleep};

use crate::{
    args::RunLocked,
    cmd::job::{self, Job, STOPPED, Signals},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(hf: &Handfast, args: RunLocked, output: &Output) -> Result<Exit, Failure> {
    job::exit(held(hf, args, output).await, output)
}

async fn held(hf: &Handfast, args: RunLocked, output: &Output) -> Result<u8, Failure> {
    let RunLocked { name, ttl, wait, conflict_exit_code, min_hold, mode, owner, command } = args;
    let usual = std::time::Duration::from_secs(600);
    let wait = wait.or(usual).or(min_hold.is_none().then_some(usual)).unwrap_or_default();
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
    let mut job = match Job::start(command, output) {
        Ok(job) => job,
        Err(code) => {
            drop(lease.release().await);
            return Ok(code);
        }
    };
    let code = match job.watch(&mut signals, lease.lost(), output).await {
        Ok(code) => code,
        Err(why) => {
            job.kill().await;
            output.talk(&format!(
                "error: lock {name} was lost, so the command was killed: {why}\n  \
                 try: look at what it has done before you run it again"
            ));
            return Ok(STOPPED);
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

/// Keeps the lock for a time, unless it is lost or this process is told to end.
async fn hold(lease: &Lease, time: Duration, signals: &mut Signals) {
    let told_to_end = async { while !Signals::ENDING.contains(&signals.next().await) {} };
    tokio::select! {
        () = sleep(time) => {}
        _ = lease.lost() => {}
        () = told_to_end => {}
    }
}
