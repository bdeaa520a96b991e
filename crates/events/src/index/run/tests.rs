use std::{collections::BTreeMap, fs};

use super::*;

type Lists = BTreeMap<Vec<u8>, Vec<Entry>>;

const ALL: Listing = Listing { from: 0, to: u64::MAX, newest_first: false, limit: usize::MAX };

/// Several parts of short lists, and one list that fills several parts.
fn written(dir: &Path) -> (PathBuf, Lists) {
    let short = (0..60_000_u64).map(|n| (format!("i{:06}", n * 2).into_bytes(), vec![(n, n * 7)]));
    let mut lists: Lists = short.collect();
    lists.insert(b"i030001".to_vec(), (1..200_000).map(|n| (n * 3, n * 300)).collect());
    let path = dir.join("1.run");
    let mut writer = RunWriter::create(path.clone()).unwrap();
    lists.iter().for_each(|(term, list)| writer.add(term, list).unwrap());
    writer.finish().unwrap();
    (path, lists)
}

fn listed(run: &Run, term: &[u8], listing: Listing) -> Result<Vec<Entry>, LogError> {
    let mut found = Vec::new();
    run.list(term, listing, &mut found).map(|()| found)
}

#[test]
fn a_run_reads_the_same_from_memory_and_from_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let (path, lists) = written(dir.path());
    for kept in [0, u64::MAX] {
        let run = Run::open_keeping(path.clone(), kept).unwrap();
        assert!(run.parts.len() > 4);
        let firsts = run.parts.iter().map(|part| part.first().0.to_vec());
        let some = (0..120_010).step_by(97).map(|n| format!("i{n:06}").into_bytes());
        for term in some.chain(firsts).chain([b"a".to_vec(), b"z".to_vec()]) {
            let list = lists.get(&term).cloned().unwrap_or_default();
            assert_eq!(listed(&run, &term, ALL).unwrap(), list);
        }
        let long = &lists[&b"i030001"[..]];
        let edges = run.parts.iter().map(|part| part.first().1);
        for edge in edges.flat_map(|edge| [edge.saturating_sub(1), edge, edge + 1]) {
            let forward = Listing { from: edge, limit: 3, ..ALL };
            let next = long.iter().copied().filter(|entry| entry.0 >= edge).take(3);
            assert_eq!(listed(&run, b"i030001", forward).unwrap(), next.collect::<Vec<_>>());
            let back = Listing { limit: 3, ..Listing::last(edge) };
            let before = long.iter().copied().rev().filter(|entry| entry.0 <= edge).take(3);
            assert_eq!(listed(&run, b"i030001", back).unwrap(), before.collect::<Vec<_>>());
        }
        let mut terms = Vec::new();
        run.terms(b"i", b"", usize::MAX, &mut terms).unwrap();
        assert!(terms.iter().eq(lists.keys()));
        terms.clear();
        run.terms(b"i03", b"i030000", 2, &mut terms).unwrap();
        assert_eq!(terms, [b"i030001", b"i030002"]);

        let (mut cursor, mut merged) = (run.cursor().unwrap(), Lists::new());
        while let Some(list) = cursor.list() {
            merged.entry(cursor.term().1.to_vec()).or_default().extend(list);
            cursor.advance().unwrap();
        }
        assert!(merged == lists);
    }
}

#[test]
fn a_filter_that_is_damaged_later_denies_no_term() {
    let dir = tempfile::tempdir().unwrap();
    let (path, _) = written(dir.path());
    let run = Run::open_keeping(path.clone(), 0).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let tail_at = run.parts[0].blocks * super::super::block::BLOCK;
    bytes[tail_at..run.parts[1].start as usize].fill(0);
    fs::write(&path, bytes).unwrap();
    assert!(listed(&run, b"i000002", ALL).is_err());
}

#[test]
fn a_run_that_is_cut_after_a_part_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (path, _) = written(dir.path());
    let end = Run::open(path.clone()).unwrap().parts[2].start;
    File::options().write(true).open(&path).unwrap().set_len(end).unwrap();
    assert!(Run::open(path).is_err());
}

/// Written by dc5d353, for two events of the stream `a`.
#[test]
fn a_run_of_format_1_is_read() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/index/run/format-1.run");
    let run = Run::open_keeping(path, 0).unwrap();
    let versions = listed(&run, b"sa", ALL).unwrap().into_iter().map(|(version, _)| version);
    assert_eq!(versions.collect::<Vec<_>>(), [1, 2]);
    assert_eq!(listed(&run, b"sb", ALL).unwrap(), []);
}
