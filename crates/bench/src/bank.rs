//! The accounts between which the benchmarks move money, and the check of their books.

use std::time::{Duration, Instant};

use crate::{Result, link::Link};

/// The number of accounts at each resource. Their ids begin at 1.
pub const ACCOUNTS: u64 = 10_000;

/// Creates the table `account`, with empty accounts.
pub async fn open_accounts(link: &mut Link) -> Result<()> {
    let rows: Vec<_> = (1..=ACCOUNTS).map(|id| format!("({id}, 0)")).collect();
    link.send("CREATE TABLE account (id bigint PRIMARY KEY, balance bigint NOT NULL)").await?;
    link.send(&format!("INSERT INTO account VALUES {}", rows.join(","))).await?;
    if link.is_postgres() {
        link.send("ANALYZE account").await?;
    }
    Ok(())
}

/// The sum of all balances.
pub async fn total(link: &mut Link) -> Result<i64> {
    Ok(link.send("SELECT concat(sum(balance)) FROM account").await?.unwrap_or_default().parse()?)
}

/// Fails unless the books have the sum that the callers expect.
pub fn check_total(found: i64, expected: i64) -> Result<()> {
    match found == expected {
        true => Ok(()),
        false => Err(format!("the books say {found}, the callers {expected}").into()),
    }
}

/// Repeats a check until it succeeds, for up to 10 seconds: the last commits may be on their way.
pub async fn eventually(mut check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    loop {
        match check().await {
            Err(_) if start.elapsed() < Duration::from_secs(10) => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            result => return result,
        }
    }
}
