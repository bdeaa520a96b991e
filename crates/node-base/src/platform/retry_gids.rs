//! Names the transactions that repeat aborted work: `GID:try2`, `GID:try3`, and so on. The outcome
//! of a gid (transaction id) never changes, so each further *try* needs a gid of its own, which
//! every node must derive alike. If the first gid leaves no room for the suffix, its end is
//! replaced by a hash. Restarts, subscriptions, flows and recovery use this module to find all
//! tries of one piece of work.

use handfast_core::limits::NAME_BYTES_MAX;
use handfast_participants::TryGids;
use sha2::{Digest, Sha256};

/// Most runs that the node begins for one message. All their gids are looked for at once.
pub const TRIES_MAX: usize = 32;
/// Most tries of a caller's block (its code inside one transaction).
pub const BLOCK_TRIES_MAX: usize = 9_999;
/// One try number of each length, from one digit to four.
const OF_EACH_LENGTH: [usize; 4] = [2, 10, 100, BLOCK_TRIES_MAX];
const TRY_SUFFIX: &str = ":try";
/// How much of a long gid stays before its hash, so that it stays within its scope's prefix.
const KEPT_PREFIX_BYTES: usize = 33;
const HASH_DIGITS: usize = 24;

/// The gid of a run, counted from 1. A gid that leaves no room for the number ends in its hash.
pub fn gid_of(first: &str, tries: usize) -> String {
    BusinessKey::new(first).gid(tries)
}

/// The gid without the number of its try, which does not count against `limits.name_bytes_max`.
pub fn without_try(gid: &str) -> &str {
    split(gid).0
}

/// The gid without the number of its try, and that number. The first try beyond the limit has one
/// too, so that it can be refused.
pub fn split(gid: &str) -> (&str, usize) {
    let digits = gid.bytes().rev().take_while(u8::is_ascii_digit).count();
    let (before, digits) = gid.split_at(gid.len() - digits);
    let later = before.strip_suffix(TRY_SUFFIX).and_then(|base| {
        let number = digits.parse().ok().filter(|_| !digits.starts_with('0'))?;
        (2..=BLOCK_TRIES_MAX + 1).contains(&number).then_some((base, number))
    });
    later.unwrap_or((gid, 1))
}

/// How many bytes of a gid can stand before the number of this try.
fn room_before_suffix(number: usize) -> usize {
    NAME_BYTES_MAX - TRY_SUFFIX.len() - number.to_string().len()
}

/// The length of a shortened key in the gid of this try.
fn short_bytes(number: usize) -> usize {
    room_before_suffix(number).min(KEPT_PREFIX_BYTES + 1 + HASH_DIGITS)
}

/// Identifies the piece of work that all tries of one gid share, and derives their gids.
pub struct BusinessKey {
    /// The gid of the first try; a shortened key if only that is known.
    first: String,
    /// The prefix and hash that replace `first` where it is too long.
    short: Option<String>,
}

impl BusinessKey {
    /// The key of the work whose first try has the gid `first`.
    pub fn new(first: &str) -> Self {
        // A name that is too long to be a gid must not become valid by being shortened.
        let is_long =
            (room_before_suffix(BLOCK_TRIES_MAX + 1) + 1..=NAME_BYTES_MAX).contains(&first.len());
        let short = is_long.then(|| {
            let hash = Sha256::digest(first);
            let hash: String =
                hash[..HASH_DIGITS / 2].iter().map(|it| format!("{it:02x}")).collect();
            format!("{}-{hash}", &first[..first.floor_char_boundary(KEPT_PREFIX_BYTES)])
        });
        Self { first: first.into(), short }
    }

    /// The key of a try, as far as the try's gid shows it.
    pub fn of_try(gid: &str) -> Self {
        let (base, number) = split(gid);
        let hash = base.get(KEPT_PREFIX_BYTES..).and_then(|rest| rest.strip_prefix('-'));
        let is_hash = hash.is_some_and(|hash| hash.bytes().all(|byte| byte.is_ascii_hexdigit()));
        match number > 1 && is_hash && base.len() == short_bytes(number) {
            true => Self { first: base.into(), short: Some(base.into()) },
            false => Self::new(base),
        }
    }

    /// The key of the try `gid`, if `other` is a try of it whose gid is not shortened.
    pub fn revealed_by(gid: &str, other: &str) -> Option<Self> {
        let ((base, number), (first, other_number)) = (split(gid), split(other));
        let key = Self::new(first);
        ((first != base || other_number == 1) && key.gid(number) == gid).then_some(key)
    }

