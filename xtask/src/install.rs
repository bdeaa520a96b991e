//! The programs that tests need: found, or installed with the system's own packages.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::Result;

/// Programs, and the packages of Debian that contain them.
#[derive(Clone, Copy)]
pub struct Needs {
    /// Names of programs, or absolute paths of files.
    pub programs: &'static [&'static str],
    /// The packages.
    pub packages: &'static [&'static str],
}

/// What the commands of the manual's pages call.
pub const MANUAL_TOOLS: Needs = Needs {
    programs: &["bash", "curl", "openssl", "python3", "sqlite3"],
    packages: &["bash", "curl", "openssl", "python3", "sqlite3"],
};

/// Installs the packages in its arguments, as root, on Debian and its derivatives. The packages
/// must not start services of their own, so a policy forbids that during the installation.
const APT: &str = r#"
set -e
export DEBIAN_FRONTEND=noninteractive
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
    trap 'rm -f "$policy"' EXIT
    trap 'exit 130' INT TERM HUP
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
fi
install() { apt-get install -y --no-install-recommends "$@"; }
install "$@" || { apt-get update; install "$@"; }
"#;

/// Installs what is missing, as root or through sudo. Tests never call this.
pub fn install(needs: &[Needs]) -> Result<()> {
    let missing: Vec<_> = needs.iter().filter(|needs| !needs.are_met()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let mut packages: Vec<&str> =
        missing.iter().flat_map(|needs| needs.packages).copied().collect();
    packages.sort_unstable();
    packages.dedup();
    let by_hand = by_hand(&missing, &packages);
    if find_in_path("apt-get").is_none() {
        return Err(by_hand.into());
    }
    eprintln!("installing {}", packages.join(", "));
    let status = as_root("sh")?.args(["-c", APT, "sh"]).args(&packages).status()?;
    match status.success() && missing.iter().all(|needs| needs.are_met()) {
        true => Ok(()),
        false => Err(format!("the installation failed: {status}\n{by_hand}").into()),
    }
}

impl Needs {
    fn are_met(&self) -> bool {
        self.check().is_ok()
    }

    /// Fails with the name of the first program that is missing.
    pub fn check(&self) -> Result<()> {
        match self.programs.iter().find(|name| find_in_path(name).is_none()) {
            Some(name) => Err(format!("`{name}` is not installed").into()),
            None => Ok(()),
        }
    }

    /// Whether all programs are there. If not, the calling test is reported as not run.
    pub fn are_met_for_test(&self) -> bool {
        self.check().map_err(|why| handfast_testkit::skip::<()>(&why.to_string())).is_ok()
    }
}

/// A command that runs as root, through sudo if necessary.
fn as_root(program: &str) -> Result<Command> {
    if rustix::process::geteuid().is_root() {
        return Ok(Command::new(program));
    }
    let mut command = Command::new(find_in_path("sudo").ok_or("not root, and there is no sudo")?);
    command.arg(program);
    Ok(command)
}

fn by_hand(missing: &[&Needs], packages: &[&str]) -> String {
    let programs = missing.iter().flat_map(|needs| needs.programs);
    let programs: Vec<&str> =
        programs.copied().filter(|name| find_in_path(name).is_none()).collect();
    format!(
        "these programs are missing: {}\n\
         install them, and see that they are on the PATH; on Debian and Ubuntu:\n\
         \x20   apt-get install --no-install-recommends {}\n\
         elsewhere the packages have similar names",
        programs.join(", "),
        packages.join(" ")
    )
}

/// Searches for a program on the PATH, and in the directories of servers that an ordinary user's
/// PATH leaves out. An absolute path is found if there is a file.
pub fn find_in_path(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut directories = postgres_directories();
    directories.extend(env::split_paths(&path));
    directories
        .extend(["/usr/sbin", "/usr/local/sbin", "/sbin", "/usr/libexec"].map(PathBuf::from));
    directories.iter().map(|directory| directory.join(name)).find(|path: &PathBuf| is_file(path))
}

/// Debian has a directory for the programs of each version of PostgreSQL, and only wrappers on the
/// PATH. The newest version comes first.
fn postgres_directories() -> Vec<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut found: Vec<(u32, PathBuf)> = versions
        .filter_map(|entry| {
            let version = entry.file_name().to_str()?.parse().ok()?;
            Some((version, entry.path().join("bin")))
        })
        .collect();
    found.sort_by_key(|(version, _)| std::cmp::Reverse(*version));
    found.into_iter().map(|(_, directory)| directory).collect()
}

fn is_file(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.is_file())
}
