//! Shares that join, take and give, fall silent, and meet a store that fails them.

use std::{
    sync::{Arc, Barrier},
    thread,
    time::Duration,
};

use handfast_core::{machine::Summary, share::Blocks};
use handfast_log::{Batch, Change, LogError, NodeLog};
use handfast_postgres::{OwnedShare, Store};
use handfast_storage::{LogName, Spread, Storage};
use handfast_testkit::{Fault, Flow, Relay};

use super::{Bed, assert_refused, get, meanwhile, put, until};

pub fn spread(mut bed: Bed) -> Bed {
    bed.settings.takeover_after = Duration::from_millis(1_000);
    bed.connect().unwrap().spread().unwrap();
    bed
}

pub fn join(node: &Store) -> OwnedShare {
    node.join_share().unwrap().unwrap()
}

pub fn holding(storage: &dyn Storage) -> Arc<dyn Spread> {
    storage.spread().unwrap()
}

/// Appends a record to an open stream, and returns its position.
pub fn write(log: &mut dyn NodeLog, stream: &str) -> Result<u64, LogError> {
    let (records, summary) = (vec!["{}".into()], Summary { state: "working", label: "".into() });
    let (stream, mut batch) = (stream.into(), Batch::default());
    batch.push(Change { stream, records, snapshot: false, open: true, kept: false, summary });
    log.append(&batch, 1).map(|positions| positions.start)
}

pub fn open_streams(share: &OwnedShare) -> Vec<String> {
    let (own, mut names) = (holding(share), Vec::new());
    own.visit_open(LogName::Transactions, own.blocks(), &mut |it| names.push(it.name)).unwrap();
    names
}

/// Watches until this epoch is silent, and ends it.
pub fn end_in_turn(node: &Store, epoch: u32) {
    until(|| {
        let silent = node.watch().ok()?.silent.into_iter().find(|it| it.epoch == epoch)?;
        node.end_share(&silent).ok()?.then_some(())
    });
}

#[track_caller]
fn assert_ended<T>(result: Result<T, LogError>) {
    assert!(matches!(result.as_ref().err(), Some(LogError::Deposed { .. })), "{:?}", result.err());
}

fn await_beats(bed: &Bed, share: &OwnedShare, count: u64) {
    let sql = format!("SELECT {{s}}.last_beat_of({})", share.epoch());
    let goal = bed.sql(&sql).parse::<u64>().unwrap() + count;
    until(|| (bed.sql(&sql).parse::<u64>().unwrap() >= goal).then_some(()));
}

#[test]
fn shares_that_race_get_a_number_an_epoch_and_a_block_only_once() {
    let bed = spread(Bed::new());
    let start = Barrier::new(3);
    let race = |name| {
        let node = bed.node(name);
        start.wait();
        let share = join(&node);
        let rounds = (0..8).map(|round| {
            start.wait();
            holding(&share).take((0..=u8::MAX).filter(|it| it % 8 <= round).collect())
        });
        let taken: Vec<_> = rounds.collect();
        let taken = taken.into_iter().map(Result::unwrap).fold(Blocks::NONE, Blocks::with);
        (share, taken)
    };
    let all = thread::scope(|scope| {
        ["a", "b", "c"].map(|name| scope.spawn(move || race(name))).map(|it| it.join().unwrap())
    });
    let map = holding(&all[0].0).confirmed_map().unwrap();
    let numbers: Vec<_> = map.shares.iter().map(|share| (share.number, share.epoch)).collect();
    assert_eq!(numbers, [(1, 1), (2, 2), (3, 3)]);
    assert_eq!(all.iter().map(|(_, taken)| taken.len()).sum::<usize>(), 256);
    for (share, taken) in &all {
        assert_eq!(map.share(share.number()).unwrap().blocks, *taken);
        assert_eq!(holding(share).blocks(), *taken);
    }
}

