//! A part of a data directory that is missing, old, or of another directory stops the opening.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use handfast_core::{id::Cluster, machine::Summary};
use handfast_events::store::{self, Append, Event};
use handfast_log::{Batch, Change, NodeLog};
use handfast_storage::directory::{accept_copy, awaits_operator};
use handfast_storage::{
    Collection, Directory, LogName, Part, Restored, Storage, StoreName, directory::path_of,
};
use tempfile::TempDir;

const TRANSACTIONS: Part = Part::Log(LogName::Transactions);

/// An open directory in which each part has something.
struct Run {
    storage: Directory,
    logs: BTreeMap<LogName, Box<dyn NodeLog>>,
}

fn parts() -> impl Iterator<Item = Part> {
    let caches = [Collection::Snapshots, Collection::State].map(Part::Documents);
    Part::all().filter(move |part| !caches.contains(part))
}

fn cluster() -> Cluster {
    Cluster::new("c").unwrap()
}

impl Run {
    fn open(data: &Path) -> Self {
        let storage = Directory::open(data, Some(cluster())).unwrap();
        let logs = LogName::ALL.map(|name| (name, storage.take_log(name).unwrap())).into();
        Self { storage, logs }
    }

    fn filled(data: &Path) -> Self {
        let mut run = Self::open(data);
        parts().for_each(|part| run.change(part));
        run
    }

    fn change(&mut self, part: Part) {
        match part {
            Part::Log(name) => {
                let (mut batch, stream, records) = (Batch::default(), "s".into(), vec!["1".into()]);
                let summary = Summary::default();
                batch.push(Change {
                    stream,
                    records,
                    snapshot: false,
                    open: true,
                    kept: false,
                    summary,
                });
                self.logs.get_mut(&name).unwrap().append(&batch, 1).unwrap();
            }
            Part::Store(name) => {
                let event =
                    Event { stream: "s".into(), event_type: "T".into(), ..Event::default() };
                let append =
                    store::Command::Append(Append { events: vec![event], ..Append::default() });
                self.storage.make_store(name).unwrap().carry_out(append, 1).unwrap();
            }
            Part::Documents(collection) => {
                let documents = self.storage.documents(collection);
                let version = documents.names("", 99).unwrap().len();
                documents.put(&format!("order.{version}.json"), b"{}").unwrap();
            }
        }
    }

    fn close(self) {
        self.logs.into_values().for_each(|log| log.close_boxed().unwrap());
        self.storage.close().unwrap();
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(
        handfast_testkit::system_command("cp")
            .arg("-R")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

/// The files and the index of a part, without the parts that lie within it.
fn own(data: &Path, part: Part) -> Vec<PathBuf> {
    let all = fs::read_dir(path_of(data, part)).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.is_file() || path.ends_with("index")).collect()
}

/// Replaces a part by that of another directory, or removes it.
fn replace(data: &Path, part: Part, from: Option<&Path>) {
    let dir = path_of(data, part);
    for path in own(data, part) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
    match from {
        Some(from) => own(from, part).iter().for_each(|path| copy(path, &dir)),
        // It stays if other parts lie within it.
        None => drop(fs::remove_dir(dir)),
    }
}

/// All content, but for the files that only hold locks.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(content(&path));
        } else if !["owner", "log.db-shm"].iter().any(|name| path.ends_with(name)) {
            let bytes = fs::read(&path).unwrap();
            all.extend((!bytes.is_empty()).then_some((path, bytes)));
        }
    }
    all
}

fn refusal(data: &Path) -> (Part, String) {
    let refused = Directory::open(data, Some(cluster())).err().expect("it is refused");
    (refused.part, refused.to_string())
}

