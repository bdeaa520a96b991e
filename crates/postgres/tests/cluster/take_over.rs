//! Who becomes the owner, and when.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    process::Command,
    sync::{Arc, Barrier},
    thread,
};

use handfast_log::LogError;
use handfast_postgres::WATCH_EVERY;
use handfast_storage::Storage as _;
use handfast_testkit::{Fault, Flow, Process, Relay, free_port};

use super::{Bed, get, meanwhile, member, put, take_in_turn, turn, until};

/// Makes so many calls at the same moment.
fn at_once<T: Send>(count: usize, call: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let (start, call) = (&Barrier::new(count), &call);
    thread::scope(|scope| {
        let begin = |index| scope.spawn(move || (start.wait(), call(index)).1);
        Vec::from_iter((0..count).map(begin)).into_iter().map(|it| it.join().unwrap()).collect()
    })
}

#[test]
fn nodes_that_start_at_once_make_one_store_and_one_owner() {
    let bed = Bed::new();
    let nodes = at_once(4, |index| bed.node(&index.to_string()));
    assert!(nodes.iter().all(|node| node.cluster() == nodes[0].cluster()));
    let seen = Vec::from_iter(nodes.iter().map(|node| node.watch().unwrap()));
    assert!(seen.iter().all(|seen| seen.may_take_over && seen.owner.is_none()));
    let taken = at_once(4, |index| nodes[index].take_over(&seen[index]).unwrap());
    assert_eq!(Vec::from_iter(taken.iter().flatten().map(|it| it.epoch())), [1]);
}

#[test]
fn one_of_two_standbys_follows_a_dead_owner() {
    let bed = Bed::new();
    let owned = bed.node("old").take_now().unwrap();
    put(&owned, "kept").unwrap();
    drop(owned);
    // One of them is the old owner, started again.
    let nodes = [bed.node("old"), bed.node("other")];
    let first = nodes[0].watch().unwrap();
    assert_eq!(
        (first.owner, first.is_mine, first.may_take_over),
        (Some(member("old")), false, false)
    );

    let seen = at_once(2, |index| turn(&nodes[index]));
    assert!(seen.iter().all(|seen| seen.silent_for >= bed.settings.takeover_after));
    let taken = at_once(2, |index| nodes[index].take_over(&seen[index]).unwrap());
    let owners = Vec::from_iter(taken.iter().flatten().map(|it| (it.epoch(), get(it))));
    assert_eq!(owners, [(2, Some("kept".into()))]);
}

#[test]
fn an_owner_that_has_written_since_is_not_deposed() {
    let bed = Bed::new();
    let relay = Relay::to(&bed.settings.url);
    let (owned, standby) = (bed.node_at("a", &relay.url).take_now().unwrap(), bed.node("b"));
    relay.set(Flow::Broken);
    let seen = turn(&standby);
    assert!(matches!(owned.availability(), Err(LogError::Unavailable { .. })));
    relay.set(Flow::Open);
    bed.await_beats(1);
    assert!(standby.take_over(&seen).unwrap().is_none());
    until(|| owned.check().ok());
}

#[test]
fn an_owner_whose_heartbeat_finds_the_disk_full_is_not_deposed() {
    let mut bed = Bed::new();
    bed.settings.takeover_after = 3 * WATCH_EVERY;
    let (owned, standby) = (bed.node("a").take_now().unwrap(), bed.node("b"));
    bed.sql(
        "CREATE FUNCTION {s}.fail() RETURNS trigger LANGUAGE plpgsql
             AS 'BEGIN RAISE disk_full; END';
         CREATE TRIGGER fail BEFORE INSERT ON {s}.batch EXECUTE FUNCTION {s}.fail()",
    );
    for _ in 0..10 {
        assert!(!standby.watch().is_ok_and(|seen| seen.may_take_over));
        thread::sleep(WATCH_EVERY);
    }
    bed.sql("DROP FUNCTION {s}.fail CASCADE");
    bed.await_beats(1);
    put(&owned, "there is room").unwrap();
}

#[test]
fn a_released_store_is_taken_at_once_but_not_by_its_last_owner() {
    let bed = Bed::new();
    let (a, b) = (bed.node("a"), bed.node("b"));
    a.take_now().unwrap().close().unwrap();
    let (own, other) = (a.watch().unwrap(), b.watch().unwrap());
    assert_eq!((own.owner, own.is_mine, own.may_take_over), (None, true, false));
    assert_eq!((&other.owner, other.is_mine, other.may_take_over), (&None, false, true));
    b.take_over(&other).unwrap().unwrap().close().unwrap();
    // If no other node wants it, the last owner goes on.
    assert_eq!(take_in_turn(&b).epoch(), 3);
}

