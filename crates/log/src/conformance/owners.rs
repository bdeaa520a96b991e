//! Identity, ownership and age.

use std::time::Duration;

use super::{Check, Fresh, append, closed, open, open_names, opened, reopen, versions};
use crate::log::{Batch, Log};

pub(super) const CHECKS: &[Check] = &[
    a_log_keeps_its_identity,
    a_log_has_one_owner,
    a_closed_log_opens_again,
    age_is_the_time_open,
];

const HOUR: Duration = Duration::from_secs(3_600);

fn a_log_keeps_its_identity(fresh: &mut Fresh<'_>) {
    let (disk, other) = (fresh(), fresh());
    let (log, other) = (open(&*disk), open(&*other));
    let (cluster, id, secret) = (log.cluster().clone(), log.id(), log.secret().expect("secret"));
    assert!(id != other.id() && secret != other.secret().expect("secret"), "each has its own");
    let log = reopen(&*disk, log);
    assert_eq!((log.cluster(), log.id(), log.secret().expect("secret")), (&cluster, id, secret));
    assert_eq!((log.accepted_loss(), log.held().expect("held")), (None, vec![]));
}

fn a_log_has_one_owner(fresh: &mut Fresh<'_>) {
    // Each call is the first one after the second opening, so that none fails only because another
    // has failed before it.
    for call in ["append", "empty append", "check", "confirm", "prune", "aged", "release"] {
        let disk = fresh();
        let mut first = open(&*disk);
        append(&mut first, [closed("before", 1)]);
        let second = disk.open();
        let mut batch = Batch::default();
        batch.push(opened("late", 1));
        let result = match call {
            "append" => first.append(&batch, 1).map(drop),
            "empty append" => first.append(&Batch::default(), 1).map(drop),
            "check" => first.check(),
            "confirm" => first.confirm(),
            "prune" => first.prune(u64::MAX, 10).map(drop),
            "aged" => first.aged(HOUR, HOUR).map(drop),
            _ => first.release("before"),
        };
        assert_eq!(result.is_ok(), second.is_err(), "{call} of the first owner: {result:?}");
        let Ok(mut second) = second else { continue };
        assert!(second.epoch() > first.epoch());
        // The first one's end must not disturb the second.
        drop(first.close());
        assert_eq!(append(&mut second, [closed("after", 1)]), 2);
        let mut third = reopen(&*disk, second);
        assert_eq!(versions(&mut third, "before"), [1], "after {call}");
        assert_eq!(versions(&mut third, "late"), [0; 0]);
        assert!(third.open_before().expect("time open") < HOUR, "after {call}");
    }
}

fn a_closed_log_opens_again(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    append(&mut log, [opened("a", 2)]);
    log.check().and_then(|()| log.confirm()).expect("it is the owner");
    // A reader that outlives its log holds nothing.
    let reader = log.reader();
    assert_eq!(reader.stream("a").expect("stream").len(), 2);
    log.close().expect("close");
    let mut log = open(&*disk);
    assert_eq!((log.last_position(), open_names(&mut log)), (2, vec!["a".to_owned()]));
}

fn age_is_the_time_open(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    assert!(log.open_before().expect("time open") < HOUR);
    append(&mut log, [closed("a", 2)]);
    assert_eq!(log.aged(HOUR, 3 * HOUR).expect("aged"), 0);
    append(&mut log, [closed("b", 3)]);
    assert_eq!(log.aged(HOUR, 3 * HOUR).expect("aged"), 0);
    let mut log = reopen(&*disk, log);
    assert_eq!(log.open_before().expect("time open"), 2 * HOUR);
    append(&mut log, [closed("c", 1)]);
    let old = [(); 4].map(|()| log.aged(HOUR, 3 * HOUR).expect("aged"));
    assert_eq!(old, [0, 2, 5, 6], "each is old three hours after it was first seen");
}