#[test]
fn a_share_gives_leaves_and_ends_while_owners_come_and_go() {
    let bed = spread(Bed::new());
    let (a, b) = (bed.node("a"), bed.node("b"));
    let (first, owned, second) = (join(&a), a.take_now().unwrap(), join(&b));
    holding(&first).take(Blocks::ALL).unwrap();
    let next = b.take_now().unwrap();
    assert_eq!([first.epoch(), owned.epoch(), second.epoch(), next.epoch()], [1, 2, 3, 4]);
    assert_ended(holding(&owned).confirmed_map());
    write(&mut *first.take_log(LogName::Transactions).unwrap(), "order-1").unwrap();

    let given = Blocks::from_iter([handfast_core::share::block("order-1")]);
    holding(&first).leave().and(holding(&first).give(given)).unwrap();
    b.watch().unwrap();
    let map = holding(&next).map();
    assert_eq!((map.free(), map.last_epoch, map.shares[0].is_leaving), (given, 4, true));
    assert_eq!(holding(&second).take(Blocks::ALL).unwrap(), given);
    assert_eq!((open_streams(&first).len(), open_streams(&second).len()), (0, 1));

    first.close().unwrap();
    assert_eq!(holding(&next).confirmed_map().unwrap().free(), Blocks::ALL.without(given));
    let third = join(&a);
    assert_eq!((third.number(), third.epoch(), holding(&third).blocks()), (1, 5, Blocks::NONE));
}

#[test]
fn a_paused_share_is_ended_although_it_holds_locks_and_writes_nothing_more() {
    for paused in [".add_batch(", ".move_blocks("] {
        let bed = spread(Bed::new());
        let relay = Relay::to(&bed.settings.url);
        let (share, b) = (join(&bed.node_at("a", &relay.url)), bed.node("b"));
        let (own, other) = (holding(&share), join(&b));
        let mut log = share.take_log(LogName::Transactions).unwrap();
        own.take(Blocks::ALL).unwrap();
        write(&mut *log, "kept").unwrap();
        relay.plan(paused, Fault::StallStatement);
        let leaving = meanwhile(move || own.leave());

        end_in_turn(&b, share.epoch());
        assert!(relay.has_happened());
        assert_eq!(holding(&other).take(Blocks::ALL).unwrap(), Blocks::ALL);
        // Its number is in use again when it wakes up.
        assert_eq!(join(&b).number(), share.number());
        relay.set(Flow::Open);
        assert_ended(write(&mut *log, "late"));
        assert_ended(share.availability());
        assert_eq!(open_streams(&other), ["kept"]);
        assert!(leaving().is_err() || paused == ".add_batch(");
    }
}

#[test]
fn a_share_that_has_written_again_is_not_ended() {
    let bed = spread(Bed::new());
    let relay = Relay::to(&bed.settings.url);
    let (share, b) = (join(&bed.node_at("a", &relay.url)), bed.node("b"));
    relay.set(Flow::Broken);
    let silent = until(|| b.watch().unwrap().silent.pop());
    relay.set(Flow::Open);
    await_beats(&bed, &share, 1);
    assert!(!b.end_share(&silent).unwrap());
    until(|| share.check().ok());
}

#[test]
fn lost_answers_make_nothing_happen_twice() {
    let bed = spread(Bed::new());
    let relay = Relay::to(&bed.settings.url);
    let a = bed.node_at("a", &relay.url);
    relay.plan(".join_share(", Fault::LoseResponse);
    let share = join(&a);
    let own = holding(&share);
    assert_eq!((relay.has_happened(), own.map().shares.len(), share.epoch()), (true, 1, 1));

    // Between the two attempts of its take, more becomes free.
    let (other, half) = (join(&bed.node("b")), (0..128).collect::<Blocks>());
    holding(&other).take(half).unwrap();
    relay.plan(".move_blocks(", Fault::LoseResponseAndBreak);
    let taker = Arc::clone(&own);
    let taken = meanwhile(move || taker.take(Blocks::ALL));
    until(|| holding(&other).confirmed_map().ok().filter(|map| map.free().is_empty()));
    holding(&other).give(half).unwrap();
    relay.set(Flow::Open);
    assert_eq!(taken().unwrap(), Blocks::ALL.without(half));

    relay.plan(".move_blocks(", Fault::LoseResponse);
    own.give(own.blocks()).unwrap();
    assert_eq!((own.blocks(), own.map().free()), (Blocks::NONE, Blocks::ALL));
    relay.plan(".end_share(", Fault::LoseResponse);
    share.close().unwrap();
    assert_eq!(until(|| holding(&other).confirmed_map().ok()).shares.len(), 1);
}

