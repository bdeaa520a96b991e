//! The database follows the journal: it may be behind, and nobody notices.

use std::{
    fs,
    sync::{Barrier, mpsc},
    thread,
    time::Duration,
};

use handfast_log::{Batch, Entry, ListQuery, Log, LogError, Sqlite, SqliteOptions};
use rusqlite::Connection;

use crate::scratch::{Scratch, batch, count, hold, lagging_log, read_all, segments, write};

const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn what_was_acknowledged_is_seen_while_the_database_is_behind() {
    let scratch = Scratch::new();
    let (mut log, held) = lagging_log(&scratch);
    log.append(&batch("new", &["1", "2"], true), 1_000).unwrap();
    assert_eq!(count(&scratch.dir), 100);
    let readers = log.readers();
    let (asks, asked) = mpsc::channel();
    let lists = thread::spawn(move || {
        asks.send(()).unwrap();
        let query = ListQuery { limit: 50, ..ListQuery::default() };
        readers.ask(|reader| reader.list(&query)).unwrap()
    });
    asked.recv().unwrap();
    drop(held);
    assert_eq!(log.read("new").unwrap().len(), 2);
    let lines = lists.join().unwrap().lines;
    assert_eq!((lines.len(), lines[0].name.as_str(), lines[0].last_position), (41, "new", 402));
    assert_eq!(log.tail(399, 10).unwrap().len(), 3);
    assert_eq!(log.open_streams().unwrap().len(), 11);
}

/// A stream is read although the database cannot be written: old records come from there, and new
/// ones from memory.
#[test]
fn streams_are_read_while_the_database_is_behind() {
    let scratch = Scratch::new();
    let (mut log, held) = lagging_log(&scratch);
    let mut snapshot = batch("stream-7", &["1", "2"], true).changes()[0].clone();
    snapshot.snapshot = true;
    let mut last = Batch::default();
    last.push(snapshot);
    log.append(&last, 1).unwrap();
    log.append(&batch("stream-7", &["3"], true), 1).unwrap();
    log.append(&batch("stream-8", &["1"; 5], true), 1).unwrap();
    let pages = |log: &mut Sqlite, name: &str, limit| {
        let mut read = Vec::<Entry>::new();
        loop {
            let page = log.page(name, read.last(), limit).unwrap();
            let is_last = page.len() < limit;
            read.extend(page);
            if is_last {
                return read;
            }
        }
    };
    let mut whole = Vec::new();
    for name in ["stream-1", "stream-7", "stream-8", "nobody"] {
        whole.push((name, pages(&mut log, name, usize::MAX)));
    }
    assert_eq!(count(&scratch.dir), 100);
    assert_eq!(whole.iter().map(|(_, read)| read.len()).collect::<Vec<_>>(), [10, 2, 15, 0]);
    assert_eq!(whole[1].1.iter().map(|entry| entry.version).collect::<Vec<_>>(), [12, 13]);
    let check = |log: &mut Sqlite| {
        for limit in 1..17 {
            whole.iter().for_each(|(name, read)| assert_eq!(pages(log, name, limit), *read));
        }
    };
    check(&mut log);
    drop(held);
    log.open_streams().unwrap();
    check(&mut log);
    drop(log);
    check(&mut scratch.open().unwrap());
}

/// The process dies at each step: after an append, after the database has followed, and after the
/// opening that followed in its place.
#[test]
fn a_log_killed_at_any_step_is_whole() {
    let scratch = Scratch::new();
    let mut images = Vec::new();
    let mut log = scratch.open().unwrap();
    for number in 0..30 {
        let held = hold(&scratch.dir);
        write(&mut log, number..number + 1);
        images.push((number + 1, Scratch::copy(&scratch.dir)));
        drop(held);
        if number % 3 == 0 {
            log.open_streams().unwrap();
            images.push((number + 1, Scratch::image(&scratch.dir)));
        }
    }
    let whole = read_all(&mut log).unwrap();
    for (last, image) in images {
        let mut after = image.open().unwrap();
        assert_eq!(after.last_position(), last);
        let again = Scratch::image(&image.dir);
        for log in [&mut after, &mut again.open().unwrap()] {
            write(log, last..30);
            assert_eq!(read_all(log).unwrap(), whole, "killed after {last}");
        }
    }
}

