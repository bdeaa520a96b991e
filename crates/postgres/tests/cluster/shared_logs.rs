//! Logs that several shares write: positions, pruning, ordered deliveries and exports.

use std::{iter, sync::Arc, time::Duration};

use handfast_core::{
    machine::{Queued, Summary},
    share::{Blocks, block},
};
use handfast_log::{
    Batch, Change, ListQuery, Log as _, LogError, NodeLog,
    lanes::Front,
    memory::MemoryDisk,
    transfer::{Gap, LogItem},
};
use handfast_postgres::{OwnedShare, Store};
use handfast_storage::{LogName, Storage};
use handfast_testkit::{Fault, Relay};

use super::{
    Bed, meanwhile,
    shares::{self, holding, join, write},
    until,
};

const MINUTE: Duration = Duration::from_secs(60);

/// Lists are refused while a heartbeat is late, which a busy machine must not cause.
pub(super) fn spread(bed: Bed) -> Bed {
    let mut bed = shares::spread(bed);
    bed.settings.takeover_after = MINUTE;
    bed
}

/// A share with the blocks of some streams, and its log of transactions.
pub(super) struct Holder {
    pub log: Box<dyn NodeLog>,
    share: OwnedShare,
}

fn blocks(streams: &[&str]) -> Blocks {
    streams.iter().map(|name| block(name)).collect()
}

impl Holder {
    pub fn of(node: &Store, streams: &[&str]) -> Self {
        let share = join(node);
        assert_eq!(holding(&share).take(blocks(streams)).unwrap(), blocks(streams));
        Self { log: share.take_log(LogName::Transactions).unwrap(), share }
    }

    pub fn give(&self, stream: &str, to: &Self) {
        holding(&self.share).give(blocks(&[stream])).unwrap();
        holding(&to.share).take(blocks(&[stream])).unwrap();
    }

    /// Appends a record, after which the stream has these branches in the queue `k`.
    fn queue(&mut self, stream: &str, branches: &[u8]) {
        let places = branches.iter().map(|branch| in_k(*branch)).collect();
        self.log.lanes().unwrap().set(&stream.into(), places);
        write(&mut *self.log, stream).unwrap();
    }

    /// The first of the queue `k`, with a `!` if it has its turn.
    fn first(&mut self) -> String {
        let front = self.log.lanes().unwrap().fronts(&["k".into()]).unwrap().remove(0);
        let Front { first: Some((stream, branch)), has_turn, .. } = front else { return "".into() };
        format!("{stream}.{branch}{}", if has_turn { "!" } else { "" })
    }
}

fn in_k(branch: u8) -> Queued {
    Queued { branch, key: "k".into() }
}

/// Closed streams, each with so many records.
pub(super) fn closed(streams: &[(&str, usize)]) -> Batch {
    let mut batch = Batch::default();
    for &(stream, count) in streams {
        let (stream, records) = (Arc::from(stream), vec!["{}".into(); count]);
        let summary = Summary { state: "done", label: "".into() };
        batch.push(Change { stream, records, snapshot: false, open: false, kept: false, summary });
    }
    batch
}

fn listed(log: &dyn NodeLog) -> Vec<(String, u64)> {
    let page = log.reader().list(&ListQuery { limit: 100, ..ListQuery::default() }).unwrap();
    page.lines.into_iter().map(|line| (line.name, line.last_position)).collect()
}

pub(super) fn names(log: &dyn NodeLog) -> Vec<String> {
    listed(log).into_iter().map(|(name, _)| name).collect()
}

#[test]
fn a_stream_that_was_read_ahead_is_read_again_after_a_write_or_a_move() {
    let bed = spread(Bed::new());
    let mut one = Holder::of(&bed.node("one"), &["a", "b", "c", "d"]);
    let mut two = Holder::of(&bed.node("two"), &["e"]);
    let count = |holder: &mut Holder, stream| holder.log.read(stream).unwrap().len();
    write(&mut *one.log, "a").unwrap();
    assert_eq!(count(&mut one, "a"), 1);
    one.log.read_ahead(["a", "b", "c", "d"].map(Arc::from).into());
    write(&mut *one.log, "b").unwrap();
    let unread = ["a", "b", "c", "d"].map(|stream| one.log.needs_round_trip(stream));
    assert_eq!(unread, [true, true, false, false]);
    assert_eq!(count(&mut one, "b"), 1);
    assert!(!one.log.needs_round_trip("a"), "that read took it along");

    one.log.append(&closed(&[("a", 1), ("c", 1)]), 1).unwrap();
    assert_eq!(["a", "c", "d"].map(|stream| count(&mut one, stream)), [2, 1, 0]);
    one.give("d", &two);
    write(&mut *two.log, "d").unwrap();
    two.give("d", &one);
    assert_eq!(count(&mut one, "d"), 1);
}

