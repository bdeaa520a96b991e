//! `handfast config check`.

use std::{fmt::Write as _, fs, net::TcpListener};

use serde_json::{Value, json};

use crate::{ended, handfast, init::run_in};

/// The exit code of `config check --json` for a file, and its report.
fn check(settings: &str, flags: &[&str]) -> (i32, Value) {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in [("h.toml", settings), ("short", "s3cret"), ("empty.pem", "")] {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let args = [&["config", "check", "--json", "--config=h.toml"], flags].concat();
    let (code, out, err) = run_in(directory.path(), &args);
    assert!(err.is_empty() && !out.contains("s3cret"), "{out}{err}");
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 3);
    let report: Value = serde_json::from_str(&out).unwrap();
    let errors = report["errors"].as_array().unwrap();
    assert!(errors.iter().all(|error| error["cure"].is_string()), "{out}");
    if !errors.is_empty() {
        let serve = [&["serve", "--config=h.toml", "--listen=127.0.0.1:0"], flags].concat();
        assert_ne!(run_in(directory.path(), &serve).0, 0, "{settings}");
    }
    (code, report)
}

fn places(remarks: &Value) -> Value {
    remarks.as_array().unwrap().iter().map(|one| json!([one["line"], one["key"]])).collect()
}

#[test]
fn all_errors_are_found_at_once_with_their_lines() {
    let settings = r#"open_maks = 5
data_dir = "short/data"
[tls]
cert_file = "empty.pem"
key_file = "missing.key"
[auth.tokens.app]
token_file = "short"
[resources.bank]
url = "postgres://u:s3cret@127.0.0.1:1/bank"
tls = "verify"
ca_file = "missing.pem"
[resources.shop]
url = "service+http://127.0.0.1:1"
headers_file = "short"
[resources.mail]
url = "service+http://127.0.0.1:1"
signing_secret_file = "short"
[subscriptions.copies]
resource = "nowhere"
from = "a"
append = "b"
"#;
    let (code, report) = check(settings, &["--set=retention_ms=soon"]);
    let expected = json!([
        [1, "open_maks"],
        [2, "data_dir"],
        [5, "tls.key_file"],
        [6, "auth.tokens.app.role"],
        [7, "auth.tokens.app.token_file"],
        [11, "resources.bank.ca_file"],
        [14, "resources.shop.headers_file"],
        [17, "resources.mail.signing_secret_file"],
        [19, "subscriptions.copies.resource"],
        [null, "retention_ms"],
    ]);
    assert_eq!((code, places(&report["errors"])), (1, expected), "{report:#}");
    assert_eq!(report["errors"][0]["cure"], "did you mean `open_max`?");
    assert_eq!(report["errors"][9]["origin"], "from the command line");
    let warnings = places(&report["warnings"]);
    assert!(warnings.as_array().unwrap().contains(&json!([7, "auth.tokens.app.token_file"])));
}

#[test]
fn the_settings_of_a_store_are_checked_without_it() {
    let store = "[store]\nurl = \"postgres://u:s3cret@127.0.0.1:1/db\"\n";
    for (more, line, key) in [
        ("schema = \"Upper\"", 3, "store.schema"),
        ("subjects_key_file = \"short\"", 3, "store.subjects_key_file"),
        ("tls = \"verify\"\nca_file = \"missing.pem\"", 4, "store.ca_file"),
        ("[tls]\nca_file = \"empty.pem\"", 4, "tls.ca_file"),
    ] {
        let (code, report) = check(&format!("{store}{more}"), &[]);
        assert_eq!((code, places(&report["errors"])), (1, json!([[line, key]])), "{report:#}");
    }
}

#[test]
fn a_file_that_is_not_toml_is_not_quoted() {
    let (code, report) = check("\n\n[store]\nurl = postgres://u:s3cret@127.0.0.1:1/db\n", &[]);
    assert_eq!((code, places(&report["errors"])), (1, json!([[4, null]])), "{report:#}");
}

#[test]
fn a_file_that_is_not_toml_is_the_only_error() {
    let (_, report) = check("x[\n", &["--set=store.durability=single"]);
    assert_eq!(places(&report["errors"]), json!([[1, null]]), "{report:#}");
}

#[test]
fn a_token_that_reaches_the_names_of_another_is_warned_of() {
    let directory = tempfile::tempdir().unwrap();
    let warnings = |scope: &str| {
        let mut settings = String::new();
        for (name, scope) in [("a", scope), ("b", "prefixes = ['shop-eu-']")] {
            let file = directory.path().join(name);
            fs::write(&file, name.repeat(32)).unwrap();
            let _ = writeln!(settings, "[auth.tokens.{name}]\nrole = 'write'\n{scope}");
            let _ = writeln!(settings, "token_file = '{}'", file.display());
        }
        let (code, report) = check(&settings, &[]);
        assert_eq!(code, 0, "{report:#}");
        report["warnings"].to_string().matches("also reaches").count()
    };
    assert_eq!(["prefixes = ['shop-']", "sagas = ['order']"].map(warnings), [1, 1]);
    assert_eq!(["prefixes = ['shop-eu-']", "prefixes = ['bill-']", ""].map(warnings), [0, 0, 0]);
}

#[test]
fn it_neither_listens_nor_connects_and_warnings_do_not_fail() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    taken.set_nonblocking(true).unwrap();
    let at = taken.local_addr().unwrap();
    let mut settings = format!("listen = \"{at}\"\ntest_clock = true\n");
    for (name, scheme) in ["postgres", "mysql", "nats", "amqp"].into_iter().enumerate() {
        let path = if scheme == "nats" { "" } else { "/a" };
        settings += &format!("resources.r{name}.url = \"{scheme}://u:p@{at}{path}\"\n");
    }
    settings += &format!("resources.shard.url = \"http://{at}\"\n");
    for more in [String::new(), format!("store.url = \"postgres://u@{at}/a\"")] {
        let (code, report) = check(&format!("{settings}{more}"), &[]);
        assert_eq!(
            (code, places(&report["warnings"])),
            (0, json!([[2, "test_clock"]])),
            "{report}"
        );
    }
    assert!(taken.accept().is_err());
}

#[test]
fn variables_count_as_for_serve() {
    let mut command = handfast(&["config", "check"]);
    let (code, out, _) = ended(command.env("HANDFAST_LISTEN", "here").output().unwrap());
    assert_eq!(code, 1);
    assert!(out.starts_with("error: listen = \"here\" (from HANDFAST_LISTEN): not an"), "{out}");
    assert!(out.contains("\n  try: ") && out.contains("\n1 error, no warnings"), "{out}");
}
