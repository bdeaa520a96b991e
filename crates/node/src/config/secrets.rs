//! Reads secrets from files and variables, and warns if other users can read them.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use handfast_participants::Secret;

use super::{
    Hidden,
    layers::{Layers, read_text},
};

/// The secret in a file or variable. `None` if there is none; if that is an error, it is recorded.
pub(super) fn read(from: &mut Layers, file_key: &str, variable_key: &str) -> Option<Secret> {
    let (key, secret) = match (from.text(file_key), from.text(variable_key)) {
        (None, None) => return None,
        (Some(_), Some(_)) => {
            from.fault(file_key, format!("given together with `{variable_key}`"));
            return None;
        }
        (Some(path), None) => {
            look_at(from, file_key);
            (file_key, Secret::File(PathBuf::from(path)))
        }
        (None, Some(name)) => match from.variable(&name) {
            Some(text) => (variable_key, Secret::Text(text.to_owned())),
            None => {
                from.fault(variable_key, "there is no such variable");
                return None;
            }
        },
    };
    let text = match secret.read() {
        Ok(text) if !text.is_empty() => text,
        Ok(_) => {
            from.fault(key, "holds nothing");
            return None;
        }
        Err(problem) => {
            from.fault(key, problem);
            return None;
        }
    };
    if text.starts_with(char::is_whitespace) || text.ends_with(char::is_whitespace) {
        let what = "begins or ends with a space, which is taken for a part of the secret";
        from.warn(format!("`{key}`: it {what}"));
    }
    Some(secret)
}

/// Warns if other users can read the file with a secret that a setting names.
pub(super) fn look_at(from: &mut Layers, key: &str) {
    if let Some(warning) = from.text(key).and_then(|file| open_to_others(Path::new(&file))) {
        from.warn(format!("`{key}`: {warning}"));
    }
}

/// Logs a warning if other users can read a file with a secret.
pub fn warn_if_open(file: &Path) {
    if let Some(warning) = open_to_others(file) {
        tracing::warn!("{warning}");
    }
}

/// What is wrong with a file's permissions, and the command that corrects it.
fn open_to_others(file: &Path) -> Option<String> {
    let mode = fs::metadata(file).ok()?.mode();
    let file = file.display();
    let cure = format!("chmod 600 '{file}'");
    (mode & 0o044 != 0).then(|| format!("{file} can be read by other users: {cure}"))
}

/// Reads lines of `name: value`, from the setting or from a file. They are never printed.
pub(super) fn read_headers(from: &mut Layers, key: &str, file_key: &str) -> Vec<(String, Hidden)> {
    let (origin, text) = match (from.text(key), from.text(file_key)) {
        (None, None) => return Vec::new(),
        (Some(_), Some(_)) => {
            from.fault(file_key, format!("given together with `{key}`"));
            return Vec::new();
        }
        (Some(text), None) => (key, Ok(text)),
        (None, Some(path)) => {
            look_at(from, file_key);
            (file_key, read_text(Path::new(&path)))
        }
    };
    let text = text.unwrap_or_else(|problem| {
        from.fault(origin, problem);
        String::new()
    });
    let mut headers = Vec::new();
    for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        match line.split_once(':') {
            Some((name, value)) => {
                headers.push((name.trim().to_owned(), Hidden::new(value.trim().to_owned())));
            }
            None => from.fault(origin, format!("line {} is no `name: value`", at + 1)),
        }
    }
    headers
}