#[test]
fn positions_go_on_from_format_1_in_one_order_and_survive_a_lost_answer() {
    let bed = Bed::new();
    let owned = bed.connect().unwrap().take_now().unwrap();
    owned.take_log(LogName::Transactions).unwrap().append(&closed(&[("a", 5)]), 1).unwrap();
    owned.close().unwrap();
    let bed = spread(bed);
    let relay = Relay::to(&bed.settings.url);
    let mut one = Holder::of(&bed.node_at("one", &relay.url), &["a", "b"]);
    let mut two = Holder::of(&bed.node("two"), &["c"]);
    assert_eq!(write(&mut *two.log, "c").unwrap(), 6);
    relay.plan("write_shared_changes", Fault::LoseResponse);
    assert_eq!(one.log.append(&closed(&[("a", 2), ("b", 3)]), 1).unwrap(), 7..12);
    assert!(relay.has_happened());
    one.give("a", &two);
    assert_eq!(write(&mut *two.log, "a").unwrap(), 12);
    let read: Vec<_> = two.log.read("a").unwrap().iter().map(|entry| entry.position).collect();
    assert_eq!(read, [1, 2, 3, 4, 5, 7, 8, 12]);
    assert_eq!(listed(&*one.log), [("a".into(), 12), ("b".into(), 11), ("c".into(), 6)]);
    assert_eq!(two.log.open_streams().unwrap(), ["a".into(), "c".into()]);
    assert_eq!(one.log.open_streams().unwrap(), []);
    assert!(matches!(write(&mut *one.log, "a"), Err(LogError::Unusable { .. })));
    assert_eq!(two.log.read("a").unwrap().len(), 8);
}

#[test]
fn records_of_a_pack_keep_their_positions_if_other_shares_take_some_between() {
    let bed = spread(Bed::new());
    // As if another share took two positions after each of ours.
    bed.sql("ALTER SEQUENCE {s}.position_1 INCREMENT BY 3");
    let relay = Relay::to(&bed.settings.url);
    let mut one = Holder::of(&bed.node_at("one", &relay.url), &["a", "b"]);
    relay.plan("write_shared_changes", Fault::LoseResponse);
    assert_eq!(one.log.append(&closed(&[("a", 10), ("b", 1)]), 1).unwrap(), 3..34);
    assert!(relay.has_happened());
    assert_eq!(bed.sql("SELECT count(*) FROM {s}.finished"), "2");
    let read: Vec<_> = one.log.read("a").unwrap().iter().map(|entry| entry.position).collect();
    assert_eq!(read, [3, 6, 9, 12, 15, 18, 21, 24, 27, 30]);
    assert_eq!(one.log.read("b").unwrap()[0].position, 33);
}

#[test]
fn a_share_loads_its_blocks_among_more_open_streams_than_one_page_has() {
    let bed = spread(Bed::new());
    bed.sql(
        "INSERT INTO {s}.stream (first_position, first_version, last_position, last_version, \
         changed_at_ms, slot, kind, is_open, is_kept, name, state, label) \
         SELECT n, 1, n, 1, 0, n % 2 * 256, 1, true, false, int4send(0) || n::text::bytea, '', '' \
         FROM generate_series(1, 33000) AS n",
    );
    let (own, mut seen) = (join(&bed.node("one")), Vec::new());
    for block in [0, 1] {
        let taken = holding(&own).take(Blocks::from_iter([block])).unwrap();
        let visit = &mut |line: handfast_log::Line| seen.push(line.last_position);
        holding(&own).visit_open(LogName::Transactions, taken, visit).unwrap();
    }
    let expected = (1..=16_500).rev().map(|n| 2 * n).chain((1..=16_500).rev().map(|n| 2 * n - 1));
    assert!(seen.into_iter().eq(expected));
}

