//! `check service`, against services that are right, wrong, and not there.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
};

use axum::http::{HeaderMap, Method};
use handfast_client::signature::Verifier;
use serde_json::Value;

use crate::{ended, handfast, run};

/// A service with rooms, one thread for each request.
struct Service {
    /// Whether it remembers what was called.
    remembers: bool,
    /// Checks the signatures of calls.
    verifier: Option<Verifier>,
    free: Mutex<i64>,
    /// What became of a branch, by gid.
    seen: Mutex<BTreeMap<String, &'static str>>,
    /// The bodies of payments, by key.
    payments: Mutex<Vec<(String, Vec<u8>)>>,
}

impl Service {
    fn start(remembers: bool, free: i64) -> String {
        Self::start_with(remembers, free, None)
    }

    fn start_with(remembers: bool, free: i64, verifier: Option<Verifier>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (free, seen, payments) = (Mutex::new(free), Mutex::default(), Mutex::default());
        let service = Self { remembers, verifier, free, seen, payments };
        let service = Arc::new(service);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let service = service.clone();
                std::thread::spawn(move || service.serve(stream.unwrap()));
            }
        });
        url
    }

    fn serve(&self, mut stream: TcpStream) {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let mut line = || {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            line.trim().to_lowercase()
        };
        let first = line();
        let mut headers = BTreeMap::new();
        while let Some((name, value)) = line().split_once(": ") {
            headers.insert(name.to_owned(), value.to_owned());
        }
        let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        let gid = headers.get("handfast-transaction").cloned().unwrap_or_default();
        let (status, body) = match first.split(' ').next().unwrap() {
            "get" => (200, format!("{{\"free\":{}}}", self.free.lock().unwrap())),
            _ if !self.is_signed(&first, &headers, &body) => (401, String::new()),
            "post" if first.contains("/payments") => self.pay(headers.get("idempotency-key"), body),
            "post" if body == br#"{"room":7}"# => self.book(gid),
            "delete" => self.give_back(gid),
            _ => (400, String::new()),
        };
        let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n");
        let answer = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(answer.as_bytes()).unwrap();
    }

    fn is_signed(&self, line: &str, headers: &BTreeMap<String, String>, body: &[u8]) -> bool {
        let Some(verifier) = &self.verifier else { return true };
        let words: Vec<&str> = line.split(' ').collect();
        let method: Method = words[0].to_uppercase().parse().unwrap();
        let headers = headers.iter().map(|(name, is)| (name.parse().unwrap(), is.parse().unwrap()));
        verifier.verify(&headers.collect::<HeaderMap>(), &method, words[1], body).is_ok()
    }

    fn book(&self, gid: String) -> (u16, String) {
        let (mut seen, mut free) = (self.seen.lock().unwrap(), self.free.lock().unwrap());
        match seen.get(&gid) {
            Some(&"barred") if self.remembers => return (409, "too late".into()),
            Some(_) if self.remembers => return (200, r#"{"id":1}"#.into()),
            _ if *free == 0 => return (409, "sold out".into()),
            _ => {}
        }
        seen.insert(gid, "done");
        *free -= 1;
        (200, r#"{"id":1}"#.into())
    }

    fn pay(&self, key: Option<&String>, body: Vec<u8>) -> (u16, String) {
        let mut payments = self.payments.lock().unwrap();
        let Some(key) = key.map(|key| key.trim_matches('"')) else { return (400, String::new()) };
        let known = payments.iter().position(|(other, _)| self.remembers && other == key);
        let id = known.unwrap_or(payments.len());
        match known {
            Some(id) if payments[id].1 != body => return (422, String::new()),
            Some(_) => {}
            None => payments.push((key.into(), body)),
        }
        (201, format!(r#"{{"id":{id}}}"#))
    }

    fn give_back(&self, gid: String) -> (u16, String) {
        let (mut seen, mut free) = (self.seen.lock().unwrap(), self.free.lock().unwrap());
        match seen.get(&gid) {
            Some(&"done") => {
                seen.insert(gid, "undone");
                *free += 1;
            }
            Some(_) if self.remembers => {}
            None if self.remembers => drop(seen.insert(gid, "barred")),
            _ => *free += 1,
        }
        (200, String::new())
    }
}

/// As a person would call it.
fn check(url: &str, more: &[&str]) -> (i32, Value, String) {
    let args =
        ["--json", "check", "service", url, "--do", "POST /rooms", "--undo", "DELETE /rooms"];
    let state = ["--body", "{\"room\":7}", "--state", "GET /rooms/7"];
    let (code, out, err) = run(&[&args[..], &state, more].concat());
    (code, serde_json::from_str(&out).unwrap_or_default(), err)
}

fn verdict<'r>(rows: &'r Value, case: &str) -> &'r str {
    let rows = rows.as_array().unwrap();
    rows.iter().find(|row| row["case"] == case).unwrap()["verdict"].as_str().unwrap()
}

#[test]
fn a_good_service_exits_with_0() {
    let (code, rows, err) = check(&Service::start(true, 5), &[]);
    assert_eq!(code, 0, "{rows:#}{err}");
    assert_eq!(rows.as_array().unwrap().len(), 8);
    assert_eq!(verdict(&rows, "do and undo at the same time"), "holds");
}

#[test]
fn a_service_that_checks_signatures_gets_them_or_the_cure_is_told() {
    const SECRET: &str = "0123456789abcdef";
    let url = Service::start_with(true, 5, Some(Verifier::new(SECRET))) + "/base";
    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "{SECRET}").unwrap();
    let calls = ["--do", "POST /rooms?a=1", "--undo", "DELETE /rooms", "--body", "{\"room\":7}"];
    for (flags, expected, said) in [
        (&["--signing-secret-file", file.path().to_str().unwrap()][..], 0, ""),
        (&["--signing-secret-env", "RIGHT"], 0, ""),
        (&[], 2, "if it checks signatures, give --signing-secret-file"),
        (&["--signing-secret-env", "WRONG"], 2, "the same signing secret"),
        (&["--signing-secret-env", SECRET], 2, "must be the name of a variable"),
    ] {
        let mut command = handfast(&[&["check", "service", &url], &calls[..], flags].concat());
        command.env("RIGHT", SECRET).env("WRONG", "fedcba9876543210");
        let (code, out, err) = ended(command.output().unwrap());
        assert_eq!(code, expected, "{flags:?}: {out}{err}");
        assert!(err.contains(said) && !err.contains(SECRET), "{flags:?}: {err}");
    }
}

