//! `lock` against a real node.

pub mod terminal;

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    process::{Command, Stdio},
};

use handfast_testkit::{Process, Signal, until};

use crate::{HANDFAST, handfast, live::Node, program};

impl Node {
    fn lock(&self, args: &[&str]) -> (i32, String, String) {
        self.run(&[&["lock"], args].concat())
    }

    /// Starts a command under a lock, and waits until it runs.
    fn holding(&self, lock: &str, flags: &[&str], script: &str) -> Process {
        let script = format!("echo runs; {script}");
        let args = [&["lock", "run", lock], flags, &["--", "sh", "-c", &script]].concat();
        let mut command = handfast(&args);
        command.env("HANDFAST_SERVER", &self.url).stdin(Stdio::null());
        let mut holder =
            Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())).unwrap();
        let mut line = String::new();
        BufReader::new(holder.child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "runs\n");
        holder
    }
}

/// A command under the lock `job`, whose input and output the test has.
struct Running(Process);

impl Running {
    /// Waits until the command prints `runs`.
    fn start(node: &Node, mut command: Command) -> Self {
        command.env("HANDFAST_SERVER", &node.url).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut running = Self(Process::spawn(&mut command).unwrap());
        running.prints("runs\n");
        running
    }

    fn script(node: &Node, flags: &[&str], script: &str) -> Self {
        let args = [&["lock", "run", "job"], flags, &["--", "sh", "-c", script]].concat();
        Self::start(node, handfast(&args))
    }

    fn prints(&mut self, text: &str) {
        let mut read = vec![0; text.len()];
        self.0.child.stdout.as_mut().unwrap().read_exact(&mut read).unwrap();
        assert_eq!(String::from_utf8_lossy(&read), text);
    }

    fn signal(&self, signal: Signal) {
        self.0.signal(signal).unwrap();
    }