#[test]
fn a_stream_ages_by_the_owners_time_and_only_its_holder_prunes_it() {
    let bed = spread(Bed::new());
    let owned = bed.node("owner").take_now().unwrap();
    let mut ages = owned.take_log(LogName::Transactions).unwrap();
    let mut one = Holder::of(&bed.node("one"), &["a", "b", "c"]);
    let mut two = Holder::of(&bed.node("two"), &[]);
    one.log.append(&closed(&[("a", 1), ("b", 1)]), 1).unwrap();
    ages.aged(MINUTE, 10 * MINUTE).unwrap();
    one.log.append(&closed(&[("c", 1)]), 1).unwrap();
    one.give("a", &two);
    ages.aged(9 * MINUTE, 10 * MINUTE).unwrap();
    assert_eq!(two.log.aged(100 * MINUTE, 10 * MINUTE).unwrap(), 0, "its own time does not count");
    assert_eq!(ages.aged(MINUTE, 10 * MINUTE).unwrap(), 2);
    assert_eq!(ages.prune(2, 10).unwrap(), 0);
    assert_eq!((two.log.aged(MINUTE, 10 * MINUTE).unwrap(), two.log.last_position()), (2, 3));
    assert_eq!(two.log.prune(2, 10).unwrap(), 1);
    assert_eq!(names(&*ages), ["c", "b"]);
    // As if the block had left between the search and the removal.
    bed.sql(&format!("SELECT {{s}}.remove_finished(1::smallint, {}, '{{2}}')", two.share.epoch()));
    assert_eq!(one.log.prune(2, 10).unwrap(), 1);
    assert_eq!(
        (names(&*ages), &*bed.sql("SELECT count(*) FROM {s}.finished")),
        (vec!["c".into()], "1")
    );
}

#[test]
fn a_large_stream_is_removed_only_by_the_share_that_still_has_its_block() {
    let bed = spread(Bed::new());
    let mut one = Holder::of(&bed.node("one"), &["a"]);
    let two = Holder::of(&bed.node("two"), &["b"]);
    // Too large for `finished`, so it stays in `stream`.
    one.log.append(&closed(&[("a", 10_000)]), 1).unwrap();
    let streams_after_removal_by = |holder: &Holder| {
        let arguments = format!("1::smallint, {}, 99999, ARRAY['a'::bytea]", holder.share.epoch());
        bed.sql(&format!("SELECT {{s}}.remove_own_streams({arguments})"));
        bed.sql("SELECT count(*) FROM {s}.stream")
    };
    assert_eq!(streams_after_removal_by(&two), "1");
    assert_eq!(streams_after_removal_by(&one), "0");
}

#[test]
fn a_delivery_keeps_its_place_and_its_turn_across_shares() {
    let bed = spread(Bed::new());
    let mut one = Holder::of(&bed.node("one"), &["a", "c"]);
    let mut two = Holder::of(&bed.node("two"), &["b"]);
    one.queue("a", &[0, 1]);
    two.queue("b", &[0]);
    one.queue("c", &[0]);
    one.queue("a", &[0, 1, 2]);
    assert_eq!([two.first(), one.first(), two.first()], ["a.0", "a.0!", "a.0!"]);
    // As an append that took its position earlier, and commits only now.
    bed.sql("UPDATE {s}.lane SET number = 1 WHERE stream = 'b'");
    assert_eq!(two.first(), "a.0!");
    one.queue("a", &[1, 2]);
    assert_eq!([one.first(), two.first()], ["b.0", "b.0!"]);
    one.queue("c", &[]);
    two.queue("b", &[]);
    one.give("a", &two);
    assert_eq!([one.first(), two.first()], ["a.1", "a.1!"]);
    two.queue("a", &[2]);
    assert_eq!(two.first(), "a.2!");
    two.queue("a", &[]);
    assert_eq!(bed.sql("SELECT count(*) FROM {s}.lane"), "0");
}

#[test]
fn no_delivery_passes_one_from_before_the_store_was_spread() {
    let bed = Bed::new();
    let owned = bed.connect().unwrap().take_now().unwrap();
    let old = write(&mut *owned.take_log(LogName::Transactions).unwrap(), "a").unwrap();
    owned.close().unwrap();
    let bed = spread(bed);
    let mut two = Holder::of(&bed.node("two"), &["b"]);
    two.queue("b", &[0]);
    assert_eq!(two.first(), "b.0");
    let mut one = Holder::of(&bed.node("one"), &["a"]);
    // Its restart may write a record before its place is filled in.
    one.queue("a", &[0]);
    let lanes = one.log.lanes().unwrap();
    assert_eq!(lanes.unfilled().unwrap(), blocks(&["a"]));
    lanes.fill(blocks(&["a"]), &[("a".into(), in_k(0), old)]).unwrap();
    assert_eq!([two.first(), one.first()], ["a.0", "a.0!"]);
    one.queue("a", &[]);
    assert_eq!(two.first(), "b.0!");
}

