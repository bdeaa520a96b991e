//! `lock run` and destructive commands at a terminal.
#![allow(unsafe_code, reason = "the standard library has no pseudo-terminals")]

use std::{
    fs::File,
    io::{Read as _, Write as _},
    os::{fd::FromRawFd as _, unix::process::CommandExt as _},
    process::Child,
    ptr::null_mut,
};

use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{ioctl_tiocsctty, setsid},
    termios::{LocalModes, tcgetattr},
};

use crate::{HANDFAST, live::Node, program};

/// Asks for a password as `psql -W` does: at the terminal, whatever its input is.
const PROMPT: &str = "exec </dev/tty; stty -echo; echo password:; read word; stty echo; \
                      echo letters: ${#word}.";

/// A shell with a terminal of its own.
pub struct Session {
    shell: Child,
    terminal: File,
    shown: String,
}

impl Session {
    /// In the script, `run` runs [`PROMPT`] under a lock.
    pub fn start(node: &Node, script: &str) -> Self {
        let (mut near, mut far) = (0, 0);
        // SAFETY: the call fills in two new descriptors, and each gets one owner.
        let (terminal, far) = unsafe {
            assert_eq!(libc::openpty(&mut near, &mut far, null_mut(), null_mut(), null_mut()), 0);
            (File::from_raw_fd(near), File::from_raw_fd(far))
        };
        [&terminal, &far].iter().for_each(|file| fcntl_setfd(file, FdFlags::CLOEXEC).unwrap());
        let script = format!("run() {{ \"$0\" lock run job -- sh -c \"$ASK\"; }}; {script}");
        let mut shell = program("sh", &["-c", &script, HANDFAST]);
        shell.env("HANDFAST_SERVER", &node.url).env("ASK", PROMPT);
        let stream = || far.try_clone().unwrap();
        shell.stdin(stream()).stdout(stream()).stderr(stream());
        // SAFETY: all three are plain system calls.
        unsafe {
            shell.pre_exec(move || {
                // Tests that a script has started in the background inherit an ignored Ctrl-C.
                libc::signal(libc::SIGINT, libc::SIG_DFL);
                Ok(setsid().and_then(|_| ioctl_tiocsctty(&far))?)
            })
        };
        Self { shell: shell.spawn().unwrap(), terminal, shown: String::new() }
    }

    pub fn shows(&mut self, text: &str) {
        let mut byte = [0];
        while !self.shown.ends_with(text) {
            assert!(self.terminal.read_exact(&mut byte).is_ok(), "no {text:?}: {}", self.shown);
            self.shown.push(byte[0].into());
        }
    }

    pub fn types(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).unwrap();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}

#[test]
fn a_command_asks_for_a_password_whatever_its_input_is() {
    let node = Node::start();
    for run in ["run", "run </dev/null", "set -m; run </dev/null", "echo | run | cat"] {
        let mut session = Session::start(&node, &format!("{run}; read next; echo then $next."));
        session.shows("password:");
        session.types("secret\n");
        session.shows("letters: 6.");
        session.types("more\n");
        session.shows("then more.");
        assert!(!session.shown.contains("secret"), "{run}: {}", session.shown);
    }
}

#[test]
fn ctrl_z_does_not_stop_the_command_and_ctrl_c_reaches_its_caller() {
    let node = Node::start();
    let mut session = Session::start(&node, "trap 'echo told' INT; run; echo status $?.; read x");
    session.shows("password:");
    session.types("\x1a");
    session.types("\x03");
    session.shows("told");
    session.shows("status 130.");
    assert!(tcgetattr(&session.terminal).unwrap().local_modes.contains(LocalModes::ECHO));
    assert_eq!(node.lock(&["ls"]).1, "no lock is held\n");
}

#[test]
fn flow_rm_asks_before_it_deletes() {
    let node = Node::start();
    assert_eq!(node.run(&["flow", "apply", &node.file("order.yaml", crate::flow::ORDER)]).0, 0);
    for (answer, status, shown) in [("\n", "status 2.", 0), ("y\n", "status 0.", 6)] {
        let mut session = Session::start(&node, "\"$0\" flow rm order; echo status $?.");
        session.shows("0 looping)? [y/N] ");
        session.types(answer);
        session.shows(status);
        assert_eq!(node.run(&["flow", "show", "order"]).0, shown);
    }
}

#[test]
fn stream_rm_and_group_rm_ask_unless_told_not_to() {
    let node = Node::start();
    let state = || node.run(&["stream", "read", "s"]).1 + &node.run(&["group", "ls"]).1;
    for (make, remove, gone) in [
        (&["stream", "append", "s", "Paid"][..], "stream rm s", "Paid"),
        (&["group", "create", "billing"], "group rm billing", "billing"),
    ] {
        for (flags, answer, status) in
            [("", "\n", 2), ("", "y\n", 0), ("-y", "", 0), ("2>/dev/null", "", 0)]
        {
            assert_eq!(node.run(make).0, 0);
            let mut session =
                Session::start(&node, &format!("\"$0\" {remove} {flags}; echo status $?."));
            if !answer.is_empty() {
                session.shows("? [y/N] ");
                session.types(answer);
            }
            session.shows(&format!("status {status}."));
            assert_eq!(state().contains(gone), status == 2, "{remove} {flags}");
        }
    }
}
