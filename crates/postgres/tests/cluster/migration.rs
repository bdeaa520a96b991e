//! The migration of a store that 0.4.0 or 0.5.0 has made.

use std::{io::Write as _, process::Stdio};

use handfast_core::{machine::Summary, share::Blocks};
use handfast_log::{
    Batch, Change, ListQuery, LogError, NodeLog, by_name::NameQuery, transfer::Gap,
};
use handfast_postgres::{StoreSettings, StoreTarget, migration_sql};
use handfast_storage::{LogName, Memory, Storage, Target as _};

use super::{
    ADMIT_OLDER_NODES, Bed, assert_refused, put,
    refusals::Role,
    shared_logs::{self, Holder, closed, names},
    shares::{holding, join, open_streams, write},
    until,
};

const RELEASED_SCHEMA: &str = include_str!("store-0.5.0.sql");
const WORD: &str = "!#ann=customer";
const TOO_OLD: &str = "the tables of a later version, and this program has 0.";
const LIST_OLD_NODE: &str =
    "INSERT INTO {s}.node VALUES ('old', 'there', '0.4.0', 2, now() + interval '1 hour')";
const OLD_TAKE_OVER: &str = "SELECT {s}.take_over(true, format, id, \
    (SELECT id FROM {s}.epoch ORDER BY number DESC LIMIT 1), NULL, \
    'old', 'there', '0.4.0', 1, 7, '{}') FROM {s}.meta";
const OLD_JOIN_SHARE: &str =
    "SELECT {s}.join_share(true, id, 'old', 'there', '0.4.0', 1, 7, '{}') FROM {s}.meta";
const GRANTS: &str = "GRANT USAGE ON SCHEMA {s} TO {s}; \
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {s} TO {s}";

/// A store as 0.5.0 has made it.
fn released() -> Bed {
    let bed = Bed::new();
    bed.sql(RELEASED_SCHEMA);
    bed.connect().unwrap();
    bed
}

/// A statement of 0.4.0, as 0.5.0 sends it.
fn as_released(sql: &str) -> String {
    let sql = sql.replace("'0.4.0', 2, now", "'0.5.0', 3, now").replace("0.4.0", "0.5.0");
    format!("SET LOCAL handfast.format_max = 3; {sql}")
}

/// A store as 0.4.0 has made it.
fn unmigrated() -> Bed {
    let bed = released();
    bed.sql(ADMIT_OLDER_NODES);
    bed.sql(
        "DROP TABLE {s}.stream_label; DROP FUNCTION {s}.label_words, {s}.index_labels, \
         {s}.remove_labels, {s}.closed_at, {s}.list_labelled, {s}.find_labelled CASCADE",
    );
    bed
}

fn is_migrated(bed: &Bed) -> bool {
    bed.sql("SELECT to_regclass('{s}.finished') IS NOT NULL") == "t"
}

#[track_caller]
fn assert_fails(bed: &Bed, sql: &str, words: &str) {
    let error = bed.try_sql(sql).unwrap_err();
    assert!(error.contains(words), "{error}");
}

/// Appends a finished run with a label, and finds it by that label.
fn finish_labelled(log: &mut dyn NodeLog) {
    let mut batch = Batch::default();
    batch.push(Change {
        stream: "labelled".into(),
        records: vec!["{}".into()],
        snapshot: false,
        open: false,
        kept: false,
        summary: Summary { state: "committed", label: format!("!run {WORD}") },
    });
    log.append(&batch, 1).unwrap();
    let query = ListQuery { limit: 9, ..ListQuery::default() };
    let page = log.reader().list_labelled(&query, &[WORD.into()]).unwrap();
    assert_eq!(Vec::from_iter(page.lines.iter().map(|line| &*line.name)), ["labelled"]);
}

#[test]
fn the_last_upgraded_node_migrates_and_older_ones_stay_out() {
    let bed = unmigrated();
    bed.sql(LIST_OLD_NODE);
    let node = bed.node("a");
    let owned = node.take_now().unwrap();
    let mut log = owned.take_log(LogName::Transactions).unwrap();
    write(&mut *log, "open").unwrap();
    assert!(!log.reader().is_migrated());

    bed.sql("DELETE FROM {s}.node WHERE name = 'old'");
    bed.node("b");
    until(|| log.reader().is_migrated().then_some(()));
    finish_labelled(&mut *log);
    finish_labelled(&mut *log);
    assert_eq!(log.open_streams().unwrap(), ["open".into()]);
    assert_eq!(log.prune(u64::MAX, 9).unwrap(), 1);
    assert_eq!(bed.sql("SELECT count(*) FROM {s}.finished_label"), "0");

    assert_fails(&bed, LIST_OLD_NODE, TOO_OLD);
    assert_fails(&bed, OLD_TAKE_OVER, TOO_OLD);
    put(&owned, "still the owner").unwrap();
    node.spread().unwrap();
    assert_fails(&bed, OLD_JOIN_SHARE, TOO_OLD);
}

