//! Runs a block again after a retryable abort, as `docs/reference/sessions.md#retries` describes.
//!
//! A try is opened only when the one before it is known to be aborted. So at most one commits,
//! whatever the number of callers. The node makes it wait for earlier undos, and limits the tries.

use std::{error::Error as StdError, time::Duration};

use sha2::{Digest as _, Sha256};

use super::block::{self, Opening};
use crate::{
    Error, Handfast, Open, Outcome, Ran,
    connection::backoff::Backoff,
    wire::{BeginTransaction, ListFilter},
};

pub(crate) const ATTEMPTS: u32 = 5;
/// After so many tries of others, the latest one is looked up.
const SKIP_EVERY: u32 = 8;
pub(crate) const TRIES_MAX: u32 = 9_999;
const GID_BYTES_MAX: usize = 64;
const FIRST_WAIT: Duration = Duration::from_millis(20);
const LONGEST_WAIT: Duration = Duration::from_secs(1);

pub(crate) async fn run<T, E: AsRef<dyn StdError + Send + Sync>>(
    handfast: Handfast,
    (mut begin, is_made): (BeginTransaction, bool),
    mut attempts: u32,
    block: impl AsyncFnOnce(&Open) -> Result<T, E> + Clone,
) -> Result<Ran<T, E>, Error> {
    let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT);
    let (key, mut opening) = block::open(&handfast, begin.clone(), is_made).await?;
    let mut number = 1_u32;
    loop {
        let is_own = !matches!(opening, Opening::Taken(_));
        let note = |open: &Open, error: &E| open.note_error(error.as_ref());
        let ran = opening.run(block.clone(), note).await;
        let Outcome::Aborted(abort) = &ran.outcome else { return Ok(ran) };
        attempts = attempts.saturating_sub(is_own.into());
        if is_own && (!abort.retryable || attempts == 0) {
            return Ok(ran);
        }
        // The block's value may hold a connection.
        drop(ran);
        if is_own {
            backoff.wait().await;
        }
        number += 1;
        if !is_own && number.is_multiple_of(SKIP_EVERY) {
            number = latest_try(&handfast, &key, number).await;
        }
        begin.gid = Some(gid_of_try(&key, number));
        (_, opening) = block::open(&handfast, begin.clone(), false).await?;
    }
}

/// The highest try that the node lists, from `number` on. All tries before that have aborted.
async fn latest_try(handfast: &Handfast, key: &str, number: u32) -> u32 {
    let prefix = gid_of_try(key, number).trim_end_matches(char::is_numeric).to_owned();
    let filter = ListFilter { prefix: Some(prefix.clone()), ..ListFilter::default() };
    // Without the list, the caller only takes longer.
    let Ok(page) = handfast.list(&filter).await else { return number };
    let listed = page.transactions.iter().filter_map(|line| {
        let listed = line.gid.strip_prefix(&prefix)?.parse().ok()?;
        (listed <= TRIES_MAX && gid_of_try(key, listed) == line.gid).then_some(listed)
    });
    listed.fold(number, u32::max)
}

/// The node has accepted `key` as a gid, so it is ASCII.
fn gid_of_try(key: &str, number: u32) -> String {
    let suffix = format!(":try{number}");
    let room = GID_BYTES_MAX - suffix.len();
    if key.len() <= room {
        return format!("{key}{suffix}");
    }
    let start: String = key.chars().take(33).collect();
    let hash: String = Sha256::digest(key)[..12].iter().map(|byte| format!("{byte:02x}")).collect();
    let short = format!("{start}-{hash}");
    format!("{short:.room$}{suffix}")
}
