//! Reads the secrets that settings name by a file or an environment variable, so that passwords
//! need not be written into the configuration itself.
//!
//! It also warns if other users of the machine can read such a file.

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

/// Where containers and systemd put secrets.
const MOUNTED: [&str; 2] = ["/run/secrets", "/run/credentials"];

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
                // A shell may have put the secret in the place of its name.
                if !is_variable_name(&name) {
                    from.hide_value_of_last_fault();
                }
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
        let what = "begins or ends with a space, which is treated as part of the secret";
        from.warn_at(key, format!("it {what}"));
    }
    Some(secret)
}

/// Whether a text is written as the names of variables usually are, and is no hexadecimal key.
fn is_variable_name(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
        && (text.contains('_') || !text.contains(|c: char| c.is_ascii_digit()))
}

/// Warns if other users can read the file with a secret that a setting names.
pub(super) fn look_at(from: &mut Layers, key: &str) {
    if let Some(warning) = from.text(key).and_then(|file| open_to_others(Path::new(&file))) {
        from.warn_at(key, warning);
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
    let found = fs::metadata(file).ok()?;
    let is_open = is_open(&file.canonicalize().ok()?, found.mode(), (found.uid(), found.gid()));
    let file = file.display();
    let cure = format!("chmod 600 '{file}'");
    is_open.then(|| format!("{file} can be read by other users: {cure}"))
}

/// `file` is a path without links.
fn is_open(file: &Path, mode: u32, (owner, group): (u32, u32)) -> bool {
    // The platform limits who sees these, and their modes are not the node's to change. Kubernetes
    // keeps the files of a volume in a directory whose name begins with two dots.
    let folder = file.parent().and_then(Path::file_name).unwrap_or_default();
    let is_mounted = MOUNTED.iter().any(|place| file.starts_with(place))
        || folder.as_encoded_bytes().starts_with(b"..");
    // So root hands a secret to a service that must not change it.
    let is_handed = owner == 0 && (group != 0 || mode & 0o222 == 0);
    !is_mounted && (mode & 0o004 != 0 || mode & 0o040 != 0 && !is_handed)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_that_a_platform_or_root_hands_over_are_not_open() {
        for (file, mode, owners, expected) in [
            ("/run/secrets/app.token", 0o644, (1000, 1000), false),
            ("/run/credentials/handfast.service/token", 0o440, (0, 0), false),
            ("/keys/..2026_01_01_10_00_00.123/token", 0o644, (0, 0), false),
            ("/etc/handfast/token", 0o440, (0, 0), false),
            ("/etc/handfast/token", 0o640, (0, 998), false),
            ("/etc/handfast/token", 0o600, (1000, 1000), false),
            ("/etc/handfast/token", 0o444, (0, 998), true),
            ("/etc/handfast/token", 0o640, (0, 0), true),
            ("/srv/app/token", 0o440, (1000, 100), true),
            ("/run/secrets-of-mine/token", 0o644, (1000, 100), true),
        ] {
            assert_eq!(is_open(Path::new(file), mode, owners), expected, "{file} {mode:o}");
        }
    }
}
