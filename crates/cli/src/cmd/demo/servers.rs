//! PostgreSQL servers of the demo's own, in a temporary directory.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
    process::Stdio,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use handfast_example_kit::{
    fresh_name,
    process::{free_ports, last_lines, send},
};
use rustix::process::{Signal, geteuid};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio_postgres::NoTls;

const STARTS: usize = 5;
const WITHIN: Duration = Duration::from_secs(60);
const BETWEEN_LOOKS: Duration = Duration::from_millis(20);

/// Where packages put the server's programs: a directory, and how the names in it begin. The
/// programs are in such an entry, or in its `bin`.
const PLACES: [(&str, &str); 8] = [
    ("/usr/lib/postgresql", ""),
    ("/usr", "pgsql"),
    ("/usr/lib", "postgresql"),
    ("/usr/libexec", "postgresql"),
    ("/usr/local", "pgsql"),
    ("/usr/local/opt", "postgresql"),
    ("/opt/homebrew/opt", "postgresql"),
    ("/Applications/Postgres.app/Contents/Versions", ""),
];

/// The directory with `initdb` and `postgres`: the given one, the first on the PATH, or that of the
/// newest version in the usual places.
pub fn find_programs(given: Option<&Path>) -> Option<PathBuf> {
    let has_both = |at: &PathBuf| ["initdb", "postgres"].iter().all(|one| at.join(one).is_file());
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = match given {
        Some(given) => Some(given.to_owned()).filter(has_both),
        None => std::env::split_paths(&path).chain(installed(&PLACES)).find(has_both),
    };
    // The programs run in another directory.
    std::path::absolute(found?).ok()
}

/// The directories in these places that may have programs, the newest version first.
fn installed(places: &[(&str, &str)]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for (place, prefix) in places {
        for entry in fs::read_dir(place).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with(prefix) {
                let mut numbers = name.split(|c: char| !c.is_ascii_digit());
                found.push((numbers.find_map(|number| number.parse::<u32>().ok()), entry.path()));
            }
        }
    }
    found.sort();
    found.into_iter().rev().flat_map(|(_, path)| [path.join("bin"), path]).collect()
}

/// The servers. [`end`](Self::end) must be called, also after a failed start.
pub struct Servers {
    programs: PathBuf,
    /// The user and group that they run as, if not this process's: PostgreSQL refuses root.
    user: Option<(u32, u32)>,
    /// Without a password, every user of the machine could run programs through them.
    password: String,
    running: Vec<Child>,
    directory: TempDir,
}

impl Servers {
    /// Makes their directory.
    pub async fn new(programs: PathBuf) -> Result<Self, String> {
        let user = match geteuid().is_root() {
            true => Some((id_of_nobody("-u").await?, id_of_nobody("-g").await?)),
            false => None,
        };
        let password = [(); 4].map(|()| fresh_name()).concat();
        let make = || {
            let mut builder = tempfile::Builder::new();
            builder.prefix("handfast-demo-").permissions(Permissions::from_mode(0o700));
            let directory = builder.tempdir()?;
            let file = directory.path().join("password");
            fs::write(&file, &password)?;
            if let Some((user, group)) = user {
                chown(&file, Some(user), Some(group))?;
                chown(directory.path(), Some(user), Some(group))?;
            }
            std::io::Result::Ok(directory)
        };
        let directory = make().map_err(|e| format!("failed to make a directory: {e}"))?;
        Ok(Self { programs, user, password, running: Vec::new(), directory })
    }

    /// Starts a server for each name, and returns their addresses, which hold the password.
    pub async fn start(&mut self, names: &[&str]) -> Result<Vec<String>, String> {
        let made = join_all(names.iter().map(|name| self.initialize(name))).await;
        made.into_iter().collect::<Result<(), _>>()?;
        let mut urls = Vec::new();
        for name in names {
            let mut started = self.serve(name).await;
            for _ in 1..STARTS {
                // Another process may take a port after it was chosen and before it is used.
                if started.as_ref().is_err_and(|why| why.contains("in use")) {
                    started = self.serve(name).await;
                }
            }
            urls.push(started?);
        }
        Ok(urls)
    }

