//! Outages of the store, and commits that it loses.

use std::time::Duration;

use handfast_log::LogError;
use handfast_postgres::Store;
use handfast_storage::Storage as _;
use handfast_testkit::{Flow, Relay};

use super::{Bed, assert_refused, get, meanwhile, put, take_in_turn, until};

#[test]
fn an_owner_that_comes_back_later_than_its_standby_goes_on() {
    let mut bed = Bed::with_own_server();
    bed.settings.takeover_after = Duration::from_millis(400);
    let relay = Relay::to(&bed.settings.url);
    let (owned, standby) = (bed.node_at("a", &relay.url).take_now().unwrap(), bed.node("b"));
    standby.watch().unwrap();
    relay.set(Flow::Broken);
    bed.server().crash().unwrap();
    bed.server().restart().unwrap();

    let lease = bed.settings.takeover_after;
    let seen = until(|| standby.watch().ok().filter(|seen| seen.silent_for > lease));
    assert!(!seen.may_take_over);
    relay.set(Flow::Open);
    put(&owned, "later").unwrap();
}

#[test]
fn nothing_is_taken_over_or_read_while_the_synchronous_standby_is_missing() {
    let bed = Bed::with_own_server();
    let require = |names: &str| {
        bed.sql(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"));
        bed.sql("SELECT pg_reload_conf()");
    };
    let (owned, standby) = (bed.node("a").take_now().unwrap(), bed.node("b"));
    require("missing");
    until(|| owned.availability().err());
    assert!(owned.check().is_err());
    // The count of the silence begins again and again.
    let (mut last, mut restarts) = (Duration::ZERO, 0);
    until(|| {
        let seen = standby.watch().unwrap();
        assert!(!seen.may_take_over);
        restarts += u32::from(seen.silent_for < std::mem::replace(&mut last, seen.silent_for));
        (restarts == 3).then_some(())
    });
    require("");
    until(|| owned.check().ok());

    owned.close().unwrap();
    require("missing");
    until(|| (bed.sql("SHOW synchronous_standby_names") == "missing").then_some(()));
    // Commits wait only once the checkpointer has read the setting.
    bed.sql("CHECKPOINT");
    let taken = meanwhile(move || take_in_turn(&standby).epoch());
    // The epoch becomes visible, and its answer is a success with a warning.
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                  WHERE wait_event = 'SyncRep' AND query LIKE '%take_over%'";
    for _ in 0..2 {
        until(|| (bed.sql(cancel) == "t").then_some(()));
    }
    let began = "SELECT number, after_beat = {s}.last_beat() FROM {s}.epoch WHERE number > 1";
    assert_eq!(bed.sql(began), "2|t");
    require("");
    assert_eq!(taken(), 2);
}

/// Returns a standby that has seen more than the server now has. No owner is left to notice.
fn lose_commits(bed: &mut Bed, loses_epoch: bool) -> Store {
    let (owned, standby) = (bed.node("a").take_now().unwrap(), bed.connect().unwrap());
    put(&owned, "kept").unwrap();
    bed.server().back_up().unwrap();
    let owned = if loses_epoch { bed.node("a").take_now().unwrap() } else { owned };
    put(&owned, "lost").unwrap();
    bed.await_beats(3);
    standby.watch().unwrap();
    drop(owned);
    bed.server().restore().unwrap();
    standby
}

#[test]
fn a_standby_notices_a_lost_epoch_and_keeps_others_out() {
    let mut bed = Bed::with_own_server();
    let standby = lose_commits(&mut bed, true);
    assert_refused(standby.watch(), &["has lost acknowledged commits", "epoch 2"]);
    assert_refused(bed.connect(), &["has lost acknowledged commits", "accept_loss()"]);

    bed.sql("SELECT {s}.accept_loss()");
    let owned = standby.take_now().unwrap();
    assert!(owned.epoch() > 2);
    assert_eq!(get(&owned).unwrap(), "kept");
}

#[test]
fn a_standby_notices_lost_heartbeats_also_after_another_node_has_taken_over() {
    let mut bed = Bed::with_own_server();
    let standby = lose_commits(&mut bed, false);
    let newcomer = bed.node("c").take_now().unwrap();
    // It now has more heartbeats than the standby has ever seen.
    bed.await_beats(8);
    assert_refused(standby.watch(), &["has lost acknowledged commits"]);
    assert!(matches!(put(&newcomer, "more"), Err(LogError::Deposed { .. })));
}
