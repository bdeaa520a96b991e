//! What befalls a log while it is open: its files are removed, its time passes, others look at it.

use std::{
    fs::{self, OpenOptions, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    process::Command,
    time::Duration,
};

use handfast_log::{Log, LogError, Sqlite, SqliteOptions};
use rusqlite::Connection;
use rustix::fs::{FlockOperation, fcntl_lock};

use crate::scratch::{Scratch, batch, busy_log, read_all, segments, write};

#[test]
fn a_log_whose_files_are_removed_or_replaced_takes_nothing_more() {
    type Harm = fn(&Path);
    let remove: fn(&Path, &str) = |dir, file| fs::remove_file(dir.join(file)).unwrap();
    let harms: [(&str, bool, Harm); 6] = [
        ("log.db", true, |dir| fs::remove_file(dir.join("log.db")).unwrap()),
        ("log.db-wal", true, |dir| fs::remove_file(dir.join("log.db-wal")).unwrap()),
        ("the journal", true, |dir| fs::remove_file(&segments(dir)[0]).unwrap()),
        ("watermark", true, |dir| fs::remove_file(dir.join("watermark")).unwrap()),
        ("replaced", true, |dir| {
            fs::copy(dir.join("log.db"), dir.join("other")).unwrap();
            fs::rename(dir.join("other"), dir.join("log.db")).unwrap();
        }),
        ("the directory", false, |dir| fs::remove_dir_all(dir).unwrap()),
    ];
    for (what, can_be_saved, harm) in harms {
        let scratch = Scratch::new();
        let mut log = busy_log(&scratch);
        log.check().unwrap();
        harm(&scratch.dir);
        assert!(matches!(log.check(), Err(LogError::Gone { .. })), "{what}");
        let error = log.append(&batch("late", &["{}"], false), 1_000).unwrap_err();
        let LogError::Gone { saved, .. } = &error else { panic!("{what}: {error}") };
        assert_eq!(saved.is_some(), can_be_saved, "{what}: {error}");
        let Some(saved) = saved else { continue };
        // What was acknowledged is in that file, and a node can go on with it.
        let before = read_all(&mut log).unwrap();
        drop(log);
        for file in ["log.db", "log.db-wal", "log.db-shm"] {
            if scratch.path(file).exists() {
                remove(&scratch.dir, file);
            }
        }
        fs::rename(saved, scratch.path("log.db")).unwrap();
        let mut after = scratch.open().unwrap();
        assert_eq!(read_all(&mut after).unwrap(), before, "{what}");
    }
}

/// A tool that closes a database removes the write-ahead file, unless it sees that others have
/// locked the database. Only locks of another process count, so the attempt is made by a child.
#[test]
fn the_database_is_locked_against_tools_that_close_it() {
    if let Some(file) = std::env::var_os("HANDFAST_TEST_LOCKED") {
        let file = OpenOptions::new().read(true).write(true).open(file).unwrap();
        fcntl_lock(file, FlockOperation::NonBlockingLockExclusive).unwrap_err();
        return;
    }
    let scratch = Scratch::new();
    let _log = scratch.open().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "running::the_database_is_locked_against_tools_that_close_it"]);
    child.env("HANDFAST_TEST_LOCKED", scratch.path("log.db"));
    assert!(child.output().unwrap().status.success());
}

/// After a failed sync of the database nobody knows what is in it, and the next sync does not tell.
/// Here the database cannot grow any more, because the child may not write longer files.
#[test]
fn a_log_whose_database_fails_takes_nothing_more() {
    let body = format!("\"{}\"", "x".repeat(4_000));
    if let Some(dir) = std::env::var_os("HANDFAST_TEST_SHORT") {
        let mut log = Sqlite::open(dir.as_ref(), SqliteOptions::default()).unwrap();
        let error = loop {
            if let Err(error) = log.append(&batch("a", &[&*body; 40], true), 1) {
                break error;
            }
        };
        println!("{error}; {} records", log.last_position());
        return;
    }
    let scratch = Scratch::new();
    let mut child = handfast_testkit::system_command("sh");
    child.args(["-c", "trap '' XFSZ; ulimit -f 90000; exec \"$@\"", "sh"]);
    child.arg(std::env::current_exe().unwrap());
    child.args(["--exact", "running::a_log_whose_database_fails_takes_nothing_more"]);
    child.arg("--nocapture").env("HANDFAST_TEST_SHORT", &scratch.dir);
    let said = String::from_utf8(child.output().unwrap().stdout).unwrap();
    assert!(said.contains("failed to move the write-ahead file into"), "{said}");
    let mut log = scratch.open().unwrap();
    assert!(said.contains(&format!("; {} records", log.last_position())), "{said}");
    assert_eq!(log.read("a").unwrap().len() as u64, log.last_position());
}

