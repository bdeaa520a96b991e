//! The time from a start to the run's first step, under light traffic.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use super::{
    database::{Database, start_request},
    line,
};
use crate::{
    Args, Line, Result,
    link::Link,
    median,
    orders::{self, Shop, Starts, Wait},
    saga::{Gid, WARM_UP_SECONDS, stored::customer},
};

const CALLERS: usize = 8;
/// A caller's pauses are up to this long, so all callers make about 200 starts a second.
const PAUSE_MAX_US: u64 = 80_000;

#[derive(Clone, Copy)]
enum Way {
    Row,
    Direct,
}

pub async fn compare(args: &Args) -> Result<Line> {
    let mut database = Database::create(args, "latency").await?;
    let shop = database.start_shop(args).await?;
    let mut medians = [Vec::new(), Vec::new()];
    for _ in 0..args.rounds {
        // The node has slowed its reads down while the table had no traffic.
        round(&shop, &database.url, Way::Row, WARM_UP_SECONDS).await?;
        for (way, medians) in [Way::Row, Way::Direct].into_iter().zip(&mut medians) {
            medians.push(round(&shop, &database.url, way, args.seconds).await?);
        }
    }
    database.until_empty().await?;
    drop(shop);
    database.remove().await?;
    let [row, direct] = medians.map(median);
    let what = format!("from a commit to the first step ({:+.1} ms)", row - direct);
    Ok(line(args, &what, [row, direct], "ms p50, against a direct start", "+ 20 ms"))
}

/// Returns the median, in ms. A time begins before the `COMMIT` or the request is sent.
async fn round(shop: &Shop, url: &str, way: Way, seconds: f64) -> Result<f64> {
    let start_clock = |number| {
        if let Some(ledger) = &mut *shop.service.ledger() {
            ledger.started_at.insert(number, Instant::now());
        }
    };
    let callers = (0..CALLERS).map(async |caller| {
        let mut link = Link::connect(url).await?;
        let mut connection = shop.site.connect(caller).await?;
        let until = Instant::now() + Duration::from_secs_f64(seconds);
        let mut runs = 0;
        while Instant::now() < until {
            let number = Gid::next(caller).number;
            tokio::time::sleep(pause(number)).await;
            match way {
                Way::Row => {
                    let request = start_request(&orders::gid(number), &customer(number));
                    let insert =
                        format!("INSERT INTO handfast_outbox (request) VALUES ('{request}')");
                    link.send_list(&["BEGIN".into(), insert]).await?;
                    start_clock(number);
                    link.send("COMMIT").await?;
                }
                Way::Direct => {
                    start_clock(number);
                    let starts = Starts { wait: Wait::Stored, ..Starts::PLAIN };
                    starts.send(&mut connection, number).await?;
                }
            }
            runs += 1;
        }
        Result::<u64>::Ok(runs)
    });
    let runs = try_join_all(callers).await?.iter().sum();
    Ok(median(shop.finish(runs).await?.latencies_ms))
}

/// Irregular, so that the starts do not keep step with the node's reads.
fn pause(number: u64) -> Duration {
    Duration::from_micros((number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % PAUSE_MAX_US)
}
