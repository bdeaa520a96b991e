//! Scripts written against a release keep working: every command and flag that a release had is
//! still there.

use std::{collections::BTreeSet, fs, path::Path};

use super::run;

/// Before a release, `HANDFAST_BLESS=1` adds those that are new.
#[test]
fn every_released_command_and_flag_is_still_there() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released.txt");
    let mut names = BTreeSet::new();
    describe(&mut Vec::new(), &mut names);
    let known = fs::read_to_string(&released).unwrap();
    let known: BTreeSet<_> = known.lines().map(String::from).collect();
    let missing: Vec<_> = known.difference(&names).filter(|name| !is_hidden(name)).collect();
    assert!(missing.is_empty(), "users' scripts may rest on these: {missing:#?}");
    if std::env::var_os("HANDFAST_BLESS").is_some() {
        names.extend(known);
        fs::write(released, names.into_iter().map(|name| name + "\n").collect::<String>()).unwrap();
    }
}

/// Whether the parser knows a command or flag that the help does not show in this spelling.
fn is_hidden(name: &str) -> bool {
    let words = name.trim_end_matches('[').split_whitespace().chain(["--help"]);
    let (code, _, err) = run(&Vec::from_iter(words));
    code == 0 || err.contains("a value is required for")
}

/// Reads the help of a command and of those below it: ` tx ls`, ` tx ls --state`.
fn describe(command: &mut Vec<String>, names: &mut BTreeSet<String>) {
    let args: Vec<_> = command.iter().map(String::as_str).chain(["--help"]).collect();
    let (code, help, _) = run(&args);
    assert_eq!(code, 0, "{args:?}");
    let name = command.iter().map(|word| format!(" {word}")).collect::<String>();
    let (mut commands, mut is_list) = (Vec::new(), false);
    for line in help.lines() {
        match line.strip_prefix("  ") {
            None => is_list = line == "Commands:" || (command.is_empty() && line != "Options:"),
            Some(line) if is_list && !line.starts_with(' ') => {
                commands.extend(line.split(' ').next().map(String::from));
            }
            Some(line) => {
                let flags = line
                    .split([' ', ',', '='])
                    .take_while(|word| word.is_empty() || word.starts_with('-'));
                names.extend(
                    flags.filter(|flag| flag.len() > 1).map(|flag| format!("{name} {flag}")),
                );
            }
        }
    }
    names.insert(name);
    for below in commands.into_iter().filter(|below| below != "help") {
        command.push(below);
        describe(command, names);
        command.pop();
    }
}