#[test]
fn an_export_has_all_shares_at_one_moment_and_goes_on_above_them() {
    let bed = spread(Bed::new());
    let owned = bed.node("owner").take_now().unwrap();
    let mut one = Holder::of(&bed.node("one"), &["a"]);
    let mut two = Holder::of(&bed.node("two"), &["b"]);
    write(&mut *one.log, "a").and(write(&mut *two.log, "b")).unwrap();
    let mut export = owned.reader(LogName::Transactions).unwrap().export().unwrap();
    write(&mut *one.log, "a").and(write(&mut *two.log, "b")).unwrap();
    let items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    let LogItem::Head(head) = &items[0] else { panic!("{items:?}") };
    assert_eq!((head.last_position, head.epoch, items.len()), (2, two.share.epoch(), 5));

    let disk = MemoryDisk::new(head.cluster.clone());
    let mut import = disk.import();
    items.into_iter().try_for_each(|item| import.add(item)).unwrap();
    import.finish(Gap::None).unwrap();
    let mut restored = disk.open();
    assert_eq!(write(&mut restored, "b").unwrap(), 3);
    assert!(restored.epoch() > two.share.epoch());
}

#[test]
fn the_time_of_keys_goes_on_from_format_1_and_is_the_same_at_all_shares() {
    let bed = Bed::new();
    let owned = bed.connect().unwrap().take_now().unwrap();
    owned.take_log(LogName::Keys).unwrap().aged(1_000 * MINUTE, MINUTE).unwrap();
    owned.close().unwrap();
    let bed = spread(bed);
    // As if the cluster had run for so long.
    bed.sql("UPDATE {s}.meta SET keys_origin_ms = keys_origin_ms - 500 * 60000");
    let keys = join(&bed.node("one")).take_log(LogName::Keys).unwrap();
    assert_eq!(keys.open_before().unwrap().as_secs() / 6_000, 15);
    let owned = bed.node("owner").take_now().unwrap();
    let mut export = owned.reader(LogName::Keys).unwrap().export().unwrap();
    let items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    let [LogItem::Head(head), LogItem::Age(note)] = &items[..] else { panic!("{items:?}") };
    assert_eq!((head.open_ms / 6_000_000, note.open_ms), (15, head.open_ms));
}

#[test]
fn a_list_waits_until_what_it_shows_is_replicated() {
    let bed = spread(Bed::with_own_server());
    let one = Holder::of(&bed.node("one"), &["a"]);
    let reader = one.log.reader();
    // From now on only what calls `settle` waits, so the share's lease goes on.
    bed.sql(
        "ALTER FUNCTION {s}.durable RENAME TO strictly; CREATE FUNCTION {s}.durable(boolean) \
         RETURNS void LANGUAGE sql AS $$ SELECT set_config('synchronous_commit', \
         CASE WHEN current_query() LIKE '%settle%' THEN 'on' ELSE 'local' END, true) $$",
    );
    let configure = |setting: &str| {
        bed.sql(&format!("ALTER SYSTEM SET {setting}"));
        bed.sql("SELECT pg_reload_conf()");
    };
    configure("synchronous_commit = 'local'");
    configure("synchronous_standby_names = 'absent'");
    until(|| (bed.sql("SHOW synchronous_standby_names") == "absent").then_some(()));
    // Commits wait only once the checkpointer has read the setting.
    bed.sql("CHECKPOINT");
    let read = meanwhile(move || reader.marked("!1.1"));
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    until(|| (bed.sql(waiting) != "0").then_some(()));
    configure("synchronous_standby_names = ''");
    assert_eq!(read().unwrap(), None);
}

#[test]
fn a_stream_that_another_share_has_finished_goes_on_where_it_ended() {
    let bed = spread(Bed::new());
    let mut one = Holder::of(&bed.node("one"), &["a", "b"]);
    let mut two = Holder::of(&bed.node("two"), &["c"]);
    write(&mut *one.log, "a").unwrap();
    two.log.append(&closed(&[("c", 1)]), 1).unwrap();
    one.give("a", &two);
    two.log.append(&closed(&[("a", 1)]), 1).unwrap();
    two.give("a", &one);
    write(&mut *one.log, "a").unwrap();
    assert_eq!(one.log.read("a").unwrap().len(), 3);

    one.log.append(&closed(&[("b", 1)]), 1).unwrap();
    assert_eq!(one.log.prune(9, 9).unwrap(), 1);
    two.give("c", &one);
    assert_eq!(one.log.prune(9, 9).unwrap(), 1, "it is older than the last one that was pruned");
    assert_eq!(names(&*one.log), ["a"]);
}
