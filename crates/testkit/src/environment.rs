//! The servers that `cargo xtask test` names in the environment.

use std::{env, io::Write as _};

/// Begins the line of a test that is [skipped](skip). The test's name, `: ` and the reason follow.
pub const NOT_RUN: &str = "NOT RUN: ";

/// The addresses in a variable such as `HANDFAST_TEST_POSTGRES`. Without it, the test is
/// [skipped](skip).
#[track_caller]
pub fn server_urls(variable: &str) -> Option<Vec<String>> {
    match env::var(variable) {
        Ok(urls) => Some(urls.split(',').map(Into::into).collect()),
        Err(_) => skip(&format!("{variable} names no server")),
    }
}

/// The first of the [`server_urls`].
#[track_caller]
pub fn server_url(variable: &str) -> Option<String> {
    server_urls(variable)?.into_iter().next()
}

/// Whether a test that lacks its server fails, as in CI, instead of being left out.
pub fn all_tests_are_required() -> bool {
    ["CI", "HANDFAST_TEST_REQUIRED"].iter().any(|name| env::var_os(name).is_some())
}

/// Reports that this test does not run, and returns `None`. Panics where all tests must run.
#[track_caller]
pub fn skip<T>(reason: &str) -> Option<T> {
    assert!(!all_tests_are_required(), "{reason}; use `cargo xtask test`");
    let thread = std::thread::current();
    let line = format!("{NOT_RUN}{}: {reason}\n", thread.name().unwrap_or("a test"));
    // The test harness would hide the output of `eprintln!`, because the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
    None
}
