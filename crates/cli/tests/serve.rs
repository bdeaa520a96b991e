//! `handfast serve`: settings, and a graceful end.

mod development;

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use handfast_testkit::{Node, Signal};

use crate::{HANDFAST, handfast, program, run};

#[test]
fn a_wrong_setting_is_named_with_the_nearest_known_one() {
    let (code, out, err) = run(&["serve", "--set", "recovery_intervall_ms=5"]);
    assert_eq!((code, out.as_str()), (2, ""));
    assert!(err.contains("did you mean `recovery_interval_ms`?"), "{err}");
}

#[test]
fn a_port_that_is_taken_exits_with_1() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap().to_string();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().to_str().unwrap();
    let (code, _, err) = run(&["serve", "--data-dir", data, "--listen", &listen]);
    assert_eq!(code, 1, "{err}");
    assert!(err.contains(&listen) && err.contains("another process listens there"), "{err}");
}

/// A server that a shell starts with so many open files. It inherits six, as from a supervisor.
fn with_files(ulimit: &str, kind: &str, directory: &tempfile::TempDir) -> Node {
    let start = format!("ulimit {ulimit} && exec \"$0\" \"$@\" 3<&0 4<&0 5<&0 6<&0 7<&0 8<&0");
    let mut shell = program("sh", &["-c", &start, HANDFAST, kind, "--listen", "127.0.0.1:0"]);
    shell.arg("--data-dir").arg(directory.path().join(kind));
    Node::start(shell)
}

#[test]
fn silent_connections_keep_nobody_from_asking_how_it_is() {
    handfast_testkit::allow_many_files().unwrap();
    let directory = tempfile::tempdir().unwrap();
    for kind in ["serve", "shard"] {
        // All that it ever gets: fewer than those who connect and say nothing.
        let node = with_files("-n 256", kind, &directory);
        let silent: Vec<_> = (0..300).map(|_| TcpStream::connect(&node.address).unwrap()).collect();
        let mut asking = TcpStream::connect(&node.address).unwrap();
        asking.set_read_timeout(Some(std::time::Duration::from_secs(5))).unwrap();
        asking.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").unwrap();
        let mut answer = String::new();
        let read = asking.read_to_string(&mut answer);
        assert!(answer.contains(" 200 OK"), "{kind}: {read:?} {answer}");
        drop(silent);
    }
}

#[test]
fn an_address_with_the_wrong_scheme_is_told() {
    let directory = tempfile::tempdir().unwrap();
    let node = with_files("-n 1024", "serve", &directory);
    let (code, _, err) = run(&["tx", "ls", "--server", &format!("https://{}", node.address)]);
    assert!(code == 4 && err.contains("use `http://`"), "{code} {err}");
}

#[cfg(target_os = "linux")]
#[test]
fn it_takes_all_the_files_that_it_may_open() {
    let directory = tempfile::tempdir().unwrap();
    for kind in ["serve", "shard"] {
        let mut node = with_files("-Sn 128", kind, &directory);
        let id = node.process().child.id();
        let limits = std::fs::read_to_string(format!("/proc/{id}/limits")).unwrap();
        let files = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
        let numbers: Vec<_> = files.split_whitespace().skip(3).take(2).collect();
        assert_eq!(numbers[0], numbers[1], "{kind}: {files}");
    }
}

/// What it acknowledged is in that file, which nobody would find without being told.
#[test]
fn a_node_whose_log_is_removed_stops_and_saves_it() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let args = ["serve", "--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0"];
    let mut node = Node::start(handfast(&args));
    std::fs::remove_file(data.join("log.db")).unwrap();
    let (status, log) = (node.process().child.wait().unwrap(), node.log());
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("log.db.saved-1"), "{log}");
    assert!(data.join("log.db.saved-1").exists());
}

#[test]
fn sigterm_ends_it_well() {
    for kind in ["serve", "shard"] {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let args = [kind, "--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0"];
        let mut node = Node::start(handfast(&args));
        node.process().signal(Signal::TERM).unwrap();
        assert_eq!(node.process().child.wait().unwrap().code(), Some(0), "{kind}: {}", node.log());
    }
}
