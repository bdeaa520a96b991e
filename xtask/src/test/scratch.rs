//! Where test servers and tests keep their files.
//!
//! Tests kill processes and not the machine, so a sync to a disk proves nothing there, and it costs
//! much of their time. Their files are in memory if the machine has enough.

use std::{env, path::Path};

use rustix::fs::{StatVfsMountFlags, statvfs};
use xtask::conda;

const IN_MEMORY: &str = "/dev/shm";
const FREE_BYTES_MIN: u64 = 8 << 30;

/// The directory in memory, unless it is too small or the user has chosen another with `TMPDIR`.
fn in_memory() -> Option<&'static str> {
    let found = statvfs(IN_MEMORY).ok().filter(|_| env::var_os("TMPDIR").is_none())?;
    // Some tests run programs that they have written there.
    let can_run = !found.f_flag.contains(StatVfsMountFlags::NOEXEC);
    (can_run && found.f_bavail * found.f_frsize >= FREE_BYTES_MIN).then_some(IN_MEMORY)
}

/// Moves the temporary files of this process into memory. Returns the environment variables that do
/// the same for tests.
pub fn use_memory() -> Vec<(&'static str, String)> {
    let Some(directory) = in_memory() else { return Vec::new() };
    let _ = tempfile::env::override_temp_dir(Path::new(directory));
    let programs = env::temp_dir().display().to_string();
    vec![("TMPDIR", directory.into()), (conda::PARENT_VARIABLE, programs)]
}