#[test]
fn a_share_reads_definitions_epochs_and_the_time() {
    let bed = spread(Bed::new());
    let a = bed.node("a");
    let (share, owned) = (join(&a), a.take_now().unwrap());
    put(&owned, "first").unwrap();
    until(|| (holding(&share).definitions_version() == 1).then_some(()));
    put(&owned, "second").and(share.check()).unwrap();
    assert_eq!([holding(&share), holding(&owned)].map(|it| it.definitions_version()), [2, 2]);
    assert_refused(put(&share, "third"), &["only its owner"]);
    assert_eq!(get(&share).unwrap(), "second");

    for (asking, other) in [(share.epochs(), owned.epochs()), (owned.epochs(), share.epochs())] {
        let (asking, other) = (asking.unwrap(), other.unwrap());
        let ((number, id), progress) = (other.current(), other.progress());
        assert!(asking.knows(number, id).unwrap() && !asking.knows(number, !id).unwrap());
        assert!(progress > 0 && asking.has_reached(number, progress).unwrap());
        assert!(!asking.has_reached(number, progress + 100_000).unwrap());
    }

    // The store's clock was an hour ahead when a record was written.
    let ahead = holding(&share).now_ms() + 3_600_000;
    assert!(ahead > bed.sql("SELECT extract(epoch FROM now())::bigint * 1000").parse().unwrap());
    bed.sql(&format!("UPDATE {{s}}.batch SET stamp = {ahead} WHERE partition = 3"));
    holding(&share).take(Blocks::ALL).unwrap();
    assert!(holding(&share).now_ms() < ahead - 1_800_000);
}

#[test]
fn nothing_is_ended_taken_or_confirmed_while_the_synchronous_standby_is_missing() {
    let bed = spread(Bed::with_own_server());
    let require = |names: &str| {
        bed.sql(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"));
        bed.sql("SELECT pg_reload_conf()");
    };
    let (share, b) = (join(&bed.node("a")), bed.node("b"));
    require("missing");
    until(|| share.availability().err());
    let own = holding(&share);
    assert!(own.confirmed_map().is_err() && share.epochs().unwrap().knows(9, 9).is_err());
    let taken = meanwhile(move || own.take(Blocks::ALL));
    // So many polls count as more than a lease.
    let mut polls = 0..60;
    until(|| {
        assert_eq!(b.watch().unwrap().silent, []);
        polls.next().is_none().then_some(())
    });
    assert_eq!(holding(&share).blocks(), Blocks::NONE);
    require("");
    assert_eq!(taken().unwrap(), Blocks::ALL);
}

#[test]
fn a_loss_is_noticed_by_the_share_or_by_its_watcher_and_stops_all() {
    for survives in [true, false] {
        // A server has room for one backup.
        let mut bed = spread(Bed::with_own_server());
        let (share, watcher) = (join(&bed.node("a")), bed.connect().unwrap());
        let mut log = share.take_log(LogName::Transactions).unwrap();
        holding(&share).take(Blocks::ALL).unwrap();
        write(&mut *log, "kept").unwrap();
        bed.server().back_up().unwrap();
        let lost = write(&mut *log, "lost").unwrap();
        await_beats(&bed, &share, 3);
        watcher.watch().unwrap();
        if !survives {
            share.interrupt();
        }
        bed.server().restore().unwrap();
        match survives {
            true => assert_refused(write(&mut *log, "more"), &["has lost acknowledged commits"]),
            false => assert_refused(watcher.watch(), &["has lost acknowledged commits"]),
        }
        assert!(watcher.join_share().unwrap().is_none());

        bed.sql("SELECT {s}.accept_loss()");
        assert_eq!(watcher.watch().unwrap().holders.unwrap().map.shares, []);
        let next = join(&watcher);
        holding(&next).take(Blocks::ALL).unwrap();
        assert!(next.epoch() > share.epoch() + 1_000);
        let mut log = next.take_log(LogName::Transactions).unwrap();
        assert_eq!(log.held().unwrap(), ["kept"]);
        assert!(write(&mut *log, "kept").unwrap() > lost);
        next.close().unwrap();
    }
}
