//! What all packages contain, and how it is archived.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    licenses,
    program::Program,
    tools::tool,
    tree::{RUNS, TEXT, Tree},
};
use crate::{Result, process::output, repo};

/// One line about the program.
pub const SUMMARY: &str = "Coordinator of transactions across databases and services";
/// Its licences, as an SPDX expression.
pub const LICENSE: &str = env!("CARGO_PKG_LICENSE");

/// Each shell, and where it looks for completions below `share`.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/handfast"),
    ("fish", "fish/vendor_completions.d/handfast.fish"),
    ("zsh", "zsh/site-functions/_handfast"),
];

/// The parts of every package.
pub struct Content {
    pub program: Program,
    /// Completions and manual pages.
    pub share: Tree,
    pub licenses: Tree,
    /// The time of all files, in seconds since 1970.
    pub time: u64,
    /// Of compression, from 1 to 9.
    pub level: u32,
    /// Where packages are laid out and made.
    pub scratch: PathBuf,
}

impl Content {
    pub fn gather(binary: &Path, scratch: &Path, quick: bool) -> Result<Self> {
        let program = Program::read(binary, scratch.join("handfast"))?;
        let share = Tree::new(scratch.join("share"))?;
        for (shell, path) in COMPLETIONS {
            share.write(path, output(tool(&program.file).args(["completions", shell]))?)?;
        }
        let pages = share.root.join("man/man1");
        output(tool(&program.file).arg("man").arg(&pages))?;
        output(tool("gzip").args(["--best", "--no-name", "--recursive"]).arg(pages))?;

        let licenses = Tree::new(scratch.join("licenses"))?;
        for name in ["LICENSE-APACHE", "LICENSE-MIT"] {
            licenses.copy(name, &repo::root().join(name), TEXT)?;
        }
        licenses.write("LICENSE-THIRD-PARTY", licenses::of_dependencies()?)?;
        let level = if quick { 1 } else { 9 };
        Ok(Self { program, share, licenses, time: time()?, level, scratch: scratch.into() })
    }

    /// A new, empty tree.
    pub fn tree(&self, name: &str) -> Result<Tree> {
        Tree::new(self.scratch.join(name))
    }

    /// Puts everything into `bin` and `share` of a prefix such as `usr`.
    pub fn install(&self, tree: &Tree, prefix: &str) -> Result<()> {
        tree.copy(format!("{prefix}/bin/handfast"), &self.program.file, RUNS)?;
        tree.add(&format!("{prefix}/share"), &self.share)?;
        tree.add(&format!("{prefix}/share/doc/handfast"), &self.licenses)
    }

    /// `tar` in a tree, for files that belong to this user and group.
    pub fn tar(&self, tree: &Tree, owner: u32, archive: &Path) -> Command {
        let mut tar = tool("tar");
        tar.current_dir(&tree.root).args(["--format=gnu", "--sort=name", "--numeric-owner"]);
        tar.args([format!("--owner={owner}"), format!("--group={owner}")]);
        tar.arg(format!("--mtime=@{}", self.time)).arg("--file").arg(archive);
        tar
    }

    /// Makes a compressed archive of one directory of a tree.
    pub fn pack(&self, tree: &Tree, directory: &str, name: &str) -> Result<PathBuf> {
        let archive = self.scratch.join(name);
        let gzip = format!("--use-compress-program=gzip --no-name -{}", self.level);
        output(self.tar(tree, 0, &archive).args(["--create", &gzip, directory]))?;
        Ok(archive)
    }
}

/// The text of a file in `deploy`.
pub fn deployed(path: &str) -> Result<String> {
    let file = repo::root().join("deploy").join(path);
    Ok(fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?)
}

fn time() -> Result<u64> {
    let said = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
        let last = ["log", "-1", "--no-show-signature", "--format=%ct"];
        let time = output(Command::new("git").current_dir(repo::root()).args(last));
        time.map_err(|error| format!("{error}\nwithout git, set SOURCE_DATE_EPOCH"))
    })?;
    Ok(said.trim().parse().map_err(|_| "SOURCE_DATE_EPOCH must be the seconds since 1970")?)
}
