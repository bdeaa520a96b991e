//! The system's programs with which packages are made.

use std::{path::Path, process::Command};

use crate::{Result, install::find_in_path, process::output};

/// A program, and the package of Debian that has it.
pub type Tool = (&'static str, &'static str);

const ALWAYS: [Tool; 5] = [
    ("gzip", "gzip"),
    ("readelf", "binutils"),
    ("sha256sum", "coreutils"),
    ("strip", "binutils"),
    ("tar", "tar"),
];

/// Fails unless these are there, and those that every package needs.
pub fn require<'a>(tools: impl Iterator<Item = &'a Tool>) -> Result<()> {
    let missing = tools.chain(&ALWAYS).filter(|(program, _)| find_in_path(program).is_none());
    let (programs, packages): (Vec<_>, Vec<_>) = missing.copied().unzip();
    if programs.is_empty() {
        return Ok(());
    }
    Err(format!(
        "these programs are missing: {}\n\
         on Debian and Ubuntu: apt-get install {}\n\
         elsewhere, `--only tarball,wheel,npm` leaves out the packages that need Debian",
        programs.join(", "),
        packages.join(" ")
    )
    .into())
}

/// A command whose result depends on no variable of the caller, such as the language, options for
/// `tar`, or the path of libraries that `cargo run` sets.
pub fn tool(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.env_clear().envs([("LC_ALL", "C"), ("TZ", "UTC")]);
    command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}

/// The checksum of a file, in hexadecimal.
pub fn sha256(file: &Path) -> Result<String> {
    let line = output(tool("sha256sum").arg("--zero").arg(file))?;
    Ok(line.get(..64).ok_or("sha256sum printed no checksum")?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::require;

    #[test]
    fn a_missing_tool_is_named_with_its_package() {
        let error = require([("no-such-tool", "its-package")].iter()).unwrap_err().to_string();
        assert!(error.contains("missing: no-such-tool") && error.contains("install its-package"));
    }
}