/// The last append was not finished when the power failed: any part of it may be on disk. It was
/// never acknowledged, so it is dropped, and the log goes on.
#[test]
fn an_append_that_was_not_finished_is_dropped_in_silence() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    write(&mut log, 0..5);
    let held = hold(&scratch.dir);
    write(&mut log, 5..8);
    let before = Scratch::copy(&scratch.dir);
    log.append(&batch("last", &["1", "2"], true), 1).unwrap();
    let after = Scratch::copy(&scratch.dir);
    drop(held);
    let file = |scratch: &Scratch| fs::read(&segments(&scratch.dir)[0]).unwrap();
    let (old, new) = (file(&before), file(&after));
    let changed: Vec<_> = (0..old.len()).filter(|at| old[*at] != new[*at]).collect();
    let (first, end) = (changed[0], changed[changed.len() - 1] + 1);
    for at in first..end {
        // Everything before, or everything but this byte.
        let mut torn = old.clone();
        torn[first..at].copy_from_slice(&new[first..at]);
        let mut damaged = new.clone();
        damaged[at] ^= 0x10;
        for bytes in [torn, damaged] {
            let image = Scratch::copy(&before.dir);
            fs::write(&segments(&image.dir)[0], bytes).unwrap();
            let mut log = image.open().unwrap();
            assert_eq!((log.last_position(), log.read("last").unwrap().len()), (8, 0), "{at}");
            // Each opening costs several syncs.
            if at % 8 > 0 {
                continue;
            }
            log.append(&batch("last", &["3"], true), 1).unwrap();
            drop(log);
            let mut log = image.open().unwrap();
            assert_eq!((log.last_position(), log.read("last").unwrap().len()), (9, 1), "{at}");
        }
    }
}

/// After a loss of power the watermark may be behind. What followed the damage proves that it was
/// synced.
#[test]
fn a_damaged_append_is_named_if_others_followed_it() {
    let scratch = Scratch::new();
    let (_log, held) = lagging_log(&scratch);
    let image = Scratch::copy(&scratch.dir);
    drop(held);
    let old = Scratch::new();
    write(&mut old.open().unwrap(), 0..100);
    old.open().unwrap().close().unwrap();
    fs::copy(old.path("watermark"), image.path("watermark")).unwrap();
    let path = &segments(&image.dir)[0];
    let mut bytes = fs::read(path).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[used / 2] ^= 1;
    fs::write(path, bytes).unwrap();
    let error = image.open().unwrap_err();
    let LogError::Lost { found, synced, .. } = error else { panic!("{error}") };
    assert!(synced == found + 1 && (101..399).contains(&found), "{found} {synced}");
}

/// The directory as it is, with an older copy of the database.
fn with_old_database(scratch: &Scratch, old: &Scratch) -> Scratch {
    let image = Scratch::image(&scratch.dir);
    for file in ["log.db", "log.db-wal"] {
        fs::copy(old.path(file), image.path(file)).unwrap();
    }
    image
}

#[test]
fn an_older_copy_of_the_database_is_completed_or_refused() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    for name in ["first", "second"] {
        log.append(&batch(name, &["1"], false), 1_000).unwrap();
    }
    write(&mut log, 2..50);
    // That erases the journal, which then stays until something after position 50 is pruned.
    assert_eq!(log.prune(1, 100).unwrap(), 1);
    let old = Scratch::image(&scratch.dir);
    write(&mut log, 50..90);
    assert_eq!(with_old_database(&scratch, &old).open().unwrap().last_position(), 90);

    // The copy has a stream that was removed since.
    assert_eq!(log.prune(2, 100).unwrap(), 1);
    write(&mut log, 90..130);
    let error = with_old_database(&scratch, &old).open().unwrap_err();
    assert!(matches!(error, LogError::Lost { found: 90, synced: 130, .. }), "{error}");

    // What the copy lacks is erased from the journal.
    assert!(log.prune(u64::MAX, 100).unwrap() > 0);
    let error = with_old_database(&scratch, &old).open().unwrap_err();
    assert!(matches!(error, LogError::Lost { found: 50, synced: 130, .. }), "{error}");

    // It is from an earlier start.
    log.close().unwrap();
    let mut log = scratch.open().unwrap();
    write(&mut log, 130..131);
    let error = with_old_database(&scratch, &old).open().unwrap_err();
    assert!(matches!(error, LogError::Lost { .. }), "{error}");
}

