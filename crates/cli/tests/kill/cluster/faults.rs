//! Under load, a cluster loses its owner, its network, or the primary of its store.

use std::time::Duration;

use handfast_client::{Error, Handfast, wire::NodeRole};
use handfast_testkit::{Flow, Relay};
use rustix::process::Signal;
use xtask::servers::Patroni;

use super::{
    load::{Load, audit},
    strict,
};
use crate::kill::{
    Result,
    case::Case,
    node::{LEASE, LONG_LEASE, Node, Way, becomes},
    process::Process,
    said, store, until,
    world::{self, World},
};

#[test]
fn nodes_go_on_when_patroni_replaces_a_killed_primary() {
    if !world::has_databases() || !Patroni::NEEDS.are_met_for_test() {
        return;
    }
    let mut patroni = Patroni::start().unwrap();
    let told = tell(&patroni.url(), async |node| {
        node.processes().for_each(|it| it.set("HANDFAST_STORE_DURABILITY", "replicated"));
        let mut load = loaded(node).await?;
        let killed = patroni.kill_primary().map_err(said)?;
        load.goes_on().await?;
        let status = client(node.roles().await?.0)?.cluster().await.map_err(said)?;
        match status.store.and_then(|store| store.primary) {
            Some(primary) if primary.address != killed => Ok(load),
            primary => Err(format!("{killed} was killed, and the primary is {primary:?}")),
        }
    });
    told.unwrap_or_else(|why| panic!("{why}\n{}", patroni.said()));
}

#[test]
fn an_owner_that_is_cut_off_from_the_store_is_replaced_and_comes_back_as_a_standby() {
    let Some(store) = store::start() else { return };
    let told = tell(&store.url, async |node| {
        let mut relays = Vec::new();
        for process in node.processes() {
            let relay = Relay::to(&store.url);
            process.set("HANDFAST_STORE_URL", &relay.url);
            relays.push((process.url.clone(), relay));
        }
        let mut load = loaded(node).await?;
        let (old, new) = node.roles().await?;
        let (_, relay) = relays.iter().find(|(url, _)| *url == old.url).expect("each has one");
        relay.set(Flow::Paused);
        becomes(new, NodeRole::Owner).await?;
        // It still has all in memory, and must not answer from there.
        let once = client(old)?.with_timeout(Duration::ZERO);
        let stale = until(async || match once.get_lock("caller-0").await {
            Err(slow @ Error::NoAnswer { .. }) => Err(said(slow)),
            answer => Ok(answer),
        });
        match stale.await? {
            Err(Error::Busy(problem)) if problem.code == "store_unavailable" => {}
            stale => return Err(format!("the old owner says {stale:?}")),
        }
        load.goes_on().await?;
        relay.set(Flow::Open);
        node.roles().await?;
        load.goes_on().await.map(|()| load)
    });
    told.unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn a_standby_takes_over_behind_pgbouncer() {
    let Some(store) = store::start() else { return };
    // Fewer connections than one node has.
    let pooler = store.pooler("default_pool_size = 8\nserver_round_robin = 1\n").unwrap();
    let told = tell(&store.url, async |node| {
        node.processes().for_each(|process| process.set("HANDFAST_STORE_URL", &pooler.url));
        let mut load = loaded(node).await?;
        let (old, new) = node.roles().await?;
        old.signal(Signal::KILL);
        old.died().await?;
        becomes(new, NodeRole::Owner).await?;
        load.goes_on().await?;
        old.start(&[]).await?;

        let (old, new) = node.roles().await?;
        old.signal(Signal::STOP);
        becomes(new, NodeRole::Owner).await?;
        load.goes_on().await?;
        old.signal(Signal::CONT);
        node.roles().await?;
        load.goes_on().await.map(|()| load)
    });
    told.unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn a_hand_over_on_sigterm_fails_no_request() {
    let Some(store) = store::start() else { return };
    let told = tell(&store.url, async |node| {
        for process in node.processes() {
            // Only a hand-over changes the owner in time.
            process.set(LEASE, LONG_LEASE);
            process.set("HANDFAST_STOP_GRACE_MS", "20000");
        }
        node.start(&[]).await?;
        let both = Handfast::builder(&node.url).build().map_err(said)?;
        let (old, new) = node.roles().await?;
        // The callers at the standby see every failure. The others move on when the port closes.
        let (at_standby, failures) = strict::client(&new.url)?;
        let mut load = Load::start(&[at_standby, both], true);
        load.goes_on().await?;
        stop(old).await?;
        becomes(new, NodeRole::Owner).await?;
        load.goes_on().await?;
        old.start(&[]).await?;
        failures.try_recv().map_or(Ok(load), Err)
    });
    told.unwrap_or_else(|why| panic!("{why}"));
}

/// Tells a story of two nodes with the default lease and of two shards. It returns its load.
fn tell(store: &str, story: impl AsyncFnOnce(&mut Node) -> Result<Load>) -> Result<()> {
    let mut world = World::start(world::Kind::Shards)?;
    world.way = Way::TakeOver(store.into());
    tokio::runtime::Runtime::new().map_err(said)?.block_on(async {
        let mut case = Case::new(&mut world)?;
        case.node.processes().for_each(|process| process.set(LEASE, "1500"));
        let told = async {
            case.open().await?;
            let rounds = story(&mut case.node).await?.stop().await?;
            // The next owner knows only what the store has.
            let (old, new) = case.node.roles().await?;
            stop(old).await?;
            becomes(new, NodeRole::Owner).await?;
            audit(&case, rounds).await
        };
        told.await.map_err(|why| format!("{why}\n{}", case.said()))
    })
}

/// Starts the nodes, and callers that know both. Half of them begin at the standby.
async fn loaded(node: &mut Node) -> Result<Load> {
    node.start(&[]).await?;
    let (owner, standby) = node.roles().await?;
    let clients = [[&owner.url, &standby.url], [&standby.url, &owner.url]]
        .map(|[first, second]| Handfast::builder(&format!("{first},{second}")).build().unwrap());
    let mut load = Load::start(&clients, false);
    load.goes_on().await.map(|()| load)
}

fn client(node: &Process) -> Result<Handfast> {
    Handfast::builder(&node.url).build().map_err(said)
}

async fn stop(node: &mut Process) -> Result<()> {
    node.signal(Signal::TERM);
    let status = node.ended().await?;
    if status.success() { Ok(()) } else { Err(format!("{} ended badly: {status}", node.url)) }
}