/// The opening names the part and changes nothing. With `accept-loss` it goes on, for good.
fn is_refused_until_accepted(data: &Path, part: Part, flaw: &str) {
    let (before, dir) = (content(data), path_of(data, part));
    for _ in 0..2 {
        let (named, said) = refusal(data);
        let accepts = dir.join("accept-loss").display().to_string();
        assert_eq!(named, part, "{said}");
        for words in [&format!("`{part}`"), flaw, "handfast restore", &accepts] {
            assert!(said.contains(words), "{words:?} is missing in: {said}");
        }
    }
    assert!(content(data) == before, "the refusal of `{part}` has changed something");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("accept-loss"), "").unwrap();
    for _ in 0..2 {
        Run::open(data).close();
    }
}

fn places() -> (TempDir, PathBuf, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let (data, other) = (dir.path().join("data"), dir.path().join("other"));
    (dir, data, other)
}

#[test]
fn a_missing_part_is_named() {
    let (_dir, data, _) = places();
    Run::filled(&data).close();
    for part in parts() {
        replace(&data, part, None);
        is_refused_until_accepted(&data, part, "it is gone");
    }
}

#[test]
fn a_part_from_earlier_in_the_same_run_is_named() {
    for is_killed in [false, true] {
        let (dir, data, old) = places();
        let mut run = Run::filled(&data);
        copy(&data, &old);
        parts().for_each(|part| run.change(part));
        // What a kill leaves is what the files hold at that moment.
        let killed = dir.path().join("killed");
        copy(&data, &killed);
        accept_copy(&killed).unwrap();
        run.close();
        let data =
            if is_killed { fs::remove_dir_all(data).map(|()| killed).unwrap() } else { data };
        // A copy that has just been noticed would spread the loss of the transactions.
        for part in parts().collect::<Vec<_>>().into_iter().rev() {
            replace(&data, part, Some(&old));
            is_refused_until_accepted(&data, part, "older than the rest");
        }
    }
}

#[test]
fn a_part_of_another_directory_is_named_though_it_has_more() {
    let (_dir, data, other) = places();
    Run::filled(&data).close();
    for _ in 0..3 {
        Run::filled(&other).close();
    }
    for part in parts() {
        replace(&data, part, Some(&other));
        is_refused_until_accepted(&data, part, "of another directory");
    }
    let never = data.with_file_name("never");
    Run::open(&never).close();
    copy(&other.join("subjects"), &never);
    is_refused_until_accepted(&never, Part::Store(StoreName::Subjects), "never had this part");
}

#[test]
fn keys_of_subjects_cannot_come_back_after_second_ones_were_made() {
    let (_dir, data, away) = places();
    let (part, dir) = (Part::Store(StoreName::Subjects), data.join("subjects"));
    Run::filled(&data).close();
    fs::rename(&dir, &away).unwrap();
    is_refused_until_accepted(&data, part, "it is gone");
    Run::filled(&data).close();
    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&away, &dir).unwrap();
    assert_eq!(refusal(&data).0, part);
}

#[test]
fn an_old_directory_with_newer_events_has_an_old_log() {
    let (_dir, data, old) = places();
    let mut run = Run::filled(&data);
    copy(&data, &old);
    run.change(TRANSACTIONS);
    run.close();
    replace(&old, Part::Store(StoreName::Events), Some(&data));
    let (part, said) = refusal(&old);
    assert!(part == TRANSACTIONS && said.contains("`events` has seen more"), "{said}");
}

/// The system writes unsynced files in any order, and may leave a new one empty.
#[test]
fn a_loss_of_power_raises_no_alarm() {
    let (dir, data, early) = places();
    let mut run = Run::filled(&data);
    copy(&data, &early);
    parts().for_each(|part| run.change(part));
    run.close();
    let watermarks = parts().filter(|part| !matches!(part, Part::Documents(_)));
    let watermarks: Vec<_> =
        watermarks.map(|part| path_of(Path::new(""), part).join("watermark")).collect();
    let records: Vec<_> = parts().map(|part| Path::new("parts").join(part.name())).collect();
    let cases = [(&watermarks, false), (&records, false), (&records, true)];
    for (number, (files, is_empty)) in cases.into_iter().enumerate() {
        let cut = dir.path().join(number.to_string());
        copy(&data, &cut);
        let hidden = dir.path().join("hidden");
        fs::rename(&data, &hidden).unwrap();
        for file in files {
            let was = if is_empty { Vec::new() } else { fs::read(early.join(file)).unwrap() };
            fs::write(cut.join(file), was).unwrap();
        }
        accept_copy(&cut).unwrap();
        let run = Run::open(&cut);
        assert!(run.logs.values().all(|log| log.last_position() == 2), "case {number}");
        run.close();
        fs::rename(&hidden, &data).unwrap();
    }
}