/// Far more than the journal keeps.
#[test]
fn the_journal_stays_small_and_the_log_whole() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    write(&mut log, 0..1);
    log.open_streams().unwrap();
    let old = Scratch::image(&scratch.dir);
    let body = format!("\"{}\"", "x".repeat(4_000));
    let size = || -> u64 {
        // One may be renamed at this moment.
        segments(&scratch.dir)
            .iter()
            .map(|file| fs::metadata(file).map_or(0, |found| found.len()))
            .sum()
    };
    for number in 0..400 {
        let name = format!("stream-{}", number % 7 + 1);
        log.append(&batch(&name, &[&*body; 40], number % 2 == 0), number).unwrap();
        assert!(size() <= 64 << 20, "{} after {number}", size());
    }
    let streams = |log: &mut Sqlite| -> Vec<_> {
        (1..8).map(|number| log.read(&format!("stream-{number}")).unwrap().len()).collect()
    };
    let mut after = Scratch::image(&scratch.dir).open().unwrap();
    assert_eq!((log.last_position(), after.last_position()), (16_001, 16_001));
    assert_eq!(streams(&mut after), streams(&mut log));
    assert_eq!(streams(&mut log).iter().sum::<usize>(), 16_000);

    // With a watermark that is as old as the database, the journal alone tells that both are old.
    let image = with_old_database(&scratch, &old);
    fs::copy(old.path("watermark"), image.path("watermark")).unwrap();
    let error = image.open().unwrap_err();
    assert!(matches!(error, LogError::Lost { found: 1, synced: 2, .. }), "{error}");
}

/// Removals, releases and ages are in the database only. After each the power fails: of the
/// write-ahead file only what was synced with the change is left. The journal is read from there.
#[test]
fn what_only_the_database_has_outlasts_a_loss_of_power() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let cluster = Some(log.cluster().clone());
    write(&mut log, 0..100);
    log.close().unwrap();
    fs::write(scratch.path("accept-loss"), "").unwrap();
    let options = SqliteOptions { cluster, ..SqliteOptions::default() };
    let mut log = scratch.open_with(options).unwrap();
    // While somebody reads, the write-ahead file does not begin anew.
    let reader = Connection::open(scratch.path("log.db")).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM record").unwrap();
    let changes: [fn(&mut Sqlite); 4] = [
        |log| log.release("stream-1").unwrap(),
        |log| assert_eq!(log.aged(HOUR, HOUR).unwrap(), 0),
        |log| assert!(log.aged(HOUR, HOUR).unwrap() > 0),
        |log| assert_eq!(log.prune(u64::MAX, 20).unwrap(), 20),
    ];
    for (change, number) in changes.into_iter().zip((100..).step_by(50)) {
        write(&mut log, number..number + 10);
        change(&mut log);
        let synced = fs::metadata(scratch.path("log.db-wal")).unwrap().len();
        write(&mut log, number + 10..number + 50);
        log.open_streams().unwrap();
        let image = Scratch::image(&scratch.dir);
        let file = fs::OpenOptions::new().write(true).open(image.path("log.db-wal")).unwrap();
        assert!(file.metadata().unwrap().len() > synced);
        file.set_len(synced).unwrap();
        let mut after = image.open().unwrap();
        assert_eq!(after.last_position(), log.last_position());
        assert_eq!(after.held().unwrap(), log.held().unwrap());
        assert_eq!(after.open_before().unwrap(), log.open_before().unwrap());
        assert_eq!(read_all(&mut after).unwrap(), read_all(&mut log).unwrap(), "{number}");
    }
    assert_eq!((log.held().unwrap().len(), log.open_before().unwrap()), (9, 2 * HOUR));
}

/// Small batches and a long one: the next append waits until little is missing in the database.
#[test]
fn the_database_is_never_far_behind() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let held = hold(&scratch.dir);
    let body = format!("\"{}\"", "x".repeat(10_000));
    for number in 0..70 {
        log.append(&batch("small", &[&*body; 10], true), number).unwrap();
    }
    log.append(&batch("long", &[&*body; 2_000], true), 1).unwrap();
    drop(held);
    log.append(&batch("next", &["1"], true), 1).unwrap();
    assert!(count(&scratch.dir) >= 2_700 - 840, "{}", count(&scratch.dir));
}