    /// How the first try's gid starts, if only its hash is known.
    pub fn start_of_hidden_first(&self) -> Option<&str> {
        self.first.get(..KEPT_PREFIX_BYTES).filter(|_| self.short.as_ref() == Some(&self.first))
    }

    /// The gid of a try. The first has the number 1.
    pub fn gid(&self, number: usize) -> String {
        let base = match &self.short {
            _ if number == 1 => return self.first.clone(),
            Some(short) if self.first.len() > room_before_suffix(number) => {
                &short[..short.len().min(room_before_suffix(number))]
            }
            _ => &self.first,
        };
        format!("{base}{TRY_SUFFIX}{number}")
    }

    /// The number of the try with this gid; `None` if the gid belongs to other work.
    pub fn number_of(&self, gid: &str) -> Option<usize> {
        let (base, number) = split(gid);
        // A try with fewer digits has more of the hash.
        let has_longer_hash = self.start_of_hidden_first().is_some()
            && base.len() == short_bytes(number)
            && base.starts_with(&self.first);
        (self.gid(number) == gid || number > 1 && has_longer_hash).then_some(number)
    }

    /// The gid of every later try starts with one of these. Other gids may do so too.
    pub fn prefixes(&self) -> Vec<String> {
        let is_whole =
            self.first.len() <= room_before_suffix(2) && self.start_of_hidden_first().is_none();
        let whole = is_whole.then(|| format!("{}{TRY_SUFFIX}", self.first));
        let short = self
            .short
            .iter()
            .map(|it| it[..it.len().min(room_before_suffix(BLOCK_TRIES_MAX))].into());
        whole.into_iter().chain(short).collect()
    }

    /// The gids of all tries, for a search among the marks (commit records) in a database.
    pub fn gids(&self) -> TryGids {
        let prefix = |number| self.gid(number).trim_end_matches(char::is_numeric).to_owned();
        let mut prefixes = OF_EACH_LENGTH.map(prefix).to_vec();
        prefixes.dedup();
        TryGids { first: self.first.clone(), prefixes }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use handfast_core::id::check_name;

    use super::*;

    const NUMBERS: [usize; 9] = [1, 2, 9, 10, TRIES_MAX, 99, 100, 1_000, BLOCK_TRIES_MAX];

    fn firsts() -> impl Iterator<Item = String> {
        (0..NAME_BYTES_MAX).flat_map(|length| ["a", "b"].map(|last| "g".repeat(length) + last))
    }

    #[test]
    fn every_try_of_every_gid_is_a_gid_of_its_own() {
        let mut all = BTreeSet::new();
        for first in firsts() {
            for gid in (1..=TRIES_MAX).chain([100, 1_000]).map(|tries| gid_of(&first, tries)) {
                assert_eq!(check_name(&gid), Ok(()), "{gid}");
                assert!(without_try(&gid).len() <= first.len(), "{gid}");
                assert!(all.insert(gid));
            }
        }
    }

    #[test]
    fn a_gid_that_fits_is_the_first_with_its_number() {
        let first = "g".repeat(59);
        assert_eq!(gid_of(&first, 9), format!("{first}:try9"));
    }

    #[test]
    fn each_try_leads_to_all_tries_of_its_key() {
        for (first, number) in firsts().flat_map(|it| NUMBERS.map(|number| (it.clone(), number))) {
            let gid = gid_of(&first, number);
            let mut key = BusinessKey::of_try(&gid);
            if let Some(start) = key.start_of_hidden_first() {
                assert!(first.starts_with(start));
                assert_eq!(key.number_of(&gid_of(&first, number - 1)).is_some(), {
                    without_try(&gid_of(&first, number - 1)) != first
                });
                key = BusinessKey::revealed_by(&gid, &first).unwrap();
            }
            for (other, gid) in NUMBERS.map(|other| (other, gid_of(&first, other))) {
                let starts = |prefixes: Vec<String>| prefixes.iter().any(|it| gid.starts_with(it));
                assert_eq!(key.number_of(&gid), Some(other));
                assert!(other == 1 || starts(key.prefixes()) && starts(key.gids().prefixes));
            }
        }
    }

    #[test]
    fn keys_that_look_like_hashes_are_kept_apart() {
        let [one, other] = ["a", "b"].map(|last| format!("{}-{last:0>24}", "g".repeat(33)));
        let key = BusinessKey::of_try(&gid_of(&one, 2));
        assert_eq!(key.number_of(&one), Some(1));
        assert_eq!(key.number_of(&gid_of(&other, 3)), None);
        assert!(BusinessKey::revealed_by(&gid_of(&one, 2), &other).is_none());
    }
}
