//! Rules that keep the commands alike.

use std::time::Duration;

use clap::Arg;

use super::{help::GROUPS, *};

/// Every command that the help shows, with its path, such as `tx ls`.
fn commands() -> Vec<(String, clap::Command)> {
    let (mut all, mut left) = (Vec::new(), vec![(String::new(), Cli::tree())]);
    while let Some((path, command)) = left.pop() {
        let below = command.get_subcommands().filter(|below| !below.is_hide_set());
        left.extend(
            below.map(|it| (format!("{path} {}", it.get_name()).trim().into(), it.clone())),
        );
        all.push((path, command));
    }
    all
}

fn flag<'a>(command: &'a clap::Command, long: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| arg.get_long() == Some(long))
}

fn read(line: &str) -> Result<Command, clap::Error> {
    let words = ["handfast"].into_iter().chain(line.split(' ')).map(OsString::from);
    Cli::read(&Vec::from_iter(words)).map(|cli| cli.command)
}

#[test]
fn the_definition_is_consistent() {
    Cli::tree().debug_assert();
}

#[test]
fn the_help_has_each_command_in_one_group_and_on_one_line() {
    let mut tree = Cli::tree();
    let shown = tree.get_subcommands().filter(|command| !command.is_hide_set());
    let mut shown = Vec::from_iter(shown.map(|command| command.get_name().to_owned()));
    let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.iter().copied()));
    grouped.retain(|name| cfg!(feature = "demo") || *name != "demo");
    grouped.retain(|name| cfg!(feature = "demos") || !["sim", "lab"].contains(name));
    shown.sort();
    grouped.sort_unstable();
    assert_eq!(shown, grouped);
    let help = tree.render_help().to_string();
    assert!(shown.iter().all(|name| help.contains(&format!("\n  {name} "))), "{help}");
    assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
}

#[test]
fn one_action_has_one_verb() {
    for (path, command) in commands() {
        let others = ["delete", "remove", "drop", "list", "get", "describe", "put", "register"];
        assert!(!others.contains(&command.get_name()), "{path}: use rm, ls, show or apply");
        // It adds a branch to a transaction, and stores no definition.
        assert!(command.get_name() != "add" || path == "tx add", "{path}: use apply");
        assert_eq!(command.get_visible_aliases().count(), 0, "{path}");
        let has_alias = command.get_all_aliases().any(|alias| alias == "delete");
        assert_eq!(command.get_name() == "rm", has_alias, "{path}");
    }
}

#[test]
fn one_flag_has_one_spelling_and_one_syntax() {
    for (path, command) in commands() {
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            assert!(arg.get_help().is_some(), "{path}: {} has no help", arg.get_id());
            let Some(long) = arg.get_long() else { continue };
            let value = arg.get_value_names().map(|names| names[0].as_str()).unwrap_or_default();
            let has_unit = long.split('-').any(|word| ["ms", "seconds", "minutes"].contains(&word));
            assert!(!has_unit && !["MS", "SECONDS"].contains(&value), "{path} --{long}");
            assert!(!["out", "force", "no-confirm"].contains(&long), "{path} --{long}");
            assert!(arg.get_visible_aliases().is_none_or(|all| all.is_empty()), "{path} --{long}");
            let is_duration =
                arg.get_value_parser().type_id() == std::any::TypeId::of::<Duration>();
            let is_wait = arg.get_value_parser().type_id() == std::any::TypeId::of::<WaitFor>();
            assert_eq!(long == "wait", is_wait, "{path} --{long}");
            assert_eq!(value == "DURATION", is_duration || is_wait, "{path} --{long}");
            let short = match (long, value) {
                ("yes", _) => Some('y'),
                ("output", "FILE" | "DIR") => Some('o'),
                _ => arg.get_short().filter(|short| !"yo".contains(*short)),
            };
            assert_eq!(arg.get_short(), short, "{path} --{long}");
        }
        let is_list = path.ends_with(" ls") || flag(&command, "limit").is_some();
        let has_both = ["limit", "all"].iter().all(|name| flag(&command, name).is_some());
        assert!(has_both || !is_list, "{path}");
    }
}

#[test]
fn destructive_commands_have_the_same_safeguards() {
    let verbs = ["rm", "prune", "forget", "release", "skip", "close", "retain", "end", "resolve"];
    for (path, command) in commands() {
        if verbs.contains(&command.get_name()) || path == "stream cut" {
            for long in ["dry-run", "reason", "yes"] {
                assert!(flag(&command, long).is_some(), "{path} lacks --{long}");
            }
        }
    }
}

#[test]
fn operator_commands_take_a_reason() {
    let verbs = ["apply", "retry", "cancel", "reconcile", "handover", "reload", "resume", "backup"];
    for (path, command) in commands().iter().filter(|(_, it)| verbs.contains(&it.get_name())) {
        assert!(flag(command, "reason").is_some(), "{path} lacks --reason");
    }
}

#[test]
fn the_reference_names_every_command_and_flag() {
    let page = include_str!("../../../../docs/reference/cli.md");
    let mut missing = Vec::new();
    for (path, command) in commands() {
        let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
        let flags = shown.filter_map(Arg::get_long).map(|long| format!("--{long}"));
        missing.extend(flags.chain([format!("handfast {path}")]).filter(|it| !page.contains(it)));
    }
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn wait_is_written_in_the_same_ways_everywhere() {
    let wait = |line: &str| match read(line).unwrap() {
        Command::Tx(Tx { command: TxCommand::Begin { wait, .. }, .. })
        | Command::Saga(Saga { command: SagaCommand::Run { wait, .. }, .. })
        | Command::Lock(Lock { command: LockCommand::Run(RunLocked { wait, .. }), .. }) => {
            wait.wait
        }
        _ => panic!("{line}"),
    };
    let seconds = |seconds| Some(WaitFor::AtMost(Duration::from_secs(seconds)));
    for line in
        ["tx begin f @", "tx begin @ f", "saga run s @", "saga run @ s", "lock run l @ -- x"]
    {
        for (given, expected) in [
            ("--json", None),
            ("--wait", Some(WaitFor::Usual)),
            ("--wait outcome", Some(WaitFor::Usual)),
            ("--wait none", seconds(0)),
            ("--wait 2m", seconds(120)),
            ("--wait=2m", seconds(120)),
            ("--wait=7", seconds(7)),
        ] {
            assert_eq!(wait(&line.replace('@', given)), expected, "{line} {given}");
        }
        assert!(read(&line.replace('@', "--wait 5x")).is_err(), "{line}");
    }
    assert_eq!(wait("saga run --wait 3ds"), Some(WaitFor::Usual));
    assert!(read("lock run --wait 5s -- x").is_err());
    let Ok(Command::Lock(Lock { command: LockCommand::Run(run), .. })) =
        read("lock run l -- x --wait 5s")
    else {
        panic!("it is a command")
    };
    assert_eq!(run.command, ["x", "--wait", "5s"]);
}
