//! `handfast config check`: finds the errors of a configuration without starting.

use std::fmt::Write as _;

use handfast_node::config::{Checked, Remark, Source};

use crate::{
    args::Serve,
    cmd::{serve, settings},
    exit::{Exit, Failure},
    output::{Output, clean},
};

pub fn run(args: Serve, output: &Output) -> Result<Exit, Failure> {
    let file = args.config.clone();
    let is_development = args.dev;
    let flags = serve::flags(args)?;
    let checked = handfast_server::check(file.as_deref(), settings(), &flags);
    if is_development && let Ok(loaded) = Source::new(file.clone(), settings(), flags).load() {
        serve::development::check(&loaded, Exit::No)?;
    }
    output.data(&checked, |checked| page(checked, file.is_some()));
    Ok(if checked.errors.is_empty() { Exit::Ok } else { Exit::No })
}

fn page(Checked { errors, warnings, .. }: &Checked, has_file: bool) -> String {
    let mut text = String::new();
    for (level, remarks) in [("error", errors), ("warning", warnings)] {
        remarks.iter().for_each(|remark| text += &lines(level, remark));
    }
    let counted = |count: usize, what: &str| match count {
        0 => format!("no {what}s"),
        1 => format!("1 {what}"),
        count => format!("{count} {what}s"),
    };
    let [errors, warnings] = [counted(errors.len(), "error"), counted(warnings.len(), "warning")];
    let note = if has_file { "" } else { "; no file was read: name one with --config" };
    text + &format!("{errors}, {warnings}{note}")
}

/// In the form of compilers, which editors can follow.
pub fn lines(level: &str, remark: &Remark) -> String {
    let Remark { file, line, origin, key, value, cause, cure, .. } = remark;
    let mut text = match (file, line) {
        (Some(file), Some(line)) => format!("{file}:{line}: {level}: "),
        (Some(file), None) => format!("{file}: {level}: "),
        (None, _) => format!("{level}: "),
    };
    if let Some(key) = key {
        let value = value.as_ref().map(|value| format!(" = {value:?}")).unwrap_or_default();
        let origin = origin.as_ref().map(|origin| format!(" ({origin})")).unwrap_or_default();
        let _ = write!(text, "{key}{value}{origin}: ");
    }
    let cure = cure.as_ref().map(|cure| format!("  try: {}\n", clean(cure))).unwrap_or_default();
    format!("{}\n{cure}", clean(&(text + cause)))
}