#[test]
fn a_silent_older_node_holds_the_migration_back_until_it_has_no_work() {
    let bed = unmigrated();
    let migration = migration_sql(&bed.settings.schema);
    bed.sql(&LIST_OLD_NODE.replace("+ interval '1 hour'", "- interval '1 minute'"));
    bed.sql(OLD_TAKE_OVER);
    assert_fails(&bed, &migration, "cannot read a migrated store: old");
    bed.connect().unwrap().spread().unwrap();
    bed.sql(OLD_JOIN_SHARE);
    assert_fails(&bed, &migration, "cannot read a migrated store: old");

    let node = bed.node("a");
    let share = join(&node);
    holding(&share).take(Blocks::ALL).unwrap();
    let mut log = share.take_log(LogName::Transactions).unwrap();
    write(&mut *log, "open").unwrap();
    bed.sql("SELECT {s}.end_share(true, epoch, id, NULL) FROM {s}.share WHERE node = 'old'");
    bed.node("b");
    until(|| log.reader().is_migrated().then_some(()));
    finish_labelled(&mut *log);
    assert_eq!(open_streams(&share), ["open"]);
    assert_fails(&bed, OLD_JOIN_SHARE, TOO_OLD);
}

#[test]
fn records_are_packed_only_once_no_older_node_can_read_them() {
    let bed = unmigrated();
    bed.sql(LIST_OLD_NODE);
    bed.connect().unwrap().spread().unwrap();
    let node = bed.node("a");
    let share = join(&node);
    holding(&share).take(Blocks::ALL).unwrap();
    let mut log = share.take_log(LogName::Transactions).unwrap();
    log.append(&closed(&[("run", 3)]), 1).unwrap();
    assert_eq!(bed.sql("SELECT convert_from(body, 'UTF8') FROM {s}.record"), "{}\n{}\n{}");

    // The migration must bring the function, because that of 0.4.0 knows no packs.
    bed.sql("DROP FUNCTION {s}.add_shared_records; DELETE FROM {s}.node WHERE name = 'old'");
    bed.node("b");
    until(|| log.reader().is_migrated().then_some(()));
    log.append(&closed(&[("run", 3)]), 2).unwrap();
    assert_eq!(bed.sql("SELECT last_version FROM {s}.finished"), "6");
    let read = log.read("run").unwrap();
    assert_eq!(Vec::from_iter(read.iter().map(|entry| entry.position)), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn runs_of_0_5_0_go_on_after_the_migration_and_its_programs_stay_out() {
    let bed = released();
    bed.sql(&as_released(LIST_OLD_NODE));
    let node = bed.node("a");
    let owned = node.take_now().unwrap();
    let mut log = owned.take_log(LogName::Transactions).unwrap();
    write(&mut *log, "open").unwrap();
    log.append(&closed(&[("expiring", 2)]), 1).unwrap();
    finish_labelled(&mut *log);
    assert!(!is_migrated(&bed));

    bed.sql("DELETE FROM {s}.node WHERE name = 'old'");
    bed.node("b");
    // The owner notices within a second, and writes as before until then.
    until(|| {
        log.append(&closed(&[("open", 1)]), 1).unwrap();
        (bed.sql("SELECT count(*) FROM {s}.finished") == "1").then_some(())
    });
    finish_labelled(&mut *log);
    assert_eq!(names(&*log), ["labelled", "open", "expiring"]);
    assert_eq!(log.read("open").unwrap()[0].position, 1);
    assert_eq!(log.read("labelled").unwrap().len(), 2);
    assert_eq!(bed.sql("SELECT count(*) FROM {s}.stream_label"), "0");
    assert_eq!((log.prune(u64::MAX, 2).unwrap(), names(&*log)), (2, vec!["labelled".into()]));

    // A node that was paused, and a backup, which has no address.
    let backup = OLD_TAKE_OVER.replace("'there'", "''");
    for statement in [LIST_OLD_NODE, OLD_TAKE_OVER, &backup] {
        assert_fails(&bed, &as_released(statement), TOO_OLD);
    }
    node.spread().unwrap();
    assert_fails(&bed, &as_released(OLD_JOIN_SHARE), TOO_OLD);
    let (_, from_labels) = RELEASED_SCHEMA.split_once("-- The index of labels").unwrap();
    assert_fails(&bed, &format!("-- {from_labels}"), "parameter defaults");
}

#[test]
fn a_node_that_has_not_noticed_the_migration_misses_no_finished_run() {
    let bed = released();
    bed.sql(&as_released(LIST_OLD_NODE));
    let bed = shared_logs::spread(bed);
    let node = bed.node("late");
    let mut late = Holder::of(&node, &["b", "c"]);
    late.log.append(&closed(&[("b", 1), ("c", 1)]), 1).unwrap();
    // This ends its checks.
    node.leave();
    bed.sql("DELETE FROM {s}.node WHERE name = 'old'");
    let early_node = bed.node("early");
    until(|| is_migrated(&bed).then_some(()));
    let mut early = Holder::of(&early_node, &["a"]);
    early.log.append(&closed(&[("a", 1)]), 1).unwrap();

    let reader = late.log.reader();
    let filter = &ListQuery { limit: 9, ..ListQuery::default() };
    let by_name = reader.list_by_name(NameQuery { filter, below: None, since_ms: 0 }).unwrap();
    assert_eq!((by_name.lines.len(), reader.scan(filter).unwrap().unwrap().lines.len()), (3, 3));
    assert!(reader.has_prefix("a").unwrap());
    early.give("a", &late);
    write(&mut *late.log, "a").unwrap();
    assert_eq!(late.log.read("a").unwrap().len(), 2);

    // A row from before the migration is removed only by the holder of its block.
    late.give("c", &early);
    assert_eq!((early.log.prune(9, 9).unwrap(), names(&*late.log).len()), (1, 2));
}

#[test]
fn an_administrator_migrates_if_the_nodes_may_not() {
    let bed = unmigrated();
    let role = Role::new(&bed);
    bed.sql(GRANTS);
    let node = bed.node_at("a", &role.1);
    let owned = node.take_now().unwrap();
    let mut log = owned.take_log(LogName::Transactions).unwrap();
    assert!(!is_migrated(&bed));
    for _ in 0..2 {
        // On a machine that stalls, it may not get its locks in time.
        until(|| bed.try_sql(&migration_sql(&bed.settings.schema)).ok());
    }
    until(|| log.reader().is_migrated().then_some(()));
    finish_labelled(&mut *log);
}

#[test]
fn a_store_without_the_search_for_new_names_works_and_gets_it() {
    let bed = Bed::new();
    bed.connect().unwrap();
    bed.sql("DROP FUNCTION {s}.existing");
    let role = Role::new(&bed);
    bed.sql(GRANTS);
    let node = bed.node_at("may-not-migrate", &role.1);
    let owned = node.take_now().unwrap();
    let mut log = owned.take_log(LogName::Transactions).unwrap();
    log.read_ahead(vec!["new".into()]);
    finish_labelled(&mut *log);
    assert!(!log.needs_round_trip("new"));
    assert_eq!(bed.sql("SELECT count(*) FROM {s}.finished"), "1");

    let _node = bed.node("b");
    until(|| (bed.sql("SELECT to_regproc('{s}.existing') IS NOT NULL") == "t").then_some(()));
    assert_eq!(names(&*log), ["labelled"]);
}

#[test]
fn a_migration_whose_connection_ends_leaves_nothing() {
    let bed = unmigrated();
    let mut psql = handfast_testkit::system_command("psql");
    psql.args(["-Xq", "-vON_ERROR_STOP=1", &bed.settings.url]);
    let mut psql = psql.stdin(Stdio::piped()).spawn().unwrap();
    let script = migration_sql(&bed.settings.schema);
    let unfinished = script.strip_suffix("COMMIT;\n").unwrap();
    psql.stdin.as_mut().unwrap().write_all(unfinished.as_bytes()).unwrap();
    assert!(psql.wait().unwrap().success());
    // This waits for the rollback.
    bed.sql(LIST_OLD_NODE);
    assert!(!is_migrated(&bed));
    bed.sql("DELETE FROM {s}.node");
    let _node = bed.node("a");
    until(|| is_migrated(&bed).then_some(()));
}

fn restore_labelled(settings: &StoreSettings) -> Result<(), LogError> {
    let source = Memory::of_cluster(handfast_core::id::Cluster::new("bank").unwrap()).open();
    let mut log = source.take_log(LogName::Transactions)?;
    finish_labelled(&mut *log);
    let mut export = log.reader().export()?;
    let mut target = StoreTarget::begin(settings)?;
    let mut import = target.log(LogName::Transactions)?;
    while let Some(item) = export.next()? {
        import.add(item)?;
    }
    import.finish(Gap::None)
}

#[test]
fn a_restore_migrates_its_target_or_refuses_labels() {
    let bed = unmigrated();
    let role = Role::new(&bed);
    bed.sql(GRANTS);
    let without_rights = bed.settings(|it| it.url = role.1.clone());
    assert_refused(restore_labelled(&without_rights), &["labels", "store schema --migrate"]);
    restore_labelled(&bed.settings).unwrap();
    assert_eq!(bed.sql("SELECT encode(word, 'escape') FROM {s}.stream_label"), WORD);
}
