//! The task `dist`: every package of Handfast, from one binary.
//!
//! The archives are made by the system's own tools. The same binary, commit and tools give the same
//! bytes. `deploy/packages` has the files that are not generated, and the tests.

mod content;
mod deb;
mod dockerfile;
mod image;
mod licenses;
mod npm;
mod program;
mod tarball;
mod tools;
mod tree;
mod wheel;

use std::{fmt::Write as _, fs, path::PathBuf};

use clap::ValueEnum;

use crate::{Result, repo};
use content::Content;

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// Package this program instead of building one with the profile `dist`. It must run here.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Where the packages go. The default is `packages` in the target directory.
    #[arg(short, long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Make only these, separated by commas.
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    only: Vec<Kind>,
    /// Compress as quickly as possible, for tests.
    #[arg(long)]
    quick: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Tarball,
    Deb,
    Wheel,
    Npm,
    Image,
}

impl Kind {
    /// The tools that only this kind needs.
    fn tools(self) -> &'static [tools::Tool] {
        match self {
            Self::Tarball | Self::Npm => &[],
            Self::Deb => &[("dpkg-deb", "dpkg"), ("dpkg-shlibdeps", "dpkg-dev")],
            Self::Wheel => &[("zip", "zip")],
            Self::Image => &[("dpkg-query", "dpkg"), ("ldd", "libc-bin"), (image::CURL, "curl")],
        }
    }

    fn make(self, content: &Content) -> Result<Vec<PathBuf>> {
        Ok(match self {
            Self::Tarball => vec![tarball::make(content)?],
            Self::Deb => vec![deb::make(content)?],
            Self::Wheel => vec![wheel::make(content)?],
            Self::Npm => npm::make(content)?.into(),
            Self::Image => vec![image::make(content)?],
        })
    }
}

/// Runs the task. Nothing is written to the output directory until all packages are complete.
pub fn run(options: &Options) -> Result<()> {
    let mut kinds = Kind::value_variants().to_vec();
    kinds.retain(|kind| options.only.is_empty() || options.only.contains(kind));
    // Before the build, which is long.
    tools::require(kinds.iter().flat_map(|kind| kind.tools()))?;
    let binary = options.binary.clone().map_or_else(build, Ok)?;
    let output = match &options.output {
        Some(directory) => std::path::absolute(directory)?,
        None => repo::target_directory()?.join("packages"),
    };
    fs::create_dir_all(&output).map_err(|error| format!("{}: {error}", output.display()))?;
    let scratch = tempfile::Builder::new().prefix(".unfinished-").tempdir_in(&output)?;
    let content = Content::gather(&binary, scratch.path(), options.quick)?;

    let (mut files, mut sums) = (Vec::new(), String::new());
    for kind in kinds {
        files.extend(kind.make(&content)?);
    }
    for file in files {
        let name = file.file_name().ok_or("a package has no name")?;
        writeln!(sums, "{}  {}", tools::sha256(&file)?, name.display())?;
        fs::rename(&file, output.join(name))?;
        println!("{}", output.join(name).display());
    }
    Ok(fs::write(output.join("SHA256SUMS"), sums)?)
}

fn build() -> Result<PathBuf> {
    let arguments = ["build", "--locked", "--profile=dist", "--package=handfast-cli"];
    match repo::cargo().args(arguments).status()?.success() {
        true => Ok(repo::target_directory()?.join("dist/handfast")),
        false => Err("the program does not build".into()),
    }
}
