//! A promoted standby, while the former primary stays up and is still reached.

use std::time::Duration;

use handfast_postgres::Store;
use handfast_testkit::{Relay, host_and_port};
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Server, Servers},
};

use super::{Bed, get, put, take_in_turn, until};

/// A primary with a synchronous standby, and an address with both hosts.
fn replicated() -> (Bed, String) {
    let options = Options::of([POSTGRES.in_this_round(); 2]);
    let mut servers = Servers::start(&options, &Interrupt::default()).unwrap();
    let [primary, standby] = &mut servers.0[..] else { unreachable!() };
    primary.replicate_to(standby).unwrap();
    let both = primary.url.replace(host(primary), &format!("{},{}", host(primary), host(standby)));
    let mut bed = Bed::at(&primary.url.clone(), Some(servers));
    bed.settings.takeover_after = Duration::from_millis(400);
    (bed, both)
}

fn host(server: &Server) -> &str {
    host_and_port(&server.url)
}

/// From now on, the commits of the former primary wait for ever.
fn promote(bed: &Bed) -> &Server {
    let standby = &bed.servers.as_ref().unwrap().0[1];
    standby.psql("ALTER SYSTEM SET synchronous_standby_names = ''").unwrap();
    standby.psql("SELECT pg_reload_conf()").unwrap();
    standby.psql("SELECT pg_promote()").unwrap();
    standby
}

fn watch_until_at(node: &Store, server: &Server) {
    until(|| {
        node.watch().ok()?;
        (node.status().ok()?.health.primary == host(server)).then_some(())
    });
}

#[test]
fn a_standby_follows_the_owner_to_the_promoted_server_and_takes_over_there() {
    let (bed, both) = replicated();
    let (owned, standby) = (bed.node_at("a", &both).take_now().unwrap(), bed.node_at("b", &both));
    standby.watch().unwrap();
    let promoted = promote(&bed);
    watch_until_at(&standby, promoted);
    put(&owned, "after the promotion").unwrap();
    drop(owned);
    assert_eq!(get(&take_in_turn(&standby)).unwrap(), "after the promotion");
}

#[test]
fn the_promoted_server_is_found_without_an_owner_and_behind_one_address() {
    let (bed, both) = replicated();
    let relay = Relay::to(&bed.settings.url);
    let (listed, behind) = (bed.node_at("b", &both), bed.node_at("c", &relay.url));
    let owned = bed.node("a").take_now().unwrap();
    put(&owned, "kept").unwrap();
    // No commit waits at the former primary, so only its timeline tells.
    handfast_storage::Storage::close(&owned).unwrap();
    let promoted = promote(&bed);
    relay.lead_to(host(promoted));
    watch_until_at(&listed, promoted);
    watch_until_at(&behind, promoted);
    assert_eq!(get(&take_in_turn(&behind)).unwrap(), "kept");
}
