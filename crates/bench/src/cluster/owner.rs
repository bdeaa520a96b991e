//! The owner goes away under a load of transfers, which callers send to a standby.

use std::time::{Duration, Instant};

use handfast_client::wire::NodeRole;
use tokio::time::sleep;

use super::{
    bank::{Answer, Banks, Callers, Request},
    look_again,
    nodes::Nodes,
    store::Store,
};
use crate::{Args, Line, Result, median, saga::Held};

/// How long the load runs before the owner goes, and after the next has come.
const LOAD: Duration = Duration::from_millis(700);
/// What a dead owner has sent has arrived by then, and no other node has taken over yet.
const LAST_MESSAGES: Duration = Duration::from_millis(200);
/// How many kills may be needed for one that leaves a branch in doubt.
const KILLS_PER_ROUND: usize = 5;

/// From `kill -9` of the owner until no branch that it left is in doubt, while this many sagas are
/// open.
pub async fn kill(args: &Args, store: &Store, sagas: usize) -> Result<Vec<Line>> {
    let (banks, mut held) = (Banks::start().await?, Held::new()?);
    let resources = [banks.resources(), vec![held.resource()]].concat();
    let mut nodes = Nodes::start(args, store, &resources).await?;
    held.begin(nodes.port(NodeRole::Owner).await?, sagas).await?;
    let mut seconds = Vec::new();
    for kills in 0.. {
        if seconds.len() == args.rounds {
            break;
        } else if kills == args.rounds * KILLS_PER_ROUND {
            return Err("too few kills left a branch in doubt".into());
        }
        seconds.extend(kill_once(&mut nodes, &banks).await?);
    }
    held.finish(nodes.port(NodeRole::Owner).await?).await?;
    let open = if sagas == 0 { String::new() } else { format!(", {sagas} open sagas") };
    let line = |which: &str, ours, yardstick, unit| Line {
        what: format!("cluster: kill -9 of the owner until nothing is in doubt{open}: {which}"),
        ours,
        yardstick,
        unit,
        aim: "≤ 1",
    };
    let longest = seconds.iter().copied().fold(0.0, f64::max);
    Ok(vec![
        line("median", median(seconds), 2.0, "s, against the aim"),
        line("longest", longest, 5.0, "s, against the floor"),
    ])
}

/// The seconds of one kill; `None` if it left nothing in doubt.
async fn kill_once(nodes: &mut Nodes, banks: &Banks) -> Result<Option<f64>> {
    let owner = nodes.find(NodeRole::Owner).await?;
    let port = nodes.all[owner].port;
    let callers = Callers::start(nodes.port(NodeRole::Standby).await?);
    sleep(LOAD).await;
    let killed = Instant::now();
    drop(nodes.all.remove(owner));
    sleep(LAST_MESSAGES).await;
    let left = banks.in_doubt().await?;
    while !banks.in_doubt().await?.is_disjoint(&left) {
        look_again(killed, "the branches of the dead owner stay in doubt").await?;
    }
    let seconds = killed.elapsed().as_secs_f64();
    eprintln!("cluster: {} branches in doubt, none after {seconds:.2} s", left.len());
    go_on(nodes, banks, callers, port).await?;
    Ok((!left.is_empty()).then_some(seconds))
}

/// What callers see of SIGTERM to the owner.
pub async fn hand_over(args: &Args, store: &Store) -> Result<Vec<Line>> {
    let banks = Banks::start().await?;
    let mut nodes = Nodes::start(args, store, &banks.resources()).await?;
    let (mut all, mut failed, mut longest) = (0, 0, Vec::new());
    for _ in 0..args.rounds {
        let owner = nodes.find(NodeRole::Owner).await?;
        let port = nodes.all[owner].port;
        let callers = Callers::start(nodes.port(NodeRole::Standby).await?);
        sleep(LOAD).await;
        let signalled = Instant::now();
        nodes.all.remove(owner).terminate().await?;
        let requests = go_on(&mut nodes, &banks, callers, port).await?;
        for request in requests.iter().filter(|one| one.answer != Answer::Committed) {
            eprintln!("cluster: a request failed: {:?}", request.answer);
            failed += 1;
        }
        all += requests.len();
        let met = requests.iter().filter(|one| one.sent + one.took >= signalled);
        longest.push(met.map(|one| one.took.as_secs_f64()).fold(0.0, f64::max));
    }
    let line = |which: &str, ours, yardstick, unit, aim| Line {
        what: format!("cluster: hand-over on SIGTERM: {which}"),
        ours,
        yardstick,
        unit,
        aim,
    };
    let (worst, unit) = (longest.iter().copied().fold(0.0, f64::max), "s, against the aim");
    Ok(vec![
        line("failed requests", f64::from(failed), all as f64, "against all requests", "0"),
        line("longest request, median of the rounds", median(longest), 0.5, unit, "≤ 1"),
        line("longest request of all", worst, 0.5, unit, "≤ 1"),
    ])
}

/// Lets the callers work with the next owner, checks all that they were told, and starts the old
/// owner again at its port.
async fn go_on(
    nodes: &mut Nodes,
    banks: &Banks,
    callers: Callers,
    port: u16,
) -> Result<Vec<Request>> {
    nodes.find(NodeRole::Owner).await?;
    let since = Instant::now();
    sleep(LOAD).await;
    let requests = callers.stop().await?;
    let is_late_commit =
        |one: &Request| one.sent + one.took > since && one.answer == Answer::Committed;
    if !requests.iter().any(is_late_commit) {
        return Err("the next owner has committed nothing".into());
    }
    banks.verify(&requests).await?;
    nodes.add(port).await?;
    Ok(requests)
}