    fn enter(&mut self) {
        self.0.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    fn code(mut self) -> Option<i32> {
        self.0.child.wait().unwrap().code()
    }
}

/// Waits a little, so that a release that is under way is seen.
fn is_held(node: &Node) -> bool {
    node.lock(&["run", "job", "--wait", "300ms", "-E", "9", "--", "true"]).0 == 9
}

#[test]
fn a_command_runs_under_a_lock_and_its_status_is_passed_on() {
    let node = Node::start();
    let token = |script: &str| {
        let (code, out, err) = node.lock(&["run", "deploy", "--", "sh", "-c", script]);
        assert_eq!(err, "", "{out}");
        (code, out)
    };
    let (code, first) = token("echo $HANDFAST_LOCK $HANDFAST_FENCE; exit 7");
    assert_eq!(code, 7);
    let first: u64 = first.trim().strip_prefix("deploy ").unwrap().parse().unwrap();
    let (code, second) = token("echo $HANDFAST_FENCE; kill -TERM $$");
    assert_eq!(code, 128 + 15);
    assert!(second.trim().parse::<u64>().unwrap() > first);
    let (code, _, err) = node.lock(&["run", "deploy", "--", "./no-such-program"]);
    assert!(code == 127 && err.contains("no-such-program"), "{code} {err}");
    assert_eq!(node.lock(&["run", "deploy", "--", "/"]).0, 126);
    let (_, out, _) = node.lock(&["ls"]);
    assert_eq!(out, "no lock is held\n");
}

#[test]
fn who_holds_a_lock_is_shown_and_the_others_do_not_run() {
    let node = Node::start();
    let mut holder = node.holding("deploy", &["--owner", "me"], "sleep 60");
    let (code, out, err) = node.lock(&["run", "deploy", "--wait", "0s", "--", "echo", "runs"]);
    assert_eq!((code, out.as_str()), (125, ""));
    assert!(err.contains("held") && err.contains("me"), "{err}");
    let (_, out, _) = node.lock(&["ls"]);
    assert!(out.contains("deploy") && out.contains("me") && out.contains("exclusive"), "{out}");
    let (_, out, _) = node.lock(&["show", "deploy"]);
    assert!(out.contains("me holds it (exclusive)"), "{out}");
    holder.signal(Signal::TERM).unwrap();
    assert_eq!(holder.child.wait().unwrap().code(), Some(128 + 15), "the signal is passed on");
    let (code, out, _) = node.lock(&["show", "deploy"]);
    assert!(code == 0 && out.contains("nobody holds it") && out.contains("released"), "{out}");
}

/// Everything that the command has started ends with it.
#[test]
fn a_command_whose_lock_is_taken_away_is_killed() {
    let node = Node::start();
    let file = node.directory.path().join("grandchild");
    let script = format!("(sleep 60 & echo $! >{0}; wait) & wait", file.display());
    let mut holder = node.holding("deploy", &["--ttl", "1s"], &script);
    let (code, out, err) = node.lock(&["release", "deploy", "--reason", "it hangs"]);
    assert!(code == 0 && out.contains("nobody holds it"), "{out} {err}");
    assert_eq!(holder.child.wait().unwrap().code(), Some(124));
    let grandchild = std::fs::read_to_string(file).unwrap();
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", grandchild.trim()));
    let is_dead = stat.map_or(true, |stat| stat.contains(") Z"));
    assert!(is_dead, "{grandchild} still runs");
    let (_, out, _) = node.lock(&["show", "deploy"]);
    assert!(out.contains("taken away") && out.contains("it hangs"), "{out}");
}

#[test]
fn the_lock_is_held_until_all_processes_of_the_command_have_ended() {
    let node = Node::start();
    let child = "sh -c 'trap \"echo told\" TERM; echo runs; until read x; do :; done'; true";
    let mut job = Running::script(&node, &[], child);
    job.signal(Signal::TERM);
    job.prints("told\n");
    assert!(is_held(&node), "the script has ended, and its child has not");
    job.enter();
    assert_eq!(job.code(), Some(128 + 15));
    let mut job = Running::script(&node, &[], "exec 3<&0; (echo runs; read x <&3) & exit 4");
    assert!(is_held(&node), "a process in the background runs");
    job.enter();
    assert_eq!(job.code(), Some(4));
    assert!(!is_held(&node));
}

#[test]
fn signals_reach_the_command_which_keeps_its_lock() {
    let node = Node::start();
    let script = "for s in USR1 USR2 ALRM TERM; do trap \"echo $s\" $s; done; \
                  echo runs; until read x; do :; done";
    let mut job = Running::script(&node, &[], script);
    let signals = [Signal::USR1, Signal::USR2, Signal::ALARM, Signal::TERM];
    for (signal, name) in signals.into_iter().zip(["USR1\n", "USR2\n", "ALRM\n", "TERM\n"]) {
        job.signal(signal);
        // The shell runs a trap late if the signal comes just before its `read`.
        assert!(is_held(&node), "{name}");
        job.prints(name);
    }
    job.enter();
    assert_eq!(job.code(), Some(0));
}

#[test]
fn under_nohup_a_hangup_ends_nothing() {
    let node = Node::start();
    let script = "echo runs; read x; kill -HUP $$; echo lives";
    let args = [HANDFAST, "lock", "run", "job", "--", "sh", "-c", script];
    let mut job = Running::start(&node, program("nohup", &args));
    job.signal(Signal::HUP);
    assert!(is_held(&node));
    job.enter();
    job.prints("lives\n");
    assert_eq!(job.code(), Some(0));
}

#[test]
fn the_command_does_not_outlive_a_killed_lock_run() {
    let node = Node::start();
    let mut job = Running::script(&node, &[], "sleep 0.1; echo runs; sleep 60; echo alone");
    job.signal(Signal::KILL);
    let mut rest = String::new();
    job.0.child.stdout.as_mut().unwrap().read_to_string(&mut rest).unwrap();
    assert_eq!((rest.as_str(), job.code()), ("", None));
}

#[test]
fn a_held_lock_is_told_from_a_node_that_refuses() {
    let node = Node::start();
    let mut job = Running::script(&node, &[], "echo runs; read x");
    let second = |flags: &[&str]| node.lock(&[&["run", "job"], flags, &["--", "false"]].concat());
    let (code, _, err) = second(&["--wait", "0s", "--conflict-exit-code", "75"]);
    assert!(code == 75 && err.contains("held"), "{code} {err}");
    assert_eq!(second(&["--wait", "0s", "-E", "0"]), (0, String::new(), String::new()));
    assert_eq!(second(&["--ttl", "1000years", "-E", "0"]).0, 125);
    job.enter();
    assert_eq!(job.code(), Some(0));
}

#[test]
fn a_short_job_that_starts_on_several_hosts_runs_once() {
    let node = Node::start();
    let job = Running::script(&node, &["--min-hold", "1h"], "echo runs; exit 3");
    assert!(is_held(&node));
    let again = ["run", "job", "--min-hold", "1h", "-E", "0", "--", "echo", "again"];
    assert_eq!(node.lock(&again), (0, String::new(), String::new()));
    job.signal(Signal::TERM);
    assert_eq!(job.code(), Some(3));
    assert_eq!(node.lock(&["run", "job", "--min-hold", "50ms", "--", "echo", "x"]).1, "x\n");
    assert!(!is_held(&node));
}

#[test]
fn the_log_of_a_refused_request_has_no_lease() {
    let node = Node::start();
    for call in ["POST /v1/leases/7.am9i.secret:renew", "DELETE /v1/leases/7.am9i.secret"] {
        node.server.send(call, "").unwrap();
    }
    let is_logged = |line: &&str| line.contains("/v1/leases/") && line.ends_with('}');
    until("both log lines", || node.server.log().lines().filter(is_logged).count() >= 2);
    let log = node.server.log();
    assert!(log.lines().filter(is_logged).all(|line| !line.contains("secret")), "{log}");
}