#[test]
fn a_service_that_remembers_nothing_exits_with_1_and_says_what_breaks() {
    let (code, rows, err) = check(&Service::start(false, 500), &[]);
    assert_eq!(code, 1, "{rows:#}{err}");
    for case in ["do, do", "do, undo, undo", "undo", "undo, do"] {
        assert_eq!(verdict(&rows, case), "breaks", "{case}: {rows:#}");
    }
    assert_eq!(verdict(&rows, "do, undo"), "holds");
    let detail = rows[0]["detail"].as_str().unwrap();
    let said = "it changed something: {\"free\":499} became {\"free\":498}";
    assert_eq!(detail, said, "{rows:#}");
}

#[test]
fn a_service_that_refuses_is_not_finished_and_exits_with_2() {
    let (code, rows, err) = check(&Service::start(true, 0), &[]);
    assert_eq!(code, 2, "{rows:#}{err}");
    for case in ["do, undo", "do and do at the same time"] {
        assert_eq!(verdict(&rows, case), "not tried");
    }
    assert_eq!(verdict(&rows, "undo"), "holds");
}

#[test]
fn what_cannot_be_checked_exits_with_2_and_says_why() {
    let url = Service::start(true, 5);
    for (args, why) in [
        (&["--undo", "DELETE /x"][..], "--do"),
        (&["--do", "POST /x"], "--undo"),
        (&["--try", "POST /x"], "--confirm"),
        (&["--do", "/x", "--undo", "DELETE /x"], "must be METHOD /path"),
        (&["--do", "POST /x", "--undo", "DELETE /x", "--body", "{"], "--body: line 1, column 1"),
        (&["--do", "POST /x", "--undo", "DELETE /x", "--state", "POST /x"], "--state must be"),
    ] {
        let (code, _, err) = run(&[&["check", "service", &url], args].concat());
        assert_eq!(code, 2, "{args:?}: {err}");
        assert!(err.contains(why), "{args:?}: {err}");
    }
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (code, _, err) = check(&format!("http://{free}"), &[]);
    assert_eq!(code, 2);
    assert!(err.contains("failed to read the state"), "{err}");
    let calls = ["--do", "POST /rooms", "--undo", "DELETE /rooms"];
    let away = format!("http://{free}");
    let (code, out, _) = run(&[&["check", "service", &away], &calls[..]].concat());
    assert_eq!(code, 2, "{out}");
    assert!(out.contains("not tried") && !out.contains("breaks"), "{out}");
    for odd in ["hotel", "ftp://hotel", "http://hotel/?x=1"] {
        let (code, _, err) = run(&[&["check", "service", odd], &calls[..]].concat());
        assert_eq!(code, 2);
        assert!(err.contains(odd) && err.contains("http://host:port"), "{err}");
    }
}

#[test]
fn the_idempotency_keys_of_a_service_are_checked() {
    let pay = ["--key", "POST /payments", "--body", r#"{"amount": 5}"#];
    for (remembers, expected) in [(true, 0), (false, 1)] {
        let url = Service::start(remembers, 0);
        let (code, out, err) = run(&[&["--json", "check", "service", &url], &pay[..]].concat());
        let rows: Value = serde_json::from_str(&out).unwrap_or_default();
        assert_eq!(code, expected, "{rows:#}{err}");
        assert_eq!(rows.as_array().unwrap().len(), 5);
        let again = verdict(&rows, "the same request again");
        assert_eq!(again, if remembers { "holds" } else { "breaks" });
    }
    for (args, why) in [
        (&["--key", "/payments"][..], "--key must be METHOD /path"),
        (&["--key", "POST /payments", "--do", "POST /x", "--undo", "POST /y"], "--do"),
        (&["--do", "POST /x", "--undo", "POST /y", "--other-body", "1"], "--other-body"),
        (&["--key", "POST /payments", "--other-token-file", "x"], "--token-file"),
    ] {
        let (code, _, err) = run(&[&["check", "service", "http://127.0.0.1:1"], args].concat());
        assert_eq!(code, 2, "{args:?}: {err}");
        assert!(err.contains(why), "{args:?}: {err}");
    }
}
