//! Sagas that wait, and steps that are SQL, over the death of their node. Time is the test clock's.

mod order;
mod outbox;
mod pending;
mod queues;
mod restart;
mod service;
mod site;
mod starts;
mod transfer;

use futures_util::{StreamExt as _, stream};
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Server, Servers},
};

use self::site::Site;
use super::{Result, matrix::only, node::Way, world};

/// Stories that are told at once: most of their time is waiting.
const SIDE_BY_SIDE: usize = 4;

/// A PostgreSQL as it is installed, without prepared transactions. It also holds the stores. `None`
/// if databases cannot be had here.
fn plain_postgres() -> Option<Server> {
    world::has_databases().then(|| {
        let arguments = ["-c", "fsync=off", "-c", "max_prepared_transactions=0"];
        let options =
            Options { arguments: arguments.map(String::from).into(), ..Options::of([&POSTGRES]) };
        Servers::start(&options, &Interrupt::default()).unwrap().0.remove(0)
    })
}

/// Tells a story once for each stop at which the node dies. `point:*` stands for every time that
/// the story passes the point.
async fn at_each(
    (way, resources): (&Way, &[(&str, &str)]),
    stops: &[&str],
    story: impl AsyncFn(&mut Site) -> Result<()>,
) {
    let dies_at = async |stop: &str, must: bool| {
        let mut site = Site::new(way, resources).await;
        let told = async {
            site.start(Some(stop)).await?;
            story(&mut site).await?;
            same("whether the node has died", site.has_died() || !must, true)?;
            Ok::<_, String>(site.has_died())
        };
        told.await.map_err(|why| format!("{stop}: {why}\n{}", site.said()))
    };
    let all_of = async |stop: &&str| {
        let Some(point) = stop.strip_suffix('*') else {
            return dies_at(stop, true).await.map(drop);
        };
        let mut nth = 1;
        while dies_at(&format!("{point}{nth}"), nth == 1).await? {
            nth += 1;
        }
        println!("{point} was passed {} times", nth - 1);
        Ok(())
    };
    let stops = stream::iter(stops.iter().filter(|stop| stop.contains(&only())));
    let told: Vec<_> =
        stops.map(|stop| all_of(stop)).buffer_unordered(SIDE_BY_SIDE).collect().await;
    let failed: Vec<_> = told.into_iter().filter_map(Result::err).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Fails unless the two are equal.
fn same<T: PartialEq<U> + std::fmt::Debug, U: std::fmt::Debug>(
    what: &str,
    found: T,
    wanted: U,
) -> Result<()> {
    if found == wanted { Ok(()) } else { Err(format!("{what}: {found:?}, and not {wanted:?}")) }
}
