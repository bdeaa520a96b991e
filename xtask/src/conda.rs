//! Servers that Debian does not have, installed from conda-forge with micromamba.

use std::{
    env, fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::PathBuf,
    process::Command,
};

use rustix::process::geteuid;

use crate::{Result, install::find_in_path, process::output};

/// Says where the programs are, to a process that has another temporary directory.
pub const PARENT_VARIABLE: &str = "HANDFAST_TEST_PROGRAMS_IN";

/// Written last, so that an installation that was interrupted is not used.
const COMPLETE: &str = "handfast-installed";

/// Packages of conda-forge that are installed together, in their newest versions.
#[derive(Clone, Copy)]
pub struct Conda {
    /// The name of their directory.
    pub name: &'static str,
    /// The packages.
    pub packages: &'static [&'static str],
}

impl Conda {
    /// Installs the packages unless they are there, and returns the directory of their programs.
    pub fn install(&self) -> Result<PathBuf> {
        let prefix = root()?.join(self.name);
        if !prefix.join(COMPLETE).is_file() {
            let micromamba = find_in_path("micromamba").ok_or("micromamba is not installed")?;
            eprintln!("installing {} into {}", self.packages.join(", "), prefix.display());
            if prefix.exists() {
                fs::remove_dir_all(&prefix)?;
            }
            // The servers may run as another user, who must be able to read the files.
            let mut create = Command::new("sh");
            create.args(["-c", "umask 022 && exec \"$@\"", "sh"]).arg(micromamba);
            create.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix"]);
            output(create.arg(&prefix).args(self.packages))?;
            fs::write(prefix.join(COMPLETE), "")?;
        }
        Ok(prefix.join("bin"))
    }
}

/// The directory of all installations. It is not in the home directory, which the servers' user may
/// be unable to enter.
pub fn root() -> Result<PathBuf> {
    let user = geteuid().as_raw();
    let parent = env::var_os(PARENT_VARIABLE).map_or_else(env::temp_dir, PathBuf::from);
    let root = parent.join(format!("handfast-programs-{user}"));
    fs::create_dir_all(&root)?;
    let found = fs::symlink_metadata(&root)?;
    if !found.is_dir() || found.uid() != user {
        return Err(format!("{} is not a directory of this user", root.display()).into());
    }
    fs::set_permissions(&root, fs::Permissions::from_mode(0o755))?;
    Ok(root)
}