#[test]
fn what_is_kept_for_a_time_is_kept_by_the_time_that_the_log_was_open() {
    let (minute, hour) = (Duration::from_secs(60), Duration::from_secs(3_600));
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    let old = |log: &mut Sqlite, passed| log.aged(passed, hour).unwrap();
    write(&mut log, 0..10);
    assert_eq!(old(&mut log, minute), 0);
    write(&mut log, 10..30);
    assert_eq!(old(&mut log, 30 * minute), 0);
    log.close().unwrap();
    // However long it was closed.
    let mut log = scratch.open().unwrap();
    write(&mut log, 30..40);
    assert_eq!(old(&mut log, 29 * minute), 0);
    assert_eq!(old(&mut log, minute), 10, "noted an hour ago");
    assert_eq!(old(&mut log, 28 * minute), 10);
    assert_eq!(old(&mut log, 2 * minute), 30);
    assert_eq!(old(&mut log, 10 * hour), 40);
    assert_eq!(log.aged(Duration::ZERO, Duration::ZERO).unwrap(), 40);
    // Notes that nobody needs any more are gone.
    let notes = Connection::open(scratch.path("log.db")).unwrap();
    let count = "SELECT count(*) FROM age";
    assert!(notes.query_row(count, [], |row| row.get::<_, i64>(0)).unwrap() <= 2);
}

#[test]
fn every_file_is_its_owners_alone() {
    let scratch = Scratch::new();
    fs::create_dir(&scratch.dir).unwrap();
    fs::set_permissions(&scratch.dir, Permissions::from_mode(0o755)).unwrap();
    let is_private = || {
        for file in fs::read_dir(&scratch.dir).unwrap() {
            let file = file.unwrap();
            let mode = file.metadata().unwrap().mode() & 0o777;
            assert_eq!(mode, 0o600, "{:?}", file.path());
        }
    };
    let log = busy_log(&scratch);
    is_private();
    // Files of an older version are taken from others.
    for file in ["log.db", "log.db-wal", "watermark"] {
        fs::set_permissions(scratch.path(file), Permissions::from_mode(0o644)).unwrap();
    }
    drop(log);
    let _log = scratch.open().unwrap();
    is_private();
}

#[test]
fn a_removed_record_is_erased_from_the_database_of_an_idle_log() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    // The long one has pages of its own.
    let bodies = [1, 2_000].map(|times| format!(r#"{{"answer":"{}"}}"#, "secret".repeat(times)));
    log.append(&batch("key", &[&bodies[0], &bodies[1]], false), 1_000).unwrap();
    log.append(&batch("stays", &["{}"], true), 1_000).unwrap();
    log.close().unwrap();
    // Another process reads it: closing a file here would release the locks of SQLite.
    let has_secret = || {
        let mut search = handfast_testkit::system_command("grep");
        search.args(["-rq", "secretsecret"]).arg(&scratch.dir).status().unwrap().success()
    };
    assert!(has_secret());
    let mut log = scratch.open().unwrap();
    assert_eq!(log.prune(u64::MAX, 10).unwrap(), 1);
    assert!(!has_secret());
}

#[test]
fn an_old_open_stream_holds_up_no_pruning_and_goes_when_it_is_closed() {
    let scratch = Scratch::new();
    let mut log = scratch.open().unwrap();
    log.append(&batch("waits", &["{}"], true), 1).unwrap();
    log.append(&batch("short", &["{}"], false), 1).unwrap();
    assert_eq!(log.prune(2, 10).unwrap(), 1);
    log.close().unwrap();
    let (mut log, mut open) = (scratch.open().unwrap(), Vec::new());
    handfast_log::NodeLog::visit_open(&mut log, &mut |line| open.push(line.name)).unwrap();
    assert_eq!(open, ["waits"]);
    log.append(&batch("waits", &["{}"], false), 1).unwrap();
    assert_eq!((log.prune(2, 10).unwrap(), log.prune(3, 10).unwrap()), (0, 1));
    assert_eq!(log.read("waits").unwrap(), []);
}
