//! The change from format 1 to format 2, and commands on a spread store.

use std::{io::Write as _, process::Stdio, time::Duration};

use handfast_core::share::Blocks;
use handfast_log::LogError;
use handfast_postgres::{Store, StoreTarget, schema_sql, spread_sql};
use handfast_storage::{LogName, Moved, Storage, Target as _};
use handfast_testkit::{Fault, Flow, Relay};

use super::{
    ADMIT_OLDER_NODES, Bed, assert_refused, get, member, put,
    refusals::Role,
    shares::{end_in_turn, holding, join, open_streams, spread, write},
    turn, until,
};

#[test]
fn spreading_deposes_the_owner_and_keeps_what_it_wrote() {
    let bed = Bed::new();
    let relay = Relay::to(&bed.settings.url);
    let (a, b) = (bed.node_at("a", &relay.url), bed.node("b"));
    let before = turn(&b);
    let owned = a.take_now().unwrap();
    assert!(owned.spread().is_none() && a.watch().unwrap().holders.is_none());
    put(&owned, "kept").unwrap();
    write(&mut *owned.take_log(LogName::Transactions).unwrap(), "order-1").unwrap();
    let seen = b.watch().unwrap();
    relay.plan(".add_batch(", Fault::StallStatement);
    until(|| relay.has_happened().then_some(()));

    b.spread().unwrap();
    b.spread().unwrap();
    relay.set(Flow::Open);
    assert!(matches!(put(&owned, "late"), Err(LogError::Deposed { .. })));
    // As a node that reads only format 1 would, after a pause.
    assert!([before, seen].iter().all(|seen| b.take_over(seen).unwrap().is_none()));
    let seen = b.watch().unwrap();
    assert_eq!((seen.format, seen.may_take_over), (2, true));
    let next = b.take_over(&seen).unwrap().unwrap();
    assert_eq!((next.epoch(), get(&next).unwrap()), (2, "kept".into()));
    assert_eq!((holding(&next).share(), holding(&next).blocks()), (None, Blocks::NONE));

    let share = join(&b);
    holding(&share).take(Blocks::ALL).unwrap();
    assert_eq!((share.epoch(), open_streams(&share)), (3, vec!["order-1".into()]));
    assert_eq!(b.status().unwrap().holders.unwrap().members[&3], member("b"));
    assert_eq!(a.node_secret().unwrap(), b.node_secret().unwrap());
    assert_ne!(a.node_secret().unwrap(), Bed::new().connect().unwrap().node_secret().unwrap());
}

#[test]
fn an_owner_can_keep_standbys_out_until_it_has_spread_the_store() {
    let mut bed = Bed::new();
    bed.settings.takeover_after = Duration::from_secs(600);
    let (a, b) = (bed.node("a"), bed.node("b"));
    let owned = a.take_now().unwrap();
    owned.keep_at_close();
    owned.close().unwrap();
    assert!(!b.watch().unwrap().may_take_over);
    a.spread().unwrap();
    assert!(a.watch().unwrap().may_take_over && b.watch().unwrap().may_take_over);
}

#[test]
fn a_living_node_of_format_1_holds_the_store_back() {
    let bed = Bed::new();
    let a = bed.node("a");
    let owned = a.take_now().unwrap();
    bed.sql(ADMIT_OLDER_NODES);
    bed.sql("INSERT INTO {s}.node VALUES ('old', '', '', 1, now() + interval '1 hour')");
    assert_refused(a.spread(), &["`old`", "Upgrade"]);
    let error = bed.try_sql(&spread_sql(&bed.settings.schema)).unwrap_err();
    assert!(error.contains("only format 1: old"), "{error}");
    put(&owned, "still the owner").unwrap();
    bed.sql("UPDATE {s}.node SET seen_at = now() - interval '1 minute' WHERE name = 'old'");
    a.spread().unwrap();
    assert_eq!(a.status().unwrap().format, 2);
}

#[test]
fn a_lock_that_stops_the_migration_is_named() {
    let bed = Bed::new();
    let node = bed.node("a");
    let mut psql = handfast_testkit::system_command("psql");
    let mut psql = psql.args(["-Xq", &bed.settings.url]).stdin(Stdio::piped()).spawn().unwrap();
    // As `VACUUM` and `CREATE INDEX CONCURRENTLY` do.
    let (session, schema) = (psql.stdin.as_mut().unwrap(), &bed.settings.schema);
    writeln!(session, "BEGIN; LOCK {schema}.stream IN SHARE UPDATE EXCLUSIVE MODE;").unwrap();
    let is_held = "SELECT granted FROM pg_locks WHERE relation = '{s}.stream'::regclass";
    until(|| (bed.sql(is_held) == "t").then_some(()));
    let refused = node.spread();
    // This closes its input.
    psql.wait().unwrap();
    assert_refused(refused, &["a lock on its tables is held by another session"]);
    node.spread().unwrap();
}

