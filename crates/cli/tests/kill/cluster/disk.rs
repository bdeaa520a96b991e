//! A disk for the store that a test can fill.

use std::{fs::File, io, path::PathBuf, process::Stdio};

use rustix::process::geteuid;
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    process::{Child, Command},
};

use crate::kill::{Result, said, store::sql};

/// Mounts a small file system that only this process has, so that no mount is left behind. It then
/// becomes the servers' user, who reaches its files through `/proc`.
const MOUNT: &str = r#"
mount -t tmpfs -o size=8m,mode=777 tmpfs "$1" &&
exec setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups -- \
    sh -c 'mkdir "$1/tables" && echo && exec cat' sh "$1"
"#;

/// What PostgreSQL says when it cannot extend a file.
const FAIL: &str = "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN RAISE 'could not extend file: No space left on device' USING ERRCODE = '53100'; END $$";

pub enum Disk {
    /// All new tables are in a small tmpfs.
    Small { ballast: PathBuf, _holder: Box<Child>, _directory: TempDir },
    /// This process may not mount, so a trigger raises the error of a full disk.
    Pretended,
}

impl Disk {
    /// For the tables that are made in this database from now on.
    pub async fn new(store: &str) -> Result<Self> {
        let directory = TempDir::new().map_err(said)?;
        let Some(holder) = mount(&directory).await else {
            println!("no tmpfs may be mounted: a trigger raises SQLSTATE 53100 instead");
            return sql(store, FAIL).await.map(|_| Self::Pretended);
        };
        let pid = holder.id().expect("it runs");
        let path = format!("/proc/{pid}/root{}", directory.path().display());
        sql(store, &format!("CREATE TABLESPACE small LOCATION '{path}/tables'")).await?;
        sql(store, "ALTER DATABASE postgres SET default_tablespace = small").await?;
        let ballast = PathBuf::from(path).join("ballast");
        Ok(Self::Small { ballast, _holder: Box::new(holder), _directory: directory })
    }

    pub async fn fill(&self, store: &str, schema: &str) -> Result<()> {
        let Self::Small { ballast, .. } = self else {
            let trigger = "CREATE TRIGGER fail BEFORE INSERT ON {s}.event EXECUTE FUNCTION fail()";
            return sql(store, &trigger.replace("{s}", schema)).await.map(drop);
        };
        match io::copy(&mut io::repeat(1), &mut File::create(ballast).map_err(said)?) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            other => Err(format!("the disk is not full: {other:?}")),
        }
    }

    pub async fn free(&self, store: &str) -> Result<()> {
        match self {
            Self::Small { ballast, .. } => std::fs::remove_file(ballast).map_err(said),
            Self::Pretended => sql(store, "DROP FUNCTION fail CASCADE").await.map(drop),
        }
    }
}

/// The process that holds the mount, if one may be made.
async fn mount(directory: &TempDir) -> Option<Child> {
    if !geteuid().is_root() {
        return None;
    }
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", MOUNT, "sh"]).arg(directory.path());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut holder = command.kill_on_drop(true).spawn().ok()?;
    holder.stdout.as_mut()?.read_u8().await.ok()?;
    Some(holder)
}
