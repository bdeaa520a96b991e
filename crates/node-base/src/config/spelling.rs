//! Finds the known word that is closest to a mistyped one.
//!
//! Errors about unknown settings and other names use it to suggest the correct spelling.

/// Longer words are not compared: the distance takes time by the product of both lengths.
const WORD_BYTES_MAX: usize = 256;

/// The candidate nearest to `word`, unless all are too different.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let far = (word.chars().count() / 3).max(2);
    // People seldom mistype the last letter.
    let ends_otherwise = |candidate: &str| candidate.chars().last() != word.chars().last();
    candidates
        .into_iter()
        .filter(|candidate| word.len().max(candidate.len()) <= WORD_BYTES_MAX)
        .map(|candidate| (strsim::damerau_levenshtein(word, candidate), candidate))
        .filter(|(distance, _)| *distance <= far)
        .min_by_key(|(distance, candidate)| (*distance, ends_otherwise(candidate), *candidate))
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn long_words_are_not_compared() {
        assert_eq!(nearest("ledgr", ["shop", "ledger"]), Some("ledger"));
        let long = "x".repeat(300);
        assert_eq!(nearest(&long, [&long[1..]]), None);
    }
}
