//! Rules for source files: lengths, and leftovers.

use crate::repo::File;

const FILE_LINES_MAX: usize = 500;
const COLUMNS_MAX: usize = 100;
/// gofmt indents with tabs.
const TAB_COLUMNS: usize = 4;

/// Marks of unfinished work. They are written in two parts, because this file would not pass
/// otherwise.
const UNFINISHED: [&str; 6] = [
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("db", "g!("),
    concat!("#[ig", "nore"),
];

/// The fields that every log line has. In JSON, a second field of that name would be there twice.
const OF_LOG_LINES: [&str; 5] = ["message", "timestamp", "level", "target", "span"];

/// Checks one file.
pub fn check(file: &File, findings: &mut Vec<String>) {
    let File { path, .. } = file;
    if file.is("rs") {
        lengths(file, findings);
        log_lines(file, findings);
    }
    if (file.is("java") || file.is("go")) && !file.text.starts_with("// Code generated ") {
        lengths(file, findings);
    }
    if ["rs", "go", "java", "toml", "sh"].iter().any(|kind| file.is(kind))
        || path.starts_with(".ci/")
    {
        for (number, line) in file.lines() {
            for word in UNFINISHED.iter().filter(|word| contains_word(line, word)) {
                findings.push(format!("{path}:{number}: `{word}` is left here"));
            }
        }
    }
    if file.is("rs") && path.starts_with("crates/") && !path.contains("/tests/") {
        kinds(file, findings);
    }
    if path.starts_with("crates/core/src/") {
        pure(file, findings);
    }
}

fn lengths(file: &File, findings: &mut Vec<String>) {
    let path = &file.path;
    let lines = file.lines().count();
    if lines > FILE_LINES_MAX && !path.contains("/tests/") {
        findings.push(format!("{path}:{lines}: longer than {FILE_LINES_MAX} lines"));
    }
    for (number, line) in file.lines() {
        let columns: usize = line.chars().map(|c| if c == '\t' { TAB_COLUMNS } else { 1 }).sum();
        if columns > COLUMNS_MAX {
            findings.push(format!("{path}:{number}: {columns} columns, more than {COLUMNS_MAX}"));
        }
    }
}

/// Checks the names of fields in log lines. The fields come before the text.
fn log_lines(file: &File, findings: &mut Vec<String>) {
    for (at, _) in file.text.match_indices("tracing::") {
        let Some((level, rest)) = file.text[at..].split_once("!(") else { continue };
        let is_line = ["error", "warn", "info", "debug", "trace"]
            .iter()
            .any(|name| level.strip_prefix("tracing::") == Some(name));
        let fields = rest.split('"').next().filter(|_| is_line).unwrap_or_default();
        let names = fields.split(',').map(|field| field.split('=').next().unwrap_or_default());
        for name in names.map(|name| name.trim().trim_start_matches(['%', '?'])) {
            if OF_LOG_LINES.contains(&name) {
                let line = file.text[..at].lines().count();
                let path = &file.path;
                findings.push(format!("{path}:{line}: a log line has a `{name}` of its own"));
            }
        }
    }
}

/// Checks that no decision rests on a participant's `kind()`, which is a word for people.
fn kinds(file: &File, findings: &mut Vec<String>) {
    let is_text = |value: &str| value.trim_start().starts_with('"');
    for (at, call) in file.text.match_indices(".kind()") {
        let (before, after) = (&file.text[..at], file.text[at + call.len()..].trim_start());
        let line = before.rsplit('\n').next().unwrap_or_default();
        let compared = ["==", "!="].iter().find_map(|sign| after.strip_prefix(sign));
        let arms = after.strip_prefix('{').filter(|_| line.contains("match "));
        let patterns = after.strip_prefix(',').filter(|_| line.contains("matches!("));
        // A participant's kind is a text, whatever the other side is called.
        let is_compared = compared
            .or(arms)
            .or(patterns)
            .is_some_and(|other| is_text(other) || before.ends_with("participant"));
        if is_compared || ["\" == ", "\" != "].iter().any(|reversed| line.contains(reversed)) {
            let (path, number) = (&file.path, before.matches('\n').count() + 1);
            let cure = "ask for `capabilities()`";
            findings.push(format!("{path}:{number}: `kind()` is compared with a text; {cure}"));
        }
    }
}

/// Checks that the core is pure. `no_std` does not prevent a test build or a macro from using these
/// names.
fn pure(file: &File, findings: &mut Vec<String>) {
    for (number, line) in file.lines().filter(|(_, line)| !line.trim_start().starts_with("//")) {
        for word in ["std::", "extern crate std", "HashMap", "HashSet"] {
            if contains_word(line, word) {
                findings.push(format!("{}:{number}: the core must not use `{word}`", file.path));
            }
        }
    }
}

/// Whether `line` has `word` as a whole word.
fn contains_word(line: &str, word: &str) -> bool {
    let part = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let open_end = !word.ends_with(part) || !line[at + word.len()..].starts_with(part);
        open_end && (!word.starts_with(part) || !line[..at].ends_with(part))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> Vec<String> {
        let mut findings = Vec::new();
        check(&File { path: path.into(), text: text.into() }, &mut findings);
        findings
    }

    #[test]
    fn leftovers_and_long_lines_are_found() {
        let text = format!("let x = 1; // {}: later\n{}\n", UNFINISHED[0], "x".repeat(101));
        assert_eq!(findings("a.rs", &text).len(), 2);
        assert_eq!(findings("a.rs", "let mastodons = TODOS;").len(), 0);
        assert_eq!(findings("a.rs", &"x\n".repeat(501)).len(), 1);
        let indented = format!("\t{}\n", "x".repeat(97));
        assert_eq!(findings("a.go", &indented), ["a.go:1: 101 columns, more than 100"]);
        assert_eq!(findings("a.go", &format!("// Code generated by b.\n{indented}")), [""; 0]);
    }

    #[test]
    fn a_field_that_log_lines_have_already_is_found() {
        let line =
            |fields: &str| format!("{{\n    tracing::info!({fields}\"level, message\");\n}}\n");
        assert_eq!(
            findings("a.rs", &line("%level, ")),
            ["a.rs:2: a log line has a `level` of its own"]
        );
        assert_eq!(findings("a.rs", &line("a = b.c,\n message = d, ")).len(), 1);
        assert_eq!(findings("a.rs", &line("why = message, levels, ")), [""; 0]);
    }

    #[test]
    fn a_kind_that_is_compared_with_a_text_is_found() {
        for (code, found) in [
            ("a.kind() == \"http\"", 1),
            ("\"http\" != a.kind()", 1),
            ("a.participant.kind() != EVENTS", 1),
            ("matches!(a.kind(), \"http\" | \"mysql\")", 1),
            ("match a.kind() {\n\"http\" => b,", 1),
            ("error.kind() == ErrorKind::NotFound", 0),
            ("show(participant.kind(), \"is down\")", 0),
        ] {
            assert_eq!(findings("crates/node/src/a.rs", code).len(), found, "{code}");
        }
    }

    #[test]
    fn the_core_is_pure() {
        let path = "crates/core/src/x.rs";
        assert_eq!(
            findings(path, "use std::time;\n"),
            ["crates/core/src/x.rs:1: the core must not use `std::`"]
        );
        assert_eq!(findings(path, "// std::time\nuse no_std::x;\n"), [""; 0]);
        assert_eq!(findings("crates/log/src/x.rs", "use std::time;\n"), [""; 0]);
    }
}
