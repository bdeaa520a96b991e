//! With a test target, cargo also builds the program for the test of the manual.

use std::{io, process::Command};

#[test]
fn a_program_that_no_page_has_fails() -> io::Result<()> {
    let ended = Command::new(env!("CARGO_BIN_EXE_handfast-manual")).env("PROGRAM", "x").output()?;
    assert!(!ended.status.success());
    assert!(String::from_utf8_lossy(&ended.stderr).contains("no x.rs"));
    Ok(())
}