#[test]
fn an_administrator_spreads_a_schema_and_its_rights_carry_over() {
    let bed = Bed::new();
    let role = Role::new(&bed);
    bed.sql(&schema_sql(&bed.settings.schema));
    bed.sql(
        "GRANT USAGE ON SCHEMA {s} TO {s}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO {s}",
    );
    let node = bed.node_at("a", &role.1);
    assert_refused(node.check_spread(), &["store schema --spread"]);
    bed.sql(&spread_sql(&bed.settings.schema));
    bed.sql("REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {s} FROM PUBLIC");
    assert_eq!(bed.sql("SELECT has_function_privilege('{s}', '{s}.next_epoch()', 'EXECUTE')"), "t");
    bed.sql("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {s} TO PUBLIC");

    let (owned, share) = (node.take_now().unwrap(), join(&node));
    holding(&share).take(Blocks::ALL).unwrap();
    write(&mut *share.take_log(LogName::Keys).unwrap(), "key").unwrap();
    share.close().and(owned.close()).unwrap();
}

#[test]
fn the_sample_of_format_2_opens() {
    let mut bed = Bed::new();
    bed.settings.takeover_after = Duration::from_millis(400);
    let node = bed.node("b");
    bed.sql(include_str!("../../src/tests/format-1.sql"));
    node.spread().unwrap();
    bed.sql(ADMIT_OLDER_NODES);
    bed.sql(include_str!("../../src/tests/format-2.sql"));
    let holders = node.watch().unwrap().holders.unwrap();
    assert_eq!((holders.map.version, holders.map.last_epoch), (40, 9));
    assert_eq!(holders.map.share(1).unwrap().blocks, Blocks::from_iter([0, 127]));
    assert_eq!(holders.members[&9], member("a"));

    end_in_turn(&node, 9);
    let share = join(&node);
    assert_eq!((share.number(), share.epoch()), (1, 10));
    let epochs = share.epochs().unwrap();
    assert!(epochs.knows(8, 88).unwrap() && epochs.has_reached(8, 5).unwrap());
    assert!(!epochs.has_reached(8, 6).unwrap() && !epochs.has_reached(9, 13).unwrap());
    holding(&share).take(Blocks::ALL).unwrap();
    assert_eq!(open_streams(&share), ["order-1"]);
    let mut log = share.take_log(LogName::Transactions).unwrap();
    assert_eq!((log.id(), log.held().unwrap()), (u64::MAX, vec!["order-1".into()]));
    assert!(write(&mut *log, "order-1").unwrap() > 104);
}

#[test]
fn a_move_gets_all_shares_out_and_keeps_them_out() {
    let bed = spread(Bed::new());
    let node = bed.node("a");
    let share = join(&node);
    assert_refused(Store::take_stopped(&bed.settings), &["node `a` has a share", "Stop all"]);
    assert_refused(StoreTarget::begin(&bed.settings), &["not empty"]);
    share.check().unwrap();
    drop(share);

    let backup = Store::take_stopped(&bed.settings).unwrap();
    assert_eq!(holding(&backup).confirmed_map().unwrap().shares, []);
    assert!(node.join_share().unwrap().is_none());
    backup.close().unwrap();
    join(&node).close().unwrap();

    let stopped = Store::take_stopped(&bed.settings).unwrap();
    stopped.mark_moved(&Moved { backup: "id".into(), to: "/backups/move".into() }).unwrap();
    stopped.close().unwrap();
    assert!(node.join_share().unwrap().is_none());
    bed.sql("SELECT {s}.undo_move()");
    let _owned = node.take_now().unwrap();
    join(&node);
}

#[test]
fn an_unused_spread_store_takes_a_restore() {
    let bed = spread(Bed::new());
    let early = bed.connect().unwrap();
    let mut target = StoreTarget::begin(&bed.settings).unwrap();
    super::restores::fill(&mut target, "a.1.json");
    Box::new(target).finish("id").unwrap();
    assert!(early.join_share().unwrap().is_none());
    let share = join(&bed.node("a"));
    assert_eq!((share.epoch(), get(&share).unwrap()), (4, "restored".into()));
}
