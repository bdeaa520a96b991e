//! The servers that `cargo xtask test` names in the environment.

use std::env;

/// The addresses in a variable such as `HANDFAST_TEST_POSTGRES`. Without it, the test is
/// [skipped](skip).
#[track_caller]
pub fn server_urls(variable: &str) -> Option<Vec<String>> {
    match env::var(variable) {
        Ok(urls) => Some(urls.split(',').map(Into::into).collect()),
        Err(_) => skip(&format!("{variable} is not set")),
    }
}

/// The first of the [`server_urls`].
#[track_caller]
pub fn server_url(variable: &str) -> Option<String> {
    server_urls(variable)?.into_iter().next()
}

/// Reports that this test does not run, and returns `None`. Panics where all tests must run.
#[track_caller]
pub fn skip<T>(reason: &str) -> Option<T> {
    let is_required = ["CI", "HANDFAST_TEST_REQUIRED"].iter().any(|it| env::var_os(it).is_some());
    assert!(!is_required, "{reason}; use `cargo xtask test`");
    let thread = std::thread::current();
    eprintln!("NOT RUN: {}: {reason}; use `cargo xtask test`", thread.name().unwrap_or("a test"));
    None
}
