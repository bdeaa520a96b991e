//! `stream` and the client's followers against a real node.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
    sync::mpsc,
    time::Duration,
};

use futures_util::{StreamExt as _, TryStreamExt as _};
use handfast_client::{
    Handfast,
    wire::{AppendEvents, EventFilter, NewEvent, StoredEvent},
};
use handfast_testkit::Process;
use serde_json::{Value, json};

use crate::{ended, handfast, live::Node};

impl Node {
    pub fn stream(&self, args: &[&str]) -> (i32, String, String) {
        self.run(&[&["stream"], args].concat())
    }

    /// What a command prints if it succeeds.
    pub fn done(&self, args: &[&str]) -> String {
        let (code, out, err) = self.stream(args);
        assert_eq!((code, err.as_str()), (0, ""), "{args:?}: {out}");
        out
    }

    /// The events that it has, as the command prints them.
    pub fn events(&self, args: &[&str]) -> Vec<StoredEvent> {
        let out = self.done(&[&["read", "--json"], args].concat());
        out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Appends a file.
    fn append_file(&self, content: &[u8], flags: &[&str]) -> (i32, String, String) {
        let args = [&["stream", "append", "--file", "-"], flags].concat();
        let mut command = handfast(&args);
        command.env("HANDFAST_SERVER", &self.url).stdin(Stdio::piped());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // It may end before it has read everything.
        let _ = child.stdin.take().unwrap().write_all(content);
        ended(child.wait_with_output().unwrap())
    }
}

fn versions(events: &[StoredEvent]) -> Vec<u64> {
    events.iter().map(|event| event.version).collect()
}

#[test]
fn a_stream_from_its_first_event_to_its_end() {
    let node = Node::start();
    let paid = ["append", "order-42", "OrderPaid"];
    node.done(&["append", "order-42", "OrderPlaced", "--expect", "none"]);
    let flags = ["--data", r#"{"amount": 1.10}"#, "--tag", "customer:7", "--expect", "1"];
    let out = node.done(&[&paid[..], &flags].concat());
    assert_eq!(out, "order-42 2, position 2\n");
    let (code, _, err) = node.stream(&[&paid[..], &flags].concat());
    assert!(code == 1 && err.contains("events_conflict"), "{code} {err}");
    let once = [&paid[..], &["--id", "e-3"]].concat();
    node.done(&once);
    assert!(node.done(&once).contains("already"), "the same id is appended once");
    node.done(&["append", "order-421", "OrderPlaced"]);

    let out = node.done(&["read", "order-42"]);
    let lines: Vec<_> = out.lines().collect();
    assert_eq!(lines.len(), 3, "{out}");
    assert!(lines[1].ends_with(r#"order-42 2  OrderPaid  {"amount": 1.10}  customer:7"#), "{out}");
    assert_eq!(versions(&node.events(&["order-42", "--from", "2"])), [2, 3]);
    assert_eq!(versions(&node.events(&["order-42", "--backwards", "--limit", "2"])), [3, 2]);
    assert_eq!(versions(&node.events(&["order-42", "--since", "1h"])), [1, 2, 3]);
    assert_eq!(versions(&node.events(&["order-42", "--since", "2999-12-01"])), [0; 0]);
    assert_eq!(node.events(&["--type", "OrderPlaced"]).len(), 2);
    assert_eq!(node.events(&["--tag", "customer:7", "--after", "1"]).len(), 1);
    assert_eq!(node.events(&["--prefix", "order-421"]).len(), 1);

    node.done(&["cut", "order-42", "--before", "3", "--expect", "3"]);
    assert_eq!(versions(&node.events(&["order-42"])), [3]);
    let out = node.done(&["close", "order-42"]);
    assert_eq!(out, "order-42 has the versions 3 to 3, and is closed\n");
    assert_eq!(node.stream(&once[..3]).0, 1, "a closed stream takes no events");
    let out = node.done(&["ls", "order-"]);
    assert!(out.contains("order-42   3      3     closed"), "{out}");
    let out = node.done(&["ls", "--after", "order-42"]);
    assert!(out.contains("order-421") && !out.contains("closed"), "{out}");
    node.done(&["delete", "order-421"]);
    assert!(!node.done(&["ls"]).contains("order-421"));
    for args in [&["read", "none"][..], &["read", "none", "--type", "T"], &["export", "none"]] {
        assert_eq!(node.stream(args).0, 6, "{args:?}");
    }
}

#[test]
fn a_file_of_events_is_appended_whatever_wrote_it() {
    let node = Node::start();
    let line = |version| format!(r#"{{"stream": "a", "type": "T", "data": {{"n": {version}}}}}"#);
    let text = format!("\u{feff}{}\r\n\r\n  \n{}\r\n{}", line(1), line(2), line(3));
    let (code, out, err) = node.append_file(text.as_bytes(), &["--batch", "2"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_eq!(out, "3 events appended; the last has position 3\n");
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (code, ..) = node.append_file(&utf_16, &[]);
    assert_eq!((code, node.events(&["a"]).len()), (0, 6));

    // Events that were read from a node can be appended to another.
    let (read, other) = (node.done(&["read", "a", "--json"]), Node::start());
    assert_eq!(other.append_file(read.as_bytes(), &[]).0, 0);
    assert_eq!(versions(&other.events(&["a"])), [1, 2, 3, 4, 5, 6]);
    assert_eq!(other.events(&["a"])[0].data.text(), r#"{"n": 1}"#);
    assert_eq!(node.append_file(b"\n", &[]).0, 0, "a file without events");
}

#[test]
fn a_file_that_fails_in_the_middle_says_how_far_it_came() {
    let node = Node::start();
    let good = r#"{"stream": "a", "type": "T"}"#;
    let bad = r#"{"stream": "a", "typ": "T"}"#;
    let text = [good, good, good, bad, good].join("\n");
    let flags = ["--batch", "2", "--ids", "import-1"];
    let (code, _, err) = node.append_file(text.as_bytes(), &flags);
    assert_eq!(code, 1, "{err}");
    assert!(err.contains("line 4: ") && err.contains("`typ`"), "{err}");
    assert!(err.contains("the events up to line 2 are appended, and no others"), "{err}");
    assert_eq!(node.events(&["a"]).len(), 2);
    let (code, out, err) = node.append_file(text.replace("typ\"", "type\"").as_bytes(), &flags);
    assert!(code == 0 && out.contains("5 events, 2 of which were there already"), "{out} {err}");
    let ids: Vec<_> = node.events(&["a"]).into_iter().map(|event| event.id.unwrap()).collect();
    assert_eq!(ids, [1, 2, 3, 4, 5].map(|line| format!("import-1:{line}")));
    let (code, _, err) = node.append_file(bad.as_bytes(), &[]);
    assert!(code == 2 && !err.contains("are appended"), "nothing has happened: {err}");
    // The node refuses this one, and knows only its place in the batch.
    let text = [good, "", good, good, r#"{"stream": "", "type": "T"}"#].join("\n");
    let (_, _, err) = node.append_file(text.as_bytes(), &["--batch", "2"]);
    assert!(err.contains("line 5: `stream` is empty"), "{err}");
}

#[test]
fn an_event_is_one_line_and_does_not_control_the_terminal() {
    let node = Node::start();
    let data = "{\n\t\"text\": \"\\u001b[2J\u{9b}31m\u{202e}\"\r\n}";
    node.done(&["append", "a", "T", "--data", data]);
    let text = node.done(&["read"]);
    let json = node.done(&["read", "--json"]);
    for out in [&text, &json] {
        let steers = |c: char| c.is_control() || c == '\u{202e}';
        assert!(out.lines().count() == 1 && !out.trim_end().contains(steers), "{out:?}");
    }
    let event: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(event["data"], serde_json::from_str::<Value>(data).unwrap());
}

/// A running `stream watch`, and the types of the events that it prints.
struct Watch {
    _process: Process,
    types: mpsc::Receiver<String>,
}

impl Watch {
    fn start(node: &Node, args: &[&str]) -> Self {
        let mut command = handfast(&[&["stream", "watch", "--json"], args].concat());
        command.env("HANDFAST_SERVER", &node.url).stdout(Stdio::piped());
        let mut process = Process::spawn(&mut command).unwrap();
        let lines = BufReader::new(process.child.stdout.take().unwrap()).lines();
        let (types, seen) = mpsc::channel();
        std::thread::spawn(move || {
            for line in lines {
                let event: StoredEvent = serde_json::from_str(&line.unwrap()).unwrap();
                let _ = types.send(event.event_type);
            }
        });
        Self { _process: process, types: seen }
    }
}

#[test]
fn watch_prints_new_events_also_after_a_restart() {
    let mut node = Node::start();
    node.done(&["append", "a", "Old"]);
    let Watch { types: all, .. } = &Watch::start(&node, &["--after", "0"]);
    assert_eq!(all.recv().unwrap(), "Old");
    let Watch { types: new, .. } = &Watch::start(&node, &["a"]);
    // It begins with what is appended after its start, which shows only by an event.
    let first = (1..).find_map(|number| {
        let event_type = format!("New{number}");
        node.done(&["append", "a", &event_type]);
        assert_eq!(all.recv().unwrap(), event_type);
        new.recv_timeout(Duration::from_millis(100)).ok()
    });
    assert!(first.as_ref().unwrap().starts_with("New"), "{first:?}");
    node.restart();
    node.done(&["append", "b", "Other"]);
    node.done(&["append", "a", "Last"]);
    assert_eq!([all.recv().unwrap(), all.recv().unwrap()], ["Other", "Last"]);
    assert_eq!(new.iter().find(|event_type| !event_type.starts_with("New")).unwrap(), "Last");
}

#[test]
fn watch_prints_nothing_before_a_time_that_is_still_to_come() {
    let node = Node::start();
    let Watch { types: later, .. } = &Watch::start(&node, &["--since", "2999-12-01"]);
    for _ in 0..10 {
        node.done(&["append", "a", "Today"]);
        assert!(later.recv_timeout(Duration::from_millis(50)).is_err());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_each_event_once_while_the_node_is_killed() {
    const EVENTS: u64 = 300;
    let mut node = Node::start();
    let hf = Handfast::connect(&node.url).await.unwrap();
    let filter = EventFilter { types: vec!["Even".into()], ..EventFilter::default() };
    let followed = tokio::spawn(hf.follow_events(filter).take(EVENTS as usize / 2).try_collect());
    let appended = tokio::spawn(async move {
        for number in 0..EVENTS {
            let event_type = if number % 2 == 0 { "Even" } else { "Odd" };
            let event = NewEvent::new("a", event_type, &json!(number)).unwrap();
            let mut append = AppendEvents { events: vec![event], ..AppendEvents::default() };
            // This is sent again until the node is back.
            let done = hf.append_events(&mut append).await.unwrap();
            assert_eq!(done.versions["a"], number + 1, "appended once");
        }
    });
    for _ in 0..3 {
        node.restart();
    }
    appended.await.unwrap();
    let events: Vec<StoredEvent> = followed.await.unwrap().unwrap();
    let numbers: Vec<u64> = events.iter().map(|event| event.data.read().unwrap()).collect();
    assert_eq!(numbers, (0..EVENTS).step_by(2).collect::<Vec<_>>());
}

#[test]
fn a_node_that_is_away_is_told_at_once() {
    let node = Node::start();
    let url = node.url.clone();
    drop(node);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "[1]").unwrap();
    let data = format!("@{}", file.path().display());
    for (args, expected) in [
        (&["watch"][..], 4),
        (&["append", "a", "T", "--data", &data], 4),
        (&["append", "a", "T", "--data", "{'a': 1}"], 2),
        (&["append", "a", "T", "--expect", "-1"], 2),
        (&["append", "a"], 2),
        (&["read", "--from", "3"], 2),
        (&["read", "--since", "yesterday"], 2),
    ] {
        let args = [&["stream"], args, &["--server", &url]].concat();
        let (code, _, err) = ended(handfast(&args).output().unwrap());
        assert_eq!(code, expected, "{args:?}: {err}");
    }
}

#[test]
fn a_command_that_has_lost_its_lock_changes_nothing() {
    let node = Node::start();
    node.done(&["append", "a", "T", "--fence", "jobs:night=7"]);
    let late = ["--fence", "jobs:night=6"];
    let cut = ["cut", "a", "--before", "2"];
    for args in [&["append", "a", "T"][..], &["close", "a"], &["delete", "a"], &cut] {
        let (code, _, err) = node.stream(&[args, &late].concat());
        assert!(code == 1 && err.contains("fenced_off"), "{args:?}: {code} {err}");
    }
    let (code, _, err) = node.append_file(br#"{"stream": "a", "type": "T"}"#, &late);
    assert!(code == 1 && err.contains("fenced_off"), "{code} {err}");
    assert_eq!(versions(&node.events(&["a"])), [1]);
    // As if the variables of `lock run` were not set.
    for fence in ["=", "jobs=", "=7", "7"] {
        assert_eq!(node.stream(&["close", "a", "--fence", fence]).0, 2, "{fence}");
    }
    node.done(&["close", "a", "--fence", "jobs:night=7"]);
}

#[test]
fn a_change_without_an_answer_is_not_told_as_failed() {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    // It reads each request. Then it hangs up, or answers as a gateway does.
    std::thread::spawn(move || {
        for stream in socket.incoming().flatten() {
            let mut line = String::new();
            let _ = BufReader::new(&stream).read_line(&mut line);
            if line.contains("gateway") {
                let _ = (&stream).write_all(b"HTTP/1.1 504 Late\r\ncontent-length: 0\r\n\r\n");
            }
        }
    });
    let commands = [
        "stream close a",
        "stream delete a",
        "stream cut a --before 2",
        "group retry g",
        "group skip g a --reason why",
        "group rm g",
        "group rm gateway",
        "lock release a --reason why",
    ];
    let start = |command: &str| {
        let args: Vec<_> = command.split(' ').chain(["--server", &url]).collect();
        handfast(&args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    for (command, child) in commands.map(|command| (command, start(command))) {
        let (code, _, err) = ended(child.wait_with_output().unwrap());
        assert!(code == 3 && err.contains("not known whether"), "{command}: {code} {err}");
    }
}

#[test]
fn a_misspelt_field_of_an_exported_event_is_refused() {
    let node = Node::start();
    let line = br#"{"position":1,"stream":"a","version":1,"at_ms":1,"type":"T","dat":5}"#;
    let (code, _, err) = node.append_file(line, &[]);
    assert!(code == 2 && err.contains("`dat`"), "{code} {err}");
    assert_eq!(node.events(&[]), []);
}

#[test]
fn an_export_goes_where_a_dash_or_a_link_points() {
    let (node, dir) = (Node::start(), tempfile::tempdir().unwrap());
    node.done(&["append", "a", "T"]);
    let export = |to: &str| {
        let mut command = handfast(&["stream", "export", "-o", to, "--server", &node.url]);
        ended(command.current_dir(&dir).output().unwrap()).1
    };
    let printed = export("-");
    assert!(printed.starts_with("{\"position\":1,"), "{printed}");
    assert_eq!(export("/dev/stdout"), printed);
    fs::write(dir.path().join("file"), "old").unwrap();
    std::os::unix::fs::symlink("file", dir.path().join("link")).unwrap();
    export("link");
    assert_eq!(fs::read_to_string(dir.path().join("file")).unwrap(), printed);
}

#[test]
fn the_last_matching_event_is_read_backwards() {
    let node = Node::start();
    for (stream, event_type) in [("a", "Paid"), ("b", "Paid"), ("a", "Paid"), ("b", "Sent")] {
        node.done(&["append", stream, event_type, "--time", "2019-03-01T14:30:00+01:00"]);
    }
    let positions = |args: &[&str]| {
        let events = node.events(&[&["--backwards"], args].concat());
        events.iter().map(|event| event.position).collect::<Vec<_>>()
    };
    assert_eq!(positions(&[]), [4, 3, 2, 1]);
    assert_eq!(positions(&["b", "--type", "Paid", "--limit", "1"]), [2]);
    assert_eq!(positions(&["--before", "4", "--after", "1"]), [3, 2]);
    assert!(node.done(&["read", "a"]).contains("time=2019-03-01T14:30:00+01:00"));
}

#[test]
fn an_operator_sets_retention_and_resets_a_fence() {
    let node = Node::start();
    node.done(&["retain", "--prefix", "log-", "--max-age", "30d", "--max-count", "5"]);
    node.done(&["retain", "log-audit", "--forever"]);
    let rules = node.done(&["retention"]);
    let words: Vec<_> = rules.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert_eq!(words, ["log-audit", "-", "-", "log-*", "30days", "5"]);
    assert!(!node.done(&["retain", "log-audit", "--remove"]).contains("audit"));
    assert_eq!(node.stream(&["retain", "log-audit"]).0, 2, "a rule needs a limit");

    node.done(&["append", "s", "T", "--fence", "l=1798000000000000000"]);
    let holder = ["append", "s", "T", "--fence", "l=1798000000000000"];
    assert!(node.stream(&holder).2.contains("reset-fence"));
    node.done(&["reset-fence", "l", "--reason", "nanoseconds"]);
    node.done(&holder);
    assert!(node.done(&["reset-clock", "--reason", "a test"]).contains("not ahead"));
}