fn a_paused_append_is_ended(bed: &Bed, url: &str) {
    let relay = Relay::to(url);
    let (old, standby) = (bed.node_at("a", &relay.url), bed.node_at("b", url));
    let owned = Arc::new(old.take_now().unwrap());
    put(&*owned, "acknowledged").unwrap();
    relay.plan("too late", Fault::StallStatement);
    let paused = Arc::clone(&owned);
    let late = meanwhile(move || put(&*paused, "too late"));
    let locks = "SELECT count(*) FROM pg_locks \
                 WHERE relation = '{s}.document'::regclass AND mode = 'RowExclusiveLock'";
    until(|| (bed.sql(locks) == "1").then_some(()));

    let new = take_in_turn(&standby);
    assert_eq!(get(&new).unwrap(), "acknowledged");
    relay.set(Flow::Open);
    assert!(matches!(late(), Err(LogError::Deposed { .. })));
    assert!(matches!(owned.availability(), Err(LogError::Deposed { .. })));
    assert_eq!(get(&new).unwrap(), "acknowledged");
    owned.close().ok();
    assert_eq!(old.watch().unwrap().owner, Some(member("b")));
}

#[test]
fn an_owner_that_is_paused_in_its_append_is_deposed() {
    let bed = Bed::new();
    a_paused_append_is_ended(&bed, &bed.settings.url);
}

#[test]
fn an_owner_that_is_paused_behind_pgbouncer_is_deposed() {
    let (bed, directory) = (Bed::new(), tempfile::tempdir().unwrap());
    let server = bed.settings.url.rsplit(':').next().unwrap().split('/').next().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let is_root = std::os::unix::fs::MetadataExt::uid(&directory.path().metadata().unwrap()) == 0;
    let config = format!(
        "[databases]\npostgres = host=127.0.0.1 port={server} dbname=postgres user=postgres\n\
         [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\nunix_socket_dir =\n\
         auth_type = any\npool_mode = transaction\n{}",
        address.port(),
        if is_root { "user = nobody\n" } else { "" }
    );
    let file = directory.path().join("pgbouncer.ini");
    fs::write(&file, config).unwrap();
    let start = |program| Process::spawn(Command::new(program).arg("-q").arg(&file));
    let _pooler = start("pgbouncer").or_else(|_| start("/usr/sbin/pgbouncer")).unwrap();
    until(|| TcpStream::connect(address).ok());
    a_paused_append_is_ended(&bed, &format!("postgres://postgres@{address}/postgres"));
}

#[test]
fn a_take_over_without_an_answer_is_repeated_with_the_same_epoch() {
    let bed = Bed::new();
    let relay = Relay::to(&bed.settings.url);
    let node = bed.node_at("a", &relay.url);
    relay.plan(".take_over(", Fault::LoseResponse);
    let owned = node.take_over(&turn(&node)).unwrap().unwrap();
    assert!(relay.has_happened());
    assert_eq!((owned.epoch(), &*bed.sql("SELECT count(*) FROM {s}.epoch")), (1, "1"));
}

#[test]
fn a_take_over_without_an_answer_is_recognized_after_an_outage() {
    let bed = Bed::new();
    let relay = Relay::to(&bed.settings.url);
    let node = bed.node_at("a", &relay.url);
    relay.plan(".take_over(", Fault::LoseResponseAndBreak);
    assert!(matches!(node.take_over(&turn(&node)), Err(LogError::Unavailable { .. })));
    relay.set(Flow::Open);
    let seen = until(|| node.watch().ok());
    assert_eq!((seen.epoch, seen.is_mine, seen.may_take_over), (1, true, true));
    assert_eq!(node.take_over(&seen).unwrap().unwrap().epoch(), 1);
}

/// The same id on a former primary and on the true one would let the former pass every fence.
#[test]
fn no_id_begins_an_epoch_twice() {
    let bed = Bed::new();
    let relay = Relay::to(&bed.settings.url);
    let node = bed.node_at("a", &relay.url);
    let seen = turn(&node);
    relay.plan(".take_over(", Fault::LoseResponseAndBreak);
    assert!(node.take_over(&seen).is_err());
    let first = bed.sql("DELETE FROM {s}.epoch RETURNING id");
    relay.set(Flow::Open);
    let _owned = node.take_over(&seen).unwrap().unwrap();
    assert_ne!(bed.sql("SELECT id FROM {s}.epoch"), first);
}

#[test]
fn epochs_are_known_by_number_id_and_progress() {
    let bed = Bed::new();
    let old = bed.node("a").take_now().unwrap();
    let before = old.epochs().unwrap();
    let (first, began) = (before.current(), before.progress());
    until(|| (before.progress() > began).then_some(()));
    let new = bed.node("b").take_now().unwrap();
    let epochs = new.epochs().unwrap();
    let second = epochs.current();
    assert!(epochs.knows(first.0, first.1).unwrap() && before.knows(second.0, second.1).unwrap());
    assert!(!epochs.knows(first.0, second.1).unwrap() && !epochs.knows(3, second.1).unwrap());
    assert!(epochs.has_reached(first.0, before.progress()).unwrap());
    assert!(!epochs.has_reached(first.0, epochs.progress()).unwrap());
    // Only the owner can tell that an epoch is unknown.
    assert!(before.knows(3, 0).is_err());
}
