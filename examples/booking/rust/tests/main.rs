//! With a test target, cargo also builds the program for `start test`.

use std::{io, process::Command};

#[test]
fn an_unknown_program_fails_with_the_usage() -> io::Result<()> {
    let ended = Command::new(env!("CARGO_BIN_EXE_handfast-example-booking")).arg("x").output()?;
    assert!(!ended.status.success());
    assert!(String::from_utf8_lossy(&ended.stderr).contains("app | worker"));
    Ok(())
}
