//! `handfast lock`: distributed locks.

mod guard;
mod page;
mod run;

use handfast_client::wire::{LockFilter, LockPage};

use super::client;
use crate::{
    args::{Lock, LockCommand},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(Lock { node, command }: Lock, output: &Output) -> Result<Exit, Failure> {
    match command {
        LockCommand::Run(args) => return run::run(&client(&node)?, args, output).await,
        LockCommand::Guard { system } => output.data(&guard::text(system), String::clone),
        LockCommand::Ls { prefix, contended } => {
            let hf = client(&node)?;
            let mut filter = LockFilter { prefix, contended, limit: Some(1_000), after: None };
            let mut all = LockPage::default();
            loop {
                let page = hf.list_locks(&filter).await?;
                all.locks.extend(page.locks);
                match page.next {
                    Some(next) => filter.after = Some(next),
                    None => break,
                }
            }
            output.data(&all, |all| page::list(&all.locks));
        }
        LockCommand::Show { name } => {
            output.data(&client(&node)?.get_lock(&name).await?, page::lock)
        }
        LockCommand::Waits => output.data(&client(&node)?.lock_waits().await?, page::waits),
        LockCommand::Release { name, reason, only } => {
            let lock = client(&node)?.release_lock(&name, only, &reason).await;
            let failed = |error| Failure::of_change(error, "it is released", "handfast lock show");
            output.data(&lock.map_err(failed)?, page::lock);
        }
    }
    Ok(Exit::Ok)
}
