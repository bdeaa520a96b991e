//! Finds the commit for `handfast --version`, and chooses how the binary is linked.

use std::{path::Path, process::Command};

/// Names the commit where git cannot, as in a source archive. With it no file of git is watched,
/// so a new commit rebuilds nothing.
const GIVEN: &str = "HANDFAST_COMMIT";
/// Keeps one copy of equal functions, which generic code makes in every crate that uses it.
const FOLD_EQUAL_CODE: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={GIVEN}");
    let commit = std::env::var(GIVEN).ok().or_else(checked_out).unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION");
    let commit = commit.lines().next().unwrap_or_default().trim();
    println!("cargo::rustc-env=BUILT_FROM={commit}");
    match commit {
        "" => println!("cargo::rustc-env=HANDFAST_VERSION={version}"),
        commit => println!("cargo::rustc-env=HANDFAST_VERSION={version} ({commit})"),
    }
    // The tests start it thousands of times, and relocations would be most of each start.
    if is_for_tests_on_linux() {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    if is("PROFILE", "release") && is("CARGO_CFG_TARGET_OS", "linux") && can_fold() == Some(true) {
        println!("cargo::rustc-link-arg-bins={FOLD_EQUAL_CODE}");
    }
}

fn is(variable: &str, value: &str) -> bool {
    std::env::var(variable).is_ok_and(|found| found == value)
}

/// Links an empty program as the binary will be linked: GNU's `ld` refuses the option.
fn can_fold() -> Option<bool> {
    let variable = |name: &str| std::env::var(name).ok();
    let source = Path::new(&variable("OUT_DIR")?).join("empty.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let flags = variable("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(variable("RUSTC")?);
    rustc.arg(&source).arg("-o").arg(source.with_extension(""));
    rustc.args(["--target", &variable("TARGET")?, &format!("-Clink-arg={FOLD_EQUAL_CODE}")]);
    rustc.args(variable("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.output().ok()?.status.success())
}

fn is_for_tests_on_linux() -> bool {
    is("CARGO_FEATURE_KILL_POINTS", "1")
        && is("PROFILE", "debug")
        && is("CARGO_CFG_TARGET_OS", "linux")
        && is("CARGO_CFG_TARGET_ENV", "gnu")
}

/// The commit that is checked out. Cargo runs this again when it changes.
fn checked_out() -> Option<String> {
    // Sources that were unpacked inside of another repository must not get its commit.
    if !Path::new("../../.git").exists() {
        return None;
    }
    let commit = git(&["rev-parse", "--short=9", "HEAD"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // A packed branch has no file until its next commit, but that commit is logged.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // A missing file would count as changed in every build.
        let file = git(&["rev-parse", "--git-path", name]);
        if let Some(file) = file.filter(|file| Path::new(file).is_file()) {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    Some(commit)
}

fn git(arguments: &[&str]) -> Option<String> {
    let done = Command::new("git").args(arguments).output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).trim().to_owned())
}
