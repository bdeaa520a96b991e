//! The list of commands in `handfast --help`, grouped by task.

use std::fmt::Write as _;

use clap::{Command, builder::StyledStr};

/// Each heading with its commands. A test checks that no command is missing.
pub(super) const GROUPS: [(&str, &[&str]); 8] = [
    ("Get started", &["demo", "init", "completions"]),
    ("Run servers", &["serve", "config", "shard", "proxy", "cluster", "store"]),
    ("Run transactions", &["tx", "saga", "lock", "key", "cut"]),
    ("Work with events", &["stream", "group", "flow", "schema", "projection", "subject"]),
    ("See what is happening", &["status", "search", "resource", "workers", "audit"]),
    ("Back up and recover", &["backup", "restore", "loss"]),
    ("Build and test services", &["tables", "outbox", "barrier", "check"]),
    ("Study the protocols", &["sim", "lab"]),
];

/// Replaces the parser's list, which can have only one heading.
pub(super) fn grouped(command: Command) -> Command {
    let (header, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let mut text = StyledStr::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let members = names.iter().filter_map(|name| command.find_subcommand(name));
        for (index, member) in members.enumerate() {
            if index == 0 {
                let _ = writeln!(text, "\n{header}{heading}:{header:#}");
            }
            let (name, about) =
                (member.get_name(), member.get_about().cloned().unwrap_or_default());
            let _ = writeln!(text, "  {literal}{name:12}{literal:#} {about}");
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    command.help_template(text)
}