#[test]
fn a_directory_of_an_earlier_release_is_watched_from_its_first_opening() {
    let (_dir, data, old) = places();
    Run::filled(&data).close();
    fs::remove_dir_all(data.join("parts")).unwrap();
    for part in parts() {
        fs::remove_file(path_of(&data, part).join("part-id")).unwrap();
        drop(fs::remove_file(path_of(&data, part).join("transactions-mark")));
    }
    copy(&data, &old);
    Run::filled(&data).close();
    replace(&data, Part::Store(StoreName::Subjects), Some(&old));
    is_refused_until_accepted(&data, Part::Store(StoreName::Subjects), "from before");
}

#[test]
fn flows_have_no_files_until_they_are_used_and_are_watched_from_then_on() {
    let (_dir, data, _) = places();
    let open = || Directory::open(&data, Some(cluster())).unwrap();
    let files = ["flow-runs", "parts/flow-runs", "flows", "parts/flows"];
    let there = || files.map(|file| data.join(file).exists());
    for _ in 0..2 {
        let storage = open();
        storage.documents(Collection::Flows).remove("none.json").unwrap();
        storage.close().unwrap();
        assert!(storage.documents(Collection::Flows).put("late.json", b"{}").is_err());
        assert_eq!(there(), [false; 4]);
    }
    let storage = open();
    storage.take_log(LogName::Flows).unwrap().close_boxed().unwrap();
    storage.documents(Collection::Flows).put("checkout.json", b"{}").unwrap();
    storage.close().unwrap();
    assert_eq!(there(), [true; 4]);
    for part in [Part::Log(LogName::Flows), Part::Documents(Collection::Flows)] {
        fs::remove_dir_all(path_of(&data, part)).unwrap();
        is_refused_until_accepted(&data, part, "it is gone");
    }
    assert!(Run::open(&data).logs[&LogName::Flows].accepted_loss().is_some());
}

#[test]
fn the_keys_of_a_proxy_are_watched() {
    let (_dir, data, _) = places();
    let open = || Directory::open_parts(&data, cluster(), &[Part::Log(LogName::Keys)]);
    open().unwrap().close().unwrap();
    fs::remove_dir_all(data.join("keys")).unwrap();
    assert!(open().err().unwrap().to_string().contains("it is gone"));
}

#[test]
fn a_copy_is_noticed_and_a_rename_is_none() {
    let (dir, data, copied) = places();
    Run::filled(&data).close();
    let renamed = dir.path().join("renamed");
    fs::rename(&data, &renamed).unwrap();
    Run::open(&renamed).close();
    // A move to another disk.
    copy(&renamed, &data);
    assert!(awaits_operator(&data).unwrap() && refusal(&data).1.contains("accept-copy"));
    accept_copy(&data).unwrap();
    for _ in 0..2 {
        let run = Run::open(&data);
        assert!(run.logs.values().all(|log| log.accepted_loss().is_none()));
        run.close();
    }
    assert!(!data.join("accept-copy").exists(), "a further copy must not inherit it");

    copy(&data, &copied);
    Run::filled(&data).close();
    assert!(refusal(&copied).1.contains("it is an old copy of"));
    fs::write(copied.join("accept-loss"), "").unwrap();
    let run = Run::open(&copied);
    assert_eq!(Restored::of(&run.storage).unwrap().unwrap().backup, Restored::COPY);
    for log in [LogName::Locks, LogName::Keys, LogName::Flows] {
        assert!(run.logs[&log].accepted_loss().is_some(), "{log:?}");
    }
}
