//! Which brokers and collector a run needs, and how the tests of a missing one are left out.

use super::{Suite, tests_of};
use crate::{
    Result,
    servers::{Kind, OPTIONAL},
};

/// The word in the path of every test that needs this server; `None` if it is not optional.
pub fn word(kind: &Kind) -> Option<String> {
    OPTIONAL.iter().any(|optional| optional.name == kind.name).then(|| kind.name.to_lowercase())
}

/// The optional servers for the tests that match the filter. A script does not list its tests, so
/// it gets all of them.
pub fn wanted(suites: &[Suite], filter: Option<&str>) -> Result<Vec<&'static Kind>> {
    let Some(filter) = filter.filter(|_| suites.iter().all(is_test_binary)) else {
        return Ok(OPTIONAL.into());
    };
    let mut tests = Vec::new();
    for suite in suites {
        tests.extend(tests_of(&suite.command)?.into_iter().filter(|test| test.contains(filter)));
    }
    let is_named = |word: String| tests.iter().any(|test| test.contains(&word));
    Ok(OPTIONAL.into_iter().filter(|kind| word(kind).is_some_and(is_named)).collect())
}

/// Leaves out the tests that have one of these words in their path.
pub fn skip(suite: &mut Suite, words: &[String]) {
    if is_test_binary(suite) {
        suite.command.args(words.iter().flat_map(|word| ["--skip", word]));
    }
}

fn is_test_binary(suite: &Suite) -> bool {
    suite.command.get_envs().any(|(name, value)| name == "CARGO_MANIFEST_DIR" && value.is_some())
}

#[cfg(test)]
mod tests {
    use std::{path::Path, process::Command};

    use super::*;
    use crate::{
        servers::{NATS, POSTGRES},
        test::in_package,
    };

    #[test]
    fn only_a_broker_is_left_out_and_only_in_test_binaries() {
        assert_eq!(word(&POSTGRES), None);
        let arguments = |command| {
            let mut suite = Suite { name: String::new(), command };
            skip(&mut suite, &[word(&NATS).unwrap()]);
            suite.command.get_args().map(ToOwned::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(arguments(in_package(Path::new("tests"), Path::new("."))), ["--skip", "nats"]);
        assert!(arguments(Command::new("script")).is_empty());
    }
}
