//! Commits that wait for a standby, and several hosts.

use std::thread;

use handfast_log::LogError;

use super::bed::{Bed, append, count, open, own_server, run, settings, until, unusable, versions};
use crate::{database::Database, schema, tenure::Tenure};

const WAITING: &str =
    "SELECT coalesce(max(pid), 0)::bigint FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

fn configure(bed: &Bed, name: &str, value: &str) {
    run(&bed.0, &format!("ALTER SYSTEM SET {name} = '{value}'"));
    run(&bed.0, "SELECT pg_reload_conf()");
    let is_set = format!("SELECT count(*) WHERE current_setting('{name}') = '{value}'");
    until(name, || count(&bed.0, &is_set) == 1);
}

#[test]
fn a_cancelled_wait_for_the_standby_is_no_acknowledgement() {
    let server = own_server();
    let bed = Bed::with(&settings(&server.url));
    // The append must undo both.
    configure(&bed, "synchronous_commit", "off");
    configure(&bed, "client_min_messages", "error");
    configure(&bed, "synchronous_standby_names", "absent");
    // Commits wait only once the checkpointer has read the setting.
    run(&bed.0, "CHECKPOINT");
    let mut log = open(&bed.take());
    let reader = log.reader();
    let appending = thread::spawn(move || (append(&mut *log, "a"), log));
    let mut cancelled = 0;
    for _ in 0..2 {
        let mut waiting = 0;
        until("it waits for the standby", || {
            assert!(!appending.is_finished());
            waiting = count(&bed.0, WAITING);
            ![0, cancelled].contains(&waiting)
        });
        run(&bed.0, &format!("SELECT pg_cancel_backend({waiting})"));
        cancelled = waiting;
    }
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.record"), 1, "it is visible");
    assert!(matches!(reader.stream("a"), Err(LogError::Unavailable { .. })));
    assert!(!appending.is_finished());
    configure(&bed, "synchronous_standby_names", "");
    let (appended, mut log) = appending.join().unwrap();
    assert_eq!((appended.unwrap(), versions(&mut *log, "a")), (1, vec![1]));
}

#[test]
fn a_store_without_a_standby_is_refused_and_gets_no_batch() {
    let bed = Bed::new();
    let strict = bed.through(|settings| settings.accept_unreplicated = false);
    let error = unusable(schema::prepare(&strict));
    assert!(error.contains("`synchronous_standby_names` is empty"), "{error}");
    assert!(error.contains("store.durability"), "{error}");
    // As if the setting were emptied under a running owner, which knows the layout.
    strict.raise_layout(bed.0.layout());
    let tenure = Tenure::new(&strict, bed.next_epoch(), None);
    let mut log = open(&tenure);
    let appending = thread::spawn(move || append(&mut *log, "a"));
    until("it waits", || tenure.availability().is_err());
    assert!(tenure.availability().unwrap_err().to_string().contains("synchronous_standby_names"));
    tenure.interrupt();
    assert!(appending.join().unwrap().is_err());
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.record"), 0);
}

#[test]
fn a_former_primary_proves_no_loss() {
    let (former, bed) = (own_server(), Bed::new());
    let mut copy = bed.0.settings().clone();
    copy.url.clone_from(&former.url);
    // It lacks the epoch, and no standby follows it any more.
    let copy = Bed::with(&copy);
    configure(&copy, "synchronous_commit", "local");
    configure(&copy, "synchronous_standby_names", "absent");
    run(&copy.0, "CHECKPOINT");
    let epoch = bed.next_epoch();
    let host = |url: &str| url.split(['@', '/']).nth(3).unwrap().to_owned();
    let both = bed.through(|settings| {
        let primary = host(&settings.url);
        settings.url = settings.url.replace(&primary, &format!("{},{primary}", host(&former.url)));
    });
    assert_eq!(append(&mut *open(&Tenure::new(&both, epoch, None)), "a").unwrap(), 1);
    assert_eq!((&*bed.state(), &*copy.state()), ("live", "live"));

    // Behind one address, only its write tells.
    let alone = Tenure::new(&Database::new(copy.0.settings()).unwrap(), epoch, None);
    let opening = thread::spawn({
        let alone = alone.clone();
        move || crate::log::open(&alone, handfast_storage::LogName::Keys).map(drop)
    });
    until("it asks for a verdict", || count(&copy.0, WAITING) != 0);
    run(&copy.0, &format!("SELECT pg_cancel_backend(({WAITING})::integer)"));
    until("it goes on waiting", || alone.availability().is_err());
    alone.interrupt();
    assert!(matches!(opening.join().unwrap(), Err(LogError::Unavailable { .. })));
    configure(&copy, "synchronous_standby_names", "");
}