    async fn initialize(&self, name: &str) -> Result<(), String> {
        let flags = ["-U", "postgres", "-A", "password", "--pwfile=password", "-E", "UTF8", "-N"];
        let ended = self.spawn("initdb", name, &flags)?.wait().await;
        match ended.is_ok_and(|status| status.success()) {
            true => Ok(()),
            false => Err(format!("initdb failed for {name}\n{}", last_lines(&self.log(name)))),
        }
    }

    async fn serve(&mut self, name: &str) -> Result<String, String> {
        let [port] = free_ports()?;
        let flags = [
            &format!("--port={port}"),
            "--listen_addresses=127.0.0.1",
            "--unix_socket_directories=",
            "--shared_buffers=32MB",
            "--max_prepared_transactions=1000",
        ];
        let url = format!("postgres://postgres:{}@127.0.0.1:{port}/postgres", self.password);
        let mut child = self.spawn("postgres", name, &flags)?;
        let answered = async {
            let deadline = Instant::now() + WITHIN;
            while let Err(why) = tokio_postgres::connect(&url, NoTls).await {
                if Instant::now() > deadline {
                    return Err(format!("does not answer: {why}"));
                }
                tokio::time::sleep(BETWEEN_LOOKS).await;
            }
            Ok(())
        };
        let ready = tokio::select! {
            ready = answered => ready,
            _ = child.wait() => Err("has ended".into()),
        };
        self.running.push(child);
        let log = self.log(name);
        ready.map_err(|why| format!("the PostgreSQL of {name} {why}\n{}", last_lines(&log)))?;
        Ok(url)
    }

    fn spawn(&self, program: &str, name: &str, flags: &[&str]) -> Result<Child, String> {
        let program = self.programs.join(program);
        let mut command = Command::new(&program);
        command.args(["-D", name]).args(flags).current_dir(self.directory.path());
        command.env("LC_ALL", "C").stdin(Stdio::null()).kill_on_drop(true);
        if let Some((user, group)) = self.user {
            command.uid(user).gid(group);
        }
        let mut spawn = || {
            let log = File::create(self.log(name))?;
            command.stdout(log.try_clone()?).stderr(log).spawn()
        };
        let who = if self.user.is_some() { " as the user nobody" } else { "" };
        spawn().map_err(|e| format!("failed to start {}{who}: {e}", program.display()))
    }

    fn log(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.log"))
    }

    /// Stops them. Then removes their directory, or returns where it is kept.
    pub async fn end(mut self, keep: bool) -> Option<String> {
        // With SIGQUIT a server ends at once. Unlike with SIGKILL, it first ends its own processes
        // and frees its shared memory.
        self.running.iter().for_each(|child| send(child, Signal::QUIT));
        for child in &mut self.running {
            // One that does not end is killed when it is dropped.
            let _ = tokio::time::timeout(WITHIN, child.wait()).await;
        }
        keep.then(|| format!("kept: {}", self.directory.keep().display()))
    }
}

async fn id_of_nobody(flag: &str) -> Result<u32, String> {
    let said = Command::new("id").args([flag, "nobody"]).output().await.ok();
    let id = said.and_then(|said| String::from_utf8_lossy(&said.stdout).trim().parse().ok());
    id.ok_or_else(|| {
        "PostgreSQL refuses to run as root, and `id nobody` finds no other user; run the demo as \
         an ordinary user"
            .into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_comes_first() {
        let place = tempfile::tempdir().unwrap();
        for name in ["pgsql-9.6", "pgsql-17", "pgsql", "other-18"] {
            fs::create_dir(place.path().join(name)).unwrap();
        }
        let found = installed(&[(place.path().to_str().unwrap(), "pgsql"), ("/nowhere", "")]);
        let all = ["pgsql-17/bin", "pgsql-17", "pgsql-9.6/bin", "pgsql-9.6", "pgsql/bin", "pgsql"];
        assert_eq!(found, all.map(|name| place.path().join(name)));
    }
}
