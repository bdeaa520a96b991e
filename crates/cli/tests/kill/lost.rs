//! A node whose log is gone, with nothing left of it.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use handfast_client::Error;
use rustix::process::Signal;

use super::{
    Pauses, Result,
    case::{Answers, Case, known},
    said,
    world::{self, Kind, World},
};

/// A claim that the killed node has left lasts no longer.
const FENCED_WITHIN: Duration = Duration::from_secs(40);

#[test]
fn what_ran_before_the_log_was_lost_does_not_run_again() {
    // Shards leave no marks.
    for kind in world::available().into_iter().filter(|kind| *kind != Kind::Shards) {
        let mut world = World::start(kind).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let lost = runtime.block_on(lost(&mut world));
        lost.unwrap_or_else(|why| panic!("{:?}: {why}", kind.names()));
    }
}

async fn lost(world: &mut World) -> Result<()> {
    let mut case = Case::new(world)?;
    case.open().await?;
    case.node.start(&[]).await?;
    let mut answers = Answers::new();
    for gid in ["before", "after"] {
        let done = case.transfer(gid, 1, 5).run().await.map_err(said)?;
        answers.insert(gid.into(), known(gid, done)?);
        if gid == "after" {
            break;
        }
        case.settled(Instant::now()).await?;
        case.node.signal(Signal::KILL);
        case.node.died().await?;
        let data = case.node.data();
        fs::remove_dir_all(&data).map_err(said)?;
        // However often it is started.
        for _ in 0..3 {
            touches_nothing(&mut case, gid).await?;
        }
        fs::write(Path::new(&data).join("accept-loss"), "").map_err(said)?;
        case.node.start(&[]).await?;
        let again = case.transfer(gid, 1, 5).run().await;
        let code = again.as_ref().err().and_then(Error::problem).map(|problem| &*problem.code);
        assert_eq!(code, Some("ran_before_loss"), "{again:?}");
    }
    case.settled(Instant::now()).await?;
    case.check(&answers).await
}

/// A node that starts without its log, and without a word that this is accepted, finds in the
/// databases that it has run before.
async fn touches_nothing(case: &mut Case<'_>, gid: &str) -> Result<()> {
    let times = |said: &str| said.matches("LOST OR AN OLD COPY").count();
    let before = times(&case.node.said());
    case.node.launch(&[]).map_err(said)?;
    let until = Instant::now() + FENCED_WITHIN;
    let pauses = Pauses::start();
    while times(&case.node.said()) == before {
        if Instant::now() > until {
            return Err(format!("it does not miss its log:\n{}", case.node.said()));
        }
        pauses.wait().await;
    }
    let again = case.transfer(gid, 1, 5).run().await;
    let code = again.as_ref().err().and_then(Error::problem).map(|problem| &*problem.code);
    assert_eq!(code, Some("not_alone"), "{again:?}");
    case.node.signal(Signal::KILL);
    case.node.died().await
}