/// The power fails while a tool has a checkpoint under way. The write-ahead file was never synced,
/// so the journal must still have all of it.
#[test]
fn the_journal_is_kept_while_a_tool_checkpoints() {
    static TOOL: Barrier = Barrier::new(2);
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let held = hold(&scratch.dir);
    let mut tool = Connection::open(scratch.path("log.db")).unwrap();
    // Called when the tool has begun, and waits for those who write.
    let wait = |_| {
        TOOL.wait();
        TOOL.wait();
        false
    };
    tool.busy_handler(Some(wait)).unwrap();
    let tool = thread::spawn(move || {
        tool.query_row("PRAGMA wal_checkpoint(FULL)", [], |_| Ok(())).unwrap();
    });
    TOOL.wait();
    drop(held);
    let body = format!("\"{}\"", "x".repeat(4_000));
    for number in 0..150 {
        log.append(&batch("long", &[&*body; 40], true), number).unwrap();
    }
    let image = Scratch::image(&scratch.dir);
    TOOL.wait();
    tool.join().unwrap();
    fs::remove_file(image.path("log.db-wal")).unwrap();
    assert_eq!(image.open().unwrap().read("long").unwrap().len(), 6_000);
}

/// One batch that is longer than a segment at first, and its pieces if the process dies between
/// them.
#[test]
fn a_batch_longer_than_a_segment_is_whole_or_not_there() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let body = format!("\"{}\"", "x".repeat(500_000));
    write(&mut log, 0..3);
    let before = Scratch::image(&scratch.dir);
    let held = hold(&scratch.dir);
    log.append(&batch("long", &[&*body; 30], true), 1).unwrap();
    let [whole, image] = [(); 2].map(|()| Scratch::copy(&scratch.dir));
    drop(held);
    assert_eq!(whole.open().unwrap().read("long").unwrap().len(), 30);

    // All but the end.
    for file in ["watermark", "log.db", "log.db-wal"] {
        fs::copy(before.path(file), image.path(file)).unwrap();
    }
    let last = segments(&image.dir).pop().unwrap();
    let mut bytes = fs::read(&last).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[end - 10..].fill(0);
    fs::write(&last, bytes).unwrap();
    let mut log = image.open().unwrap();
    assert_eq!((log.last_position(), log.read("long").unwrap().len()), (3, 0));
    write(&mut log, 3..6);
    drop(log);
    assert_eq!(image.open().unwrap().last_position(), 6);
}

/// The rows of a log's database.
fn rows(log: &mut Sqlite) -> Vec<String> {
    log.open_streams().unwrap();
    let database = Connection::open(log.dir().join("log.db")).unwrap();
    let all = "SELECT json_array(id, name, state, label, open, first_position, last_position,
            last_version, changed_at_ms, mark, kept) FROM stream
        UNION ALL SELECT json_array(position, stream, version, at_ms, format, body, crc)
            FROM record";
    let mut all = database.prepare(all).unwrap();
    all.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

#[test]
fn batches_that_are_written_together_give_the_same_rows_as_one_by_one() {
    let change = |number: u64| {
        let name = format!("stream-{}", number * number % 101);
        let bodies = ["1", "2", "3"];
        let some = batch(&name, &bodies[..=number as usize % 3], !number.is_multiple_of(4));
        let mut change = some.changes()[0].clone();
        (change.snapshot, change.kept) = (number.is_multiple_of(7), number.is_multiple_of(5));
        change.summary.label = format!("!{name} {number}");
        let mut batch = Batch::default();
        batch.push(change);
        batch
    };
    let scratches = [Scratch::new(), Scratch::new()];
    let [mut together, mut one_by_one] = scratches.each_ref().map(|it| it.open().unwrap());
    for numbers in [0..45, 45..200] {
        let held = hold(&scratches[0].dir);
        for number in numbers {
            together.append(&change(number), number).unwrap();
            one_by_one.append(&change(number), number).unwrap();
            one_by_one.open_streams().unwrap();
        }
        drop(held);
        assert_eq!(rows(&mut together), rows(&mut one_by_one));
    }
}

/// More names than the first filter of names has room for, so it is made again while they come.
#[test]
fn no_stream_is_ever_taken_for_new() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let name = |number: u64| format!("name-{number}");
    let check = |log: &mut Sqlite, end: u64| {
        for name in (0..end).step_by(997).map(name) {
            assert_eq!(log.read(&name).unwrap().len(), 1, "{name}");
        }
        assert_eq!(log.read(&name(end)).unwrap(), []);
    };
    for first in (0..400_000).step_by(5_000) {
        if first == 350_000 {
            drop(log);
            log = scratch.open().unwrap();
            check(&mut log, first);
        }
        let mut many = Batch::default();
        for number in first..first + 5_000 {
            many.push(batch(&name(number), &["1"], false).changes()[0].clone());
        }
        log.append(&many, 1).unwrap();
        check(&mut log, first + 5_000);
    }
}
