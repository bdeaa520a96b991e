//! Two nodes from one data directory: a cloned machine, or an old host that comes back.

use std::time::{Duration, Instant};

use handfast_client::{Error, Handfast};
use rustix::process::Signal;

use super::{
    Pauses, Result,
    case::{Answers, Case, known},
    process::Process,
    said,
    world::{self, World},
};

/// Longer than a dead node's claim lasts.
const FENCED_WITHIN: Duration = Duration::from_secs(40);

#[test]
fn a_copy_of_a_living_node_touches_nothing_and_says_why() {
    for kind in world::available() {
        let mut world = World::start(kind).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let copied = runtime.block_on(copied(&mut world));
        copied.unwrap_or_else(|why| panic!("{:?}: {why}", kind.names()));
    }
}

async fn copied(world: &mut World) -> Result<()> {
    let mut case = Case::new(world)?;
    case.open().await?;
    case.node.start(&[]).await?;
    let mut answers = Answers::new();
    case.hold("held", 1).await?;

    let mut copy = case.node.copy("copy")?;
    copy.launch(&[]).map_err(said)?;
    let of_copy = Handfast::builder(&copy.url).build().map_err(said)?;
    let until = Instant::now() + FENCED_WITHIN;
    let pauses = Pauses::start();
    while !copy.said().contains("NOT THE ONLY ONE") {
        if Instant::now() > until {
            return Err(format!("the copy says nothing:\n{}", copy.said()));
        }
        pauses.wait().await;
    }
    // It says so to everybody who asks, and tells nothing that may be out of date.
    for refused in [of_copy.ready().await.err(), of_copy.get("held").await.err()] {
        let code = refused.as_ref().and_then(Error::problem).map(|problem| &*problem.code);
        assert_eq!(code, Some("not_alone"), "{refused:?}");
    }
    let resources = of_copy.resources().await.map_err(said)?;
    let fault = resources[0].last_fault.clone().unwrap_or_default();
    assert!(fault.contains("another node of this cluster"), "{fault}");

    // What the living node had prepared is whole, also after a restart of what keeps the money.
    answers.insert("held".into(), known("held", case.hf.commit("held", "").await.map_err(said)?)?);
    assert!(answers["held"]);
    for bank in case.banks.iter_mut() {
        let pid = bank.pid().await?;
        rustix::process::kill_process(pid, Signal::KILL).map_err(said)?;
        bank.die_and_return().await?;
    }
    case.settled(Instant::now()).await?;
    // A node that is killed has its claims back at once.
    case.node.signal(Signal::KILL);
    case.node.died().await?;
    case.node.start(&[]).await?;
    let after = known("after", case.transfer("after", 2, 5).run().await.map_err(said)?)?;
    assert!(after, "{}", case.node.said());
    answers.insert("after".into(), after);
    case.settled(Instant::now()).await?;
    drop::<Process>(copy);
    case.check(&answers).await
}
