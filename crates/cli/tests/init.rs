//! `handfast init`: its files, and what it refuses.

mod example;
mod servers;

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use serde_json::Value;

use crate::{ended, handfast};

pub fn run_in(directory: &Path, args: &[&str]) -> (i32, String, String) {
    ended(handfast(args).current_dir(directory).output().unwrap())
}

#[test]
fn secrets_are_only_in_files_that_their_owner_can_read() {
    let directory = tempfile::tempdir().unwrap();
    let args = [
        "init",
        "--output=etc/node.toml",
        "--data-dir=a \"b\"\n\\c",
        "--resource=a=postgres://u:s3cr%27t%40@127.0.0.1:1/one",
        "--resource=b:2=postgres://u@127.0.0.1:1/two",
        "--resource=c=mysql://u@127.0.0.1:1/three",
        "--resource=d=service+http://127.0.0.1:1",
    ];
    let (code, out, err) = run_in(directory.path(), &args);
    assert_eq!(code, 0, "{err}");
    let etc = directory.path().join("etc");
    let read = |name: &str| fs::read_to_string(etc.join(name)).unwrap();
    assert_eq!([read("a.password"), read("b:2.password")], ["s3cr't@\n"; 2], "one user");
    let shown = [out.as_str(), &err, &read("node.toml")].concat();
    for name in ["a.password", "c.password", "app.token", "operator.token", "monitor.token"] {
        assert!(!shown.contains(read(name).trim()) && !shown.contains("s3cr"), "{name}: {shown}");
    }
    assert_eq!(out, ["a.sql", "b:2.sql", "c.sql"].map(read).join("\n"));
    let modes = fs::read_dir(&etc).unwrap().map(|file| file.unwrap().metadata().unwrap().mode());
    assert_eq!(modes.map(|mode| mode & 0o777).collect::<Vec<_>>(), [0o600; 10]);
    assert!(read("node.toml").contains(r#"/a \"b\"\u000A\\c""#), "{}", read("node.toml"));
    let count = |line: &str| read("node.toml").lines().filter(|it| it.starts_with(line)).count();
    assert_eq!([count("session_leases = true"), count("may_decide")], [3, 0], "for each database");
    let checked = run_in(directory.path(), &["config", "check", "--config", "etc/node.toml"]);
    assert_eq!((checked.0, checked.1.as_str()), (0, "no errors, no warnings\n"));
}

#[test]
fn nothing_is_replaced_unasked_and_secrets_never() {
    let directory = tempfile::tempdir().unwrap();
    let init = |more: &[&str]| run_in(directory.path(), &[&["init"], more].concat());
    let read = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap();
    assert_eq!(init(&[]).0, 0);
    let (settings, token) = (read("handfast.toml"), read("app.token"));
    let resource = "--resource=a=mariadb://u:one@127.0.0.1:1/bank";
    let (code, out, err) = init(&[resource]);
    assert!(code == 2 && out.is_empty() && err.contains("--overwrite"), "{err}");
    assert!(read("handfast.toml") == settings && !directory.path().join("a.password").exists());

    let (code, out, err) = init(&[resource, "--overwrite", "--json"]);
    assert_eq!(code, 0, "{err}");
    let made: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(made["kept"][0], "app.token");
    assert_eq!(made["databases"][0]["sql"], read("a.sql"));
    assert!(read("app.token") == token && read("handfast.toml").contains("[resources.a]"));
    let (code, _, err) = init(&["--resource=a=mariadb://u:two@127.0.0.1:1/bank", "--overwrite"]);
    assert!(code == 2 && err.contains("a different password") && read("a.password") == "one\n");
}

#[test]
fn wrong_arguments_write_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let good = "--resource=a=postgres://u@127.0.0.1:1/bank";
    for (args, said) in [
        (&["--resource=a=ftp://u:s3cret@127.0.0.1"][..], "known scheme"),
        (&["--resource=a=postgres://u:s3cret@127.0.0.1:1"], "USER@HOST/DATABASE"),
        (&["--resource=a=postgres://u@127.0.0.1:1/b?password=s3cret"], "in its place"),
        (&["--resource=a=mysql://u%5C@127.0.0.1:1/bank"], "backslash"),
        (&["--resource=a/b=postgres://u@127.0.0.1:1/bank"], "cannot be used"),
        (&[good, good], "twice"),
        (&[good, "--table=b=account"], "no database"),
        (&[good, "--output=a.password"], "file of a secret"),
        (&["--listen=nowhere"], "not an address"),
    ] {
        let (code, out, err) = run_in(directory.path(), &[&["init"], args].concat());
        assert!(code == 2 && out.is_empty() && err.contains(said), "{args:?}: {code} {err}");
        assert!(!err.contains("s3cret"), "{err}");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 0, "{args:?}");
    }
}
