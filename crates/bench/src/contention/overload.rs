//! Sagas, locks, keys and events with ten times the callers that give their highest rate.

use std::cell::Cell;

use handfast_client::wire;

use super::crowd::{self, Tally};
use crate::{
    Args, Line, Result,
    events::Client as _,
    keys, median,
    node::{self, Process},
    saga::{self, Connection},
};

/// The numbers of callers among which the best one is searched.
const CALLERS: [usize; 3] = [16, 64, 256];

/// Runs all measurements.
pub async fn run(args: &Args) -> Result<Vec<Line>> {
    let (dir, last) = (node::directory()?, Cell::new(0));
    let next = || last.replace(last.get() + 1);
    let service = saga::Service::start(1)?;
    let flags = ["--resource".into(), format!("noop=service+http://127.0.0.1:{}", service.port)];
    let node = Process::start(&args.binary, "serve", &dir.path().join("node"), &flags).await?;
    let (sagas, done) =
        compare(args, "sagas", &node, async |node, _| saga::one(node).await).await?;
    service.verify(done).await?;

    let lock = async |node: &mut Connection, caller| {
        let acquire = format!("/v1/locks/own-{caller}:acquire");
        let lease = node.post(&acquire, r#"{"ttl_ms":60000}"#.into()).await?;
        let lease: wire::Lease = serde_json::from_slice(&lease)?;
        node.delete(&format!("/v1/leases/{}", lease.lease)).await.map(drop)
    };
    let (locks, _) = compare(args, "locks", &node, lock).await?;

    let append = async |node: &mut Connection, caller| {
        let number = next();
        node.append(&format!("order-{caller}"), number..number + 1).await
    };
    let (events, done) = compare(args, "events", &node, append).await?;
    let mut stored = 0;
    let count = |_: &str, _: &str| {
        stored += 1;
        Ok(())
    };
    Connection::open(node.port).await?.read(count).await?;

    let orders = keys::Orders::start(None)?;
    let (data, flags) = (dir.path().join("proxy"), keys::flags(&orders));
    let proxy = Process::start(&args.binary, "proxy", &data, &flags).await?;
    let order = async |proxy: &mut Connection, _| keys::order(proxy, next()).await;
    let (keys, ordered) = compare(args, "keys", &proxy, order).await?;
    if (stored, orders.take_done()) != (done, ordered) {
        return Err("events or orders are not as many as were answered".into());
    }
    Ok(vec![sagas, locks, keys, events])
}

/// Returns the comparison, and the number of all successes.
async fn compare(
    args: &Args,
    what: &str,
    process: &Process,
    request: impl AsyncFn(&mut Connection, usize) -> Result<()>,
) -> Result<(Line, u64)> {
    eprintln!("contention: overload of {what} …");
    let tally = Tally::default();
    let rate = async |callers: usize| {
        let connections = crowd::connect(process.port, callers).await?;
        crowd::rate(connections, args.seconds, &tally, &request).await
    };
    let mut best = (0, 0.0);
    for callers in CALLERS {
        let rate = rate(callers).await?;
        best = if rate > best.1 { (callers, rate) } else { best };
    }
    let (mut few, mut many) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        few.push(rate(best.0).await?);
        many.push(rate(10 * best.0).await?);
    }
    let line = Line {
        what: format!(
            "{what}, {} callers against {}: {} failed",
            10 * best.0,
            best.0,
            tally.failed()
        ),
        ours: median(many),
        yardstick: median(few),
        unit: "successes/s, against the best number of callers",
        aim: "floor 0.8",
    };
    Ok((line, tally.done.get()))
}
