//! The same for sessions under leased names, which the node or either database decides.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::{
    ACCOUNTS, Answers, Application, BETWEEN_TRIES, Case, NEVER_MS, Result, SETTLED_WITHIN, Stop,
    said, unlocked, with_databases,
};

const DECIDERS: [&str; 3] = ["node", "debit", "credit"];
/// The shortest that a lease has.
const DEADLINE_MS: u64 = 4_000;

/// Who decides, and the points of the node. Where a database decides, the node only records it.
#[rustfmt::skip]
const POINTS: [(&str, &[&str]); 2] = [
    ("node", &[
        "before_sync", "after_sync", "before_reply", "before_commit.0", "after_commit.1",
        "before_flush",
    ]),
    ("debit", &["before_sync", "after_sync"]),
];

#[test]
fn a_leased_transfer_commits_wherever_the_node_dies() {
    with_databases(async |world| {
        for (decider, points) in POINTS {
            for point in points {
                let mut case = Case::new(world)?;
                let ended = node_dies(&mut case, decider, point).await;
                ended.map_err(|why| format!("{decider}, {point}: {why}\n{}", case.said()))?;
            }
        }
        Ok(())
    });
}

#[test]
fn a_leased_transfer_is_whole_and_unlocked_wherever_the_application_dies_or_pauses() {
    with_databases(async |world| {
        let mut case = Case::new(world)?;
        let ended = application_stops(&mut case).await;
        ended.map_err(|why| format!("{why}\n{}", case.said()))
    });
}

async fn open(case: &mut Case<'_>) -> Result<()> {
    case.node.arg(["--set", "resources.debit.may_decide=true"]);
    case.node.arg(["--set", "resources.credit.may_decide=true"]);
    case.open().await
}

async fn node_dies(case: &mut Case<'_>, decider: &str, point: &str) -> Result<()> {
    open(case).await?;
    case.node.start(&[("HANDFAST_KILL_AT", point.into())]).await?;
    let application = Application::start(case, ("t", 0), NEVER_MS, decider, None)?;
    case.node.died().await?;
    case.node.start(&[]).await?;
    let (commits, output) = application.ends().await?;
    is_shown(case, &output, true).await?;
    case.settled(Instant::now()).await?;
    case.check(&Answers::from([("t".into(), commits)])).await
}

async fn application_stops(case: &mut Case<'_>) -> Result<()> {
    open(case).await?;
    case.node.start(&[]).await?;
    let (mut answers, mut all) = (Answers::new(), Vec::new());
    for decider in DECIDERS {
        let whole = Application::start(case, (decider, 0), NEVER_MS, decider, None)?;
        answers.insert(decider.into(), true);
        let stops = whole.ends_with(true).await?;
        // Between two statements of the work, nothing is new.
        let is_new = |at: &usize| !stops[at - 1].starts_with("work") || stops[*at] != stops[at - 1];
        for at in (1..=stops.len()).filter(is_new) {
            all.extend([false, true].map(|pauses| (decider, Stop { at, pauses })));
        }
    }
    let case = &*case;
    // Each account has one application at a time.
    let of_account = async |account: i64| {
        let mut answers = Vec::new();
        for (decider, stop) in all.iter().skip(account as usize).step_by(ACCOUNTS as usize) {
            let name = format!("{decider}-{}-{}", stop.at, stop.pauses);
            let commits = stops_at(case, (&name, account), decider, *stop).await;
            answers.push((name.clone(), commits.map_err(|why| format!("{name}: {why}"))?));
        }
        Ok::<_, String>(answers)
    };
    answers.extend(try_join_all((0..ACCOUNTS).map(of_account)).await?.into_iter().flatten());
    case.settled(Instant::now()).await?;
    case.check(&answers).await
}

/// Returns whether the transfer has committed, by the books while the application is away.
async fn stops_at(
    case: &Case<'_>,
    (name, account): (&str, i64),
    decider: &str,
    stop: Stop,
) -> Result<bool> {
    let mut application =
        Application::start(case, (name, account), DEADLINE_MS, decider, Some(stop))?;
    // On a busy machine, the deadline may pass before the stop.
    let has_stopped = application.stops().await?;
    // Its lease may have come late, and the node ends many at once.
    unlocked(case, account, Instant::now() + 4 * Duration::from_millis(DEADLINE_MS)).await?;
    let has_committed = case.banks[0].books().await?.entries.contains_key(name);
    if has_stopped && !stop.pauses {
        let output = application.0.wait_with_output().await.map_err(said)?.stdout;
        is_shown(case, &String::from_utf8_lossy(&output), has_committed).await?;
        return Ok(has_committed);
    }
    if has_stopped {
        application.wake()?;
    }
    // One that had locked nothing yet may still be in time.
    let output = application.0.wait_with_output().await.map_err(said)?.stdout;
    let output = String::from_utf8_lossy(&output);
    let is_told = output.ends_with("told: committed\n");
    if has_committed && !is_told {
        return Err(format!("it has committed, but:\n{output}"));
    }
    unlocked(case, account, Instant::now()).await?;
    is_shown(case, &output, is_told).await.map(|()| is_told)
}

/// The node shows a commit if there was one, and never otherwise.
async fn is_shown(case: &Case<'_>, output: &str, has_committed: bool) -> Result<()> {
    let gid = output.lines().find_map(|line| line.strip_prefix("gid: ")).ok_or("no gid")?;
    let since = Instant::now();
    loop {
        let shown = case.hf.wait(gid, Duration::ZERO).await;
        if shown.as_ref().is_ok_and(|outcome| outcome.is_committed()) == has_committed {
            return Ok(());
        }
        if !has_committed || since.elapsed() > SETTLED_WITHIN {
            return Err(format!("committed is {has_committed}, but the node shows {shown:?}"));
        }
        sleep(BETWEEN_TRIES).await;
    }
}
