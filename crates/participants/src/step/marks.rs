//! The table of steps, and the SQL for it that all databases understand.
//!
//! Its key is a branch and an `op`:
//!
//! | `op` | the row means | `value` |
//! |---|---|---|
//! | `do` | the do is done, or barred | null, or the refusal that bars it, as JSON |
//! | `output` | the do has returned rows | its output |
//! | `undo` | the undo's statements have run | null |
//!
//! The output has a row of its own, since an update would read: serializable steps would then
//! conflict over the pages of this table.

use handfast_core::vote::Refusal;

use super::Texts;
use crate::{Branch, service::item_id};

pub(super) const DO: &str = "do";
pub(super) const UNDO: &str = "undo";
pub(super) const OUTPUT: &str = "output";

/// Follows the name of the marker table in the name of the table of steps.
pub(crate) const SUFFIX: &str = "_steps";

/// The SQL in which databases differ.
pub(crate) struct Dialect {
    /// Bytes, from their hexadecimal digits.
    pub(crate) unhex: fn(&str) -> String,
    /// The hexadecimal digits of the column `value`.
    pub(crate) value_as_hex: &'static str,
    /// Ends an insert that does nothing if its key is there.
    pub(crate) unless_there: &'static str,
    /// The number of the session.
    pub(crate) session: &'static str,
    /// The server's time, in seconds since 1970.
    pub(crate) now_s: &'static str,
    /// The column `at` of the marker table, in seconds since 1970.
    pub(crate) at_s: &'static str,
    /// The condition for rows behind this `ended_s` and branch, in a form that uses the index.
    pub(crate) behind: fn(i64, &str) -> String,
}

/// The rows of one branch.
pub(super) struct Marks<'a> {
    pub(super) table: &'a str,
    pub(super) dialect: &'a Dialect,
    pub(super) branch: &'a Branch,
    pub(super) item: Option<u16>,
}

/// What they say.
#[derive(Default)]
pub(super) struct Found {
    pub(super) is_done: bool,
    pub(super) is_undone: bool,
    pub(super) barred: Option<Refusal>,
    pub(super) output: Option<String>,
}

impl Marks<'_> {
    /// Fails if the row is there, and waits if another transaction has inserted it.
    pub(super) fn insert(&self, op: &str, value: Option<&str>) -> String {
        let value = value.map_or("NULL".into(), |value| (self.dialect.unhex)(&hex(value)));
        self.insert_as(&format!("'{op}'"), &value)
    }

    fn insert_as(&self, op: &str, value: &str) -> String {
        let (table, id, gid) = (self.table, self.id(), self.gid());
        format!(
            "INSERT INTO {table} (branch, op, gid, value) VALUES ('{id}', {op}, '{gid}', {value})"
        )
    }

    fn id(&self) -> String {
        let branch = &self.branch.id;
        self.item.map_or_else(|| branch.to_string(), |item| item_id(branch, item))
    }

    fn gid(&self) -> String {
        self.branch.gid.replace(['\'', '\\'], "")
    }

    /// Reads the rows, after it has barred a do that has none.
    ///
    /// It always writes. A commit can be seen before it is on disk, or on a synchronous standby;
    /// the commit of a later write waits for both.
    pub(super) fn look(&self, bar: Option<&Refusal>) -> String {
        let Dialect { value_as_hex, unless_there, session, .. } = self.dialect;
        let (table, id) = (self.table, self.id());
        let bar = bar.map(|why| serde_json::to_string(why).expect("texts can be written as JSON"));
        let bar = bar.map(|why| format!("{} {unless_there}; ", self.insert(DO, Some(&why))));
        let ours = format!("CONCAT('by ', {session})");
        format!(
            "{}{}; DELETE FROM {table} WHERE branch = '{id}' AND op = {ours}; \
             SELECT op, gid, {value_as_hex} FROM {table} WHERE branch = '{id}' LIMIT 3",
            bar.unwrap_or_default(),
            self.insert_as(&ours, "NULL")
        )
    }

    /// Reads the answer to [`Marks::look`]. The error says why the rows are not this branch's.
    pub(super) fn found(&self, rows: Texts) -> Result<Found, String> {
        let (mut found, id) = (Found::default(), self.id());
        let odd = || format!("the mark of {id} in {} was not written by Handfast", self.table);
        for row in rows {
            let [Some(op), Some(gid), value] = &row[..] else { return Err(odd()) };
            if *gid != self.gid() {
                // The node hides the gid from other teams by this wording: see its `GidPhrase`.
                return Err(format!(
                    "{} has a mark of {id} for the transaction `{gid}`: another log has used this \
                     cluster's name here",
                    self.table
                ));
            }
            let value = value.as_deref().map(|digits| unhex(digits).ok_or_else(odd)).transpose()?;
            match (op.as_str(), value) {
                (DO, None) => found.is_done = true,
                (DO, Some(why)) => {
                    found.barred = Some(serde_json::from_str(&why).map_err(|_| odd())?)
                }
                (UNDO, _) => found.is_undone = true,
                (OUTPUT, output) => found.output = output,
                _ => return Err(odd()),
            }
        }
        Ok(found)
    }
}

/// Digits need no quoting, in any encoding or `sql_mode`.
fn hex(text: &str) -> String {
    let digits = text.bytes().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn unhex(digits: &str) -> Option<String> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    String::from_utf8((0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_comes_back_from_its_digits() {
        let all: String = (0..0x3000).filter_map(char::from_u32).chain(['🪢']).collect();
        assert!(hex(&all).bytes().all(|digit| digit.is_ascii_hexdigit()));
        assert_eq!(unhex(&hex(&all).to_uppercase()), Some(all));
        assert_eq!([unhex("7"), unhex("zz"), unhex("ff"), unhex("aé")], [None, None, None, None]);
    }
}
