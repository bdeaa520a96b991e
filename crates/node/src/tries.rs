//! The gids of the runs that follow one that was undone: `GID:try2`, `GID:try3`, and so on.

use handfast_core::limits::NAME_BYTES_MAX;
use sha2::{Digest, Sha256};

/// Most runs for one message. All their gids are looked for at once.
pub(crate) const TRIES_MAX: usize = 32;
const MARK: &str = ":try";
/// How much of a long gid stays before its hash, so that it stays within its scope's prefix.
const KEPT_BYTES: usize = 33;

/// The gid of a run, counted from 1. A gid that leaves no room for the number ends in its hash.
pub(crate) fn gid_of(first: &str, tries: usize) -> String {
    if tries == 1 {
        return first.into();
    }
    let gid = format!("{first}{MARK}{tries}");
    // What is no valid gid in itself must not become one.
    if gid.len() <= NAME_BYTES_MAX || first.len() > NAME_BYTES_MAX {
        return gid;
    }
    let hash: String = Sha256::digest(first)[..12].iter().map(|it| format!("{it:02x}")).collect();
    format!("{}-{hash}{MARK}{tries}", &first[..first.floor_char_boundary(KEPT_BYTES)])
}

/// The gid without the number of its try, which does not count against `limits.name_bytes_max`.
pub(crate) fn without_try(gid: &str) -> &str {
    let is_try = |number: &str| number.parse().is_ok_and(|it| (2..=TRIES_MAX).contains(&it));
    gid.rsplit_once(MARK).filter(|(_, number)| is_try(number)).map_or(gid, |(first, _)| first)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use handfast_core::id::check_name;

    use super::*;

    #[test]
    fn every_try_of_every_gid_is_a_gid_of_its_own() {
        let mut all = BTreeSet::new();
        for (length, last) in (0..NAME_BYTES_MAX).flat_map(|it| [(it, "a"), (it, "b")]) {
            let first = "g".repeat(length) + last;
            for gid in (1..=TRIES_MAX).map(|tries| gid_of(&first, tries)) {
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
}
