//! What the scans of a branch find.

use alloc::{format, string::String, vec::Vec};
use core::iter;

use serde::{Deserialize, Serialize};

use super::{
    Range, Writes, refusal,
    work::{View, check_bytes, row_bytes},
};
use crate::{
    limits::{KEY_BYTES_MAX, SCAN_KEYS_MAX, SCAN_ROWS_MAX},
    vote::{Cause, Refusal},
    work::{Scan, Value},
};

/// The bytes of JSON around the rows of a table.
const TABLE_BYTES: usize = r#"{"columns":["key","value"],"rows":[]},"#.len();

/// The result of a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scanned {
    /// What it examined. This is locked shared.
    pub range: Range,
    /// The keys that matched, in order.
    pub found: Vec<(String, Value)>,
}

/// The scans of one branch, which share the limits.
#[derive(Default)]
pub(super) struct Scans {
    pub done: Vec<Scanned>,
    /// What their results take as JSON.
    pub bytes: usize,
    examined: usize,
    returned: usize,
}

impl Scans {
    /// Runs one more, which sees the branch's `own` writes.
    ///
    /// # Errors
    /// It finds another number of keys than it must, or exceeds a limit.
    pub fn run(&mut self, scan: &Scan, view: &View<'_>, own: &Writes) -> Result<(), Refusal> {
        check(scan)?;
        let (whole, none) = (Range::of(scan), Writes::new());
        let saved = whole.within(view.keys);
        let committed = overlaid(saved, whole.within(view.over.unwrap_or(&none)));
        let (mut found, mut last) = (Vec::new(), None);
        self.bytes += TABLE_BYTES;
        for (key, value) in overlaid(committed, whole.within(own)) {
            self.examined += 1;
            if self.examined > SCAN_KEYS_MAX {
                let cure = "scan a longer `prefix`";
                return Err(too_much(scan, "examine", SCAN_KEYS_MAX, cure));
            }
            if !matches(scan, value) {
                continue;
            }
            if scan.rows == Some(found.len() as u64) {
                let how = format!("more than {} keys, such as `{key}`", found.len());
                return Err(mismatch(scan, &how));
            }
            self.count(scan, key, value)?;
            found.push((key.clone(), value.clone()));
            if scan.limit == Some(found.len() as u64) {
                last = Some(key.clone());
                break;
            }
        }
        if let Some(rows) = scan.rows.filter(|rows| *rows != found.len() as u64) {
            return Err(mismatch(scan, &format!("{} keys, not {rows}", found.len())));
        }
        self.done.push(Scanned { range: Range { last, ..whole.clone() }, found });
        Ok(())
    }

    fn count(&mut self, scan: &Scan, key: &str, value: &Value) -> Result<(), Refusal> {
        self.returned += 1;
        if self.returned > SCAN_ROWS_MAX {
            let cure = "read pages with `limit` and `after`";
            return Err(too_much(scan, "return", SCAN_ROWS_MAX, cure));
        }
        self.bytes += row_bytes(key, Some(value));
        check_bytes(self.bytes)
    }
}

/// The values of `under`, changed by the writes of `over`. Both are in the order of their keys.
fn overlaid<'a>(
    under: impl Iterator<Item = (&'a String, &'a Value)>,
    over: impl Iterator<Item = (&'a String, &'a Option<Value>)>,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    let (mut under, mut over) = (under.peekable(), over.peekable());
    iter::from_fn(move || {
        loop {
            let is_next =
                |(key, _): &(&String, _)| under.peek().is_none_or(|(next, _)| key <= next);
            let Some((key, written)) = over.next_if(is_next) else { return under.next() };
            under.next_if(|(next, _)| *next == key);
            if let Some(value) = written {
                return Some((key, value));
            }
        }
    })
}

fn matches(Scan { above, below, .. }: &Scan, value: &Value) -> bool {
    match value {
        Value::Int(int) => {
            above.is_none_or(|above| *int > above) && below.is_none_or(|below| *int < below)
        }
        Value::Bytes(_) => above.is_none() && below.is_none(),
    }
}

fn check(scan: &Scan) -> Result<(), Refusal> {
    let longest = scan.after.as_ref().map_or(0, String::len).max(scan.prefix.len());
    if longest <= KEY_BYTES_MAX && scan.limit != Some(0) {
        return Ok(());
    }
    let message = format!(
        "`prefix` and `after` of a scan have at most {KEY_BYTES_MAX} bytes, and `limit` is at \
         least 1"
    );
    Err(refusal("bad_key", message, Cause::Request))
}

fn mismatch(Scan { prefix, .. }: &Scan, how: &str) -> Refusal {
    refusal("condition_failed", format!("the scan of `{prefix}` finds {how}"), Cause::Business)
}

fn too_much(Scan { prefix, .. }: &Scan, verb: &str, max: usize, cure: &str) -> Refusal {
    let message = format!(
        "with the scan of `{prefix}`, the branch would {verb} more than {max} keys; {cure}"
    );
    refusal("too_much_data", message, Cause::Request)
}
