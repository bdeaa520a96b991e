//! `handfast lock`: distributed locks.

mod guard;
mod page;
mod run;

use handfast_client::{
    Handfast,
    wire::{LockFilter, LockPage},
};

use super::{client, confirm};
use crate::{
    args::{Lock, LockCommand},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(Lock { node, command }: Lock, output: &Output) -> Result<Exit, Failure> {
    match command {
        LockCommand::Run(args) => return run::run(&client(&node)?, args, output).await,
        LockCommand::Guard { system } => output.data(&guard::text(system), String::clone),
        LockCommand::Ls { prefix, contended, limit } => {
            let filter = LockFilter { prefix, contended, limit: None, after: None };
            let all = list(&client(&node)?, filter, limit.most()).await?;
            output.data(&all, |all| page::list(&all.locks));
            if all.next.is_some() {
                output.talk("there may be more: use --all or a larger --limit");
            }
        }
        LockCommand::Show { name } => {
            output.data(&client(&node)?.get_lock(&name).await?, page::lock)
        }
        LockCommand::Waits => output.data(&client(&node)?.lock_waits().await?, page::waits),
        LockCommand::Release { name, reason, only, confirm } => {
            let hf = client(&node)?;
            let plan = async {
                let lock = hf.get_lock(&name).await?;
                let holders = lock.holders.len();
                Ok((lock, format!("release the lock {name} by force (holders: {holders})")))
            };
            if !confirm::proceeds(confirm, plan, output).await? {
                return Ok(Exit::Ok);
            }
            let lock = hf.release_lock(&name, only, &reason).await;
            let failed = |error| Failure::of_change(error, "it is released", "handfast lock show");
            output.data(&lock.map_err(failed)?, page::lock);
        }
    }
    Ok(Exit::Ok)
}

/// The first locks that pass a filter.
async fn list(hf: &Handfast, mut filter: LockFilter, most: usize) -> Result<LockPage, Failure> {
    let mut all = LockPage::default();
    loop {
        filter.limit = Some((most - all.locks.len()).min(1_000));
        let page = hf.list_locks(&filter).await?;
        all.locks.extend(page.locks);
        (all.next, filter.after) = (page.next.clone(), page.next);
        if all.next.is_none() || all.locks.len() >= most {
            return Ok(all);
        }
    }
}
