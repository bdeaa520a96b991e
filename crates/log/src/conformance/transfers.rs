//! Exports and imports.

use std::{collections::BTreeMap, iter, time::Duration};

use super::{
    Check, Disk, Fresh, append, closed, labelled, lists::lines, open, open_names, opened, reopen,
    sorted, versions,
};
use crate::{
    log::{Change, Log, LogError},
    memory::MemoryDisk,
    node_log::NodeLog,
    sqlite::{ACCEPTED_LOSS, ACCEPTED_LOSS_EPOCHS, ListQuery},
    transfer::{Export, Gap, LogItem},
};

pub(super) const CHECKS: &[Check] = &[
    a_move_continues_exactly,
    an_export_is_one_moment,
    a_restore_is_an_accepted_loss,
    only_a_whole_log_is_imported,
];

const HOUR: Duration = Duration::from_secs(3_600);

/// A log with everything that an export must carry. Its last record is pruned.
fn filled(disk: &dyn Disk) -> Box<dyn NodeLog> {
    let mut log = reopen(disk, open(disk));
    append(&mut log, [opened("long", 300), Change { kept: true, ..closed("kept", 1) }]);
    log.aged(HOUR, 2 * HOUR).expect("aged");
    append(&mut log, [labelled("雪 'a'", "waiting", "!m at:x", true), opened("cut", 2)]);
    append(&mut log, [Change { snapshot: true, ..opened("cut", 2) }, opened("long", 20)]);
    append(&mut log, [closed("pruned", 2)]);
    log.aged(HOUR, 2 * HOUR).expect("aged");
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1);
    log
}

fn items_of(mut export: Box<dyn Export<LogItem>>) -> Vec<LogItem> {
    iter::from_fn(|| export.next().expect("next item")).collect()
}

pub(super) fn export(log: &dyn NodeLog) -> Vec<LogItem> {
    items_of(log.reader().export().expect("export"))
}

pub(super) fn import(disk: &dyn Disk, items: &[LogItem], gap: Gap) -> Result<(), LogError> {
    let mut import = disk.import()?;
    items.iter().try_for_each(|item| import.add(item.clone()))?;
    import.finish(gap)
}

/// The items by their streams, whose order is the engine's own, and without the epoch.
fn content(items: &[LogItem]) -> BTreeMap<Option<String>, Vec<LogItem>> {
    let (mut content, mut stream) = (BTreeMap::<_, Vec<_>>::new(), None);
    for mut item in items.iter().cloned() {
        match &mut item {
            LogItem::Head(head) => head.epoch = 0,
            LogItem::Held(name) => stream = Some(format!("held {name}")),
            LogItem::Stream(head) => stream = Some(head.name.clone()),
            LogItem::Age(_) | LogItem::Record(_) => {}
        }
        content.entry(stream.clone()).or_default().push(item);
    }
    content
}

fn a_move_continues_exactly(fresh: &mut Fresh<'_>) {
    let (from, to) = (fresh(), fresh());
    let mut source = filled(&*from);
    let items = export(&*source);
    // Through another engine, so that the items mean the same to all.
    let between = MemoryDisk::new(source.cluster().clone());
    import(&between, &items, Gap::None).expect("import into memory");
    import(&*to, &export(&between.open()), Gap::None).expect("import");
    let mut log = open(&*to);
    assert_eq!(content(&export(&*log)), content(&items));
    assert!(log.epoch() > source.epoch() + 1, "above those of the source and of the memory");
    assert_eq!((log.cluster(), log.id()), (source.cluster(), source.id()));
    assert_eq!(log.secret().expect("secret"), source.secret().expect("secret"));
    assert_eq!((log.accepted_loss(), log.open_before().expect("time open")), (None, 2 * HOUR));
    assert_eq!(sorted(open_names(&mut log)), sorted(open_names(&mut source)));
    assert_eq!(log.tail(0, 1_000).expect("tail"), source.tail(0, 1_000).expect("tail"));
    assert_eq!(log.reader().marked("!m").expect("marked").as_deref(), Some("雪 'a'"));
    let all = ListQuery { limit: 3, ..ListQuery::default() };
    assert_eq!(lines(&*log.reader(), &all), lines(&*source.reader(), &all));
    assert_eq!(log.aged(HOUR, 2 * HOUR).expect("aged"), 301);
    assert_eq!(append(&mut log, [closed("cut", 1)]), source.last_position() + 1);
    let mut log = reopen(&*to, log);
    assert_eq!(versions(&mut log, "cut"), [4, 5]);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1, "what is kept stays");
}

fn an_export_is_one_moment(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = filled(&*disk);
    append(&mut log, [closed("old", 1)]);
    let begun = log.reader().export().expect("export");
    let before = export(&*log);
    append(&mut log, [Change { snapshot: true, ..opened("long", 1) }, opened("new", 1)]);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1);
    log.aged(HOUR, 2 * HOUR).expect("aged");
    assert_ne!(content(&export(&*log)), content(&before));
    assert_eq!(content(&items_of(begun)), content(&before));
    assert!(content(&before).contains_key(&Some("old".into())), "it has the last append");
}

fn a_restore_is_an_accepted_loss(fresh: &mut Fresh<'_>) {
    let (from, to, moved) = (fresh(), fresh(), fresh());
    let source = filled(&*from);
    import(&*to, &export(&*source), Gap::Lost).expect("import");
    let mut log = open(&*to);
    let loss = log.accepted_loss().expect("the loss is recorded");
    assert!(loss.epoch > source.epoch() + ACCEPTED_LOSS_EPOCHS && loss.epoch <= log.epoch());
    assert!(loss.position >= source.last_position() + ACCEPTED_LOSS);
    assert!(loss.epoch > 1_700_000_000 && loss.position > 1_700_000_000_000, "by the clock");
    assert_eq!(sorted(log.held().expect("held")), ["cut", "long", "雪 'a'"]);
    assert_eq!(append(&mut log, [opened("later", 1)]), loss.position + 1);
    log.release("cut").expect("release");
    let log = reopen(&*to, log);
    import(&*moved, &export(&*log), Gap::None).expect("import");
    for log in [log, open(&*moved)] {
        assert_eq!(log.accepted_loss(), Some(loss));
        assert_eq!(sorted(log.held().expect("held")), ["long", "雪 'a'"]);
    }
}

fn only_a_whole_log_is_imported(fresh: &mut Fresh<'_>) {
    let from = fresh();
    let source = filled(&*from);
    let items = export(&*source);
    let stream = items.iter().rposition(|item| matches!(item, LogItem::Stream(_)));
    let stream = stream.expect("it has streams");
    let without = |index: usize| [&items[..index], &items[index + 1..]].concat();
    for (what, items) in [
        ("nothing", Vec::new()),
        ("no head", without(0)),
        ("records without their stream", without(stream)),
        ("a stream without its end", without(items.len() - 1)),
        ("a stream twice", [&items, &items[stream..]].concat()),
    ] {
        assert!(import(&*fresh(), &items, Gap::None).is_err(), "{what}");
    }
    source.close().expect("close");
    assert!(import(&*from, &items[..1], Gap::None).is_err(), "over a log");
    assert_eq!(content(&export(&*open(&*from))), content(&items), "the log is as it was");
}
