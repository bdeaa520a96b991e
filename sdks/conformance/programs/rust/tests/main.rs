//! The program's own loop. With a test target, cargo also builds the program for the suite.
#![allow(clippy::unwrap_used)]

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

#[test]
fn it_answers_each_line_and_ends_with_its_input() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_handfast-conformance"));
    program.env("HANDFAST_URL", "http://127.0.0.1:1").env("HANDFAST_TOKEN", "unused");
    let mut program = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    program.stdin.take().unwrap().write_all(b"{\"op\": \"sing\"}\nno command\n").unwrap();
    let ended = program.wait_with_output().unwrap();
    let said = String::from_utf8(ended.stdout).unwrap();
    assert!(ended.status.success() && said.contains("no command `sing`"), "{said}");
    assert_eq!(said.lines().filter(|line| line.contains(r#""error":"other""#)).count(), 2);
}
