//! The user of the servers.

use std::{
    os::unix::fs::chown,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::process::geteuid;
use tempfile::TempDir;

use crate::{Result, install::find_in_path, process::output};

/// The user of the servers. PostgreSQL refuses to run as root.
pub struct User {
    /// User and group; `None` if this process is not root, and the servers have the same user.
    other: Option<(u32, u32)>,
    /// The program `setpriv`. It runs a program as another user, and lets the kernel kill it when
    /// this process dies.
    setpriv: Option<PathBuf>,
}

impl User {
    pub fn choose() -> Result<Self> {
        let setpriv = find_in_path("setpriv");
        if !geteuid().is_root() {
            return Ok(Self { other: None, setpriv });
        }
        if setpriv.is_none() {
            return Err("PostgreSQL refuses to run as root, and `setpriv` is missing".into());
        }
        let id = |flag| -> Result<u32> {
            Ok(output(handfast_testkit::system_command("id").args([flag, "nobody"]))?
                .trim()
                .parse()?)
        };
        Ok(Self { other: Some((id("-u")?, id("-g")?)), setpriv })
    }

    pub fn command(&self, program: &Path) -> Command {
        let other = self.other.map(|(user, group)| {
            [format!("--reuid={user}"), format!("--regid={group}"), "--clear-groups".into()]
        });
        self.with_privileges(program, other.as_ref().map_or(&[], |other| other))
    }

    /// A command that runs as the user of this process.
    pub fn own_command(&self, program: &Path) -> Command {
        self.with_privileges(program, &[])
    }

    fn with_privileges(&self, program: &Path, flags: &[String]) -> Command {
        let Some(setpriv) = &self.setpriv else { return Command::new(program) };
        let mut command = Command::new(setpriv);
        command.args(flags).args(["--pdeathsig=KILL", "--"]).arg(program);
        command
    }

    /// Creates a directory for one server.
    pub fn directory(&self, keep: bool) -> Result<TempDir> {
        let directory =
            tempfile::Builder::new().prefix("handfast-").disable_cleanup(keep).tempdir()?;
        if let Some((user, group)) = self.other {
            chown(directory.path(), Some(user), Some(group))?;
        }
        Ok(directory)
    }
}
