//! What scans find, and their limits. Their locks are in the golden traces.

use std::collections::BTreeMap;

use handfast_core::{
    limits::{KEY_BYTES_MAX, SCAN_KEYS_MAX, SCAN_ROWS_MAX, VALUE_BYTES_MAX},
    shard::{Saved, read},
    vote::Cause,
    work::{KeyOp, Scan, Value},
};

fn numbered(count: usize, value: &Value) -> Saved {
    let keys: BTreeMap<_, _> = (0..count).map(|at| (format!("{at:06}"), value.clone())).collect();
    Saved { keys, ..Saved::default() }
}

/// The number of rows of each scan, or the refusal.
fn scanned(saved: &Saved, scans: &[&Scan]) -> Result<Vec<usize>, String> {
    let ops: Vec<_> = scans.iter().map(|scan| KeyOp::Scan(Box::new((*scan).clone()))).collect();
    let tables = read(saved, &ops).map_err(|why| {
        assert_eq!(why.cause, Cause::Request);
        format!("{}: {}", why.code, why.message)
    })?;
    Ok(tables.iter().map(|table| table.rows.len()).collect())
}

#[test]
fn a_scan_beyond_a_limit_is_refused_and_not_cut() {
    let saved = numbered(SCAN_KEYS_MAX + 1, &Value::Int(1));
    let none = Scan { above: Some(1), ..Scan::default() };
    let but_one = Scan { after: Some("000000".into()), ..none.clone() };
    assert_eq!(scanned(&saved, &[&but_one]), Ok(vec![0]));
    let why = scanned(&saved, &[&none]).unwrap_err();
    assert!(why.starts_with("too_much_data") && why.contains("examine more than 100000"), "{why}");

    let first = |limit| Scan { limit: Some(limit as u64), ..Scan::default() };
    assert_eq!(scanned(&saved, &[&first(SCAN_ROWS_MAX)]), Ok(vec![SCAN_ROWS_MAX]));
    for scans in [&[&Scan::default()][..], &[&first(SCAN_ROWS_MAX), &first(1)]] {
        let why = scanned(&saved, scans).unwrap_err();
        assert!(
            why.starts_with("too_much_data") && why.contains("return more than 10000"),
            "{why}"
        );
    }

    let large = numbered(4, &Value::Bytes(vec![200; VALUE_BYTES_MAX]));
    assert_eq!(scanned(&large, &[&first(3)]), Ok(vec![3]));
    assert!(scanned(&large, &[&first(4)]).unwrap_err().contains("bytes as JSON"));
    for bad in [first(0), Scan { prefix: "x".repeat(KEY_BYTES_MAX + 1), ..Scan::default() }] {
        assert!(scanned(&large, &[&bad]).unwrap_err().starts_with("bad_key"));
    }
}

#[test]
fn a_read_without_locks_does_not_write() {
    let why = read(&Saved::default(), &[KeyOp::Delete { key: "k".into() }]).unwrap_err();
    assert_eq!(why.code, "wrong_work");
}
