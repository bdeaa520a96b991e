//! The OTLP receiver of the OpenTelemetry Collector. Neither Debian nor conda-forge has the
//! Collector, so `xtask/receiver` is built from its Go modules.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::process::Signal;

use super::{
    free_port,
    kinds::{Kind, Recipe, said},
};
use crate::{Result, conda, install::Needs, process::output};

/// The receiver of traces. It has two addresses: for OTLP/HTTP, and to read what it has taken.
pub const COLLECTOR: Kind = Kind {
    name: "Collector",
    variable: "HANDFAST_TEST_COLLECTOR",
    count: 1,
    needs: Needs { programs: &["go"], packages: &["golang-go"] },
    conda: None,
    recipe: |site| {
        let reading = free_port()?;
        let addresses = [site.port, reading].map(|port| format!("127.0.0.1:{port}"));
        let mut serve = site.user.command(&program()?);
        serve.current_dir(site.directory).args(&addresses);
        let ask = said(reading, "GET /version HTTP/1.0\r\n\r\n", "version ");
        let url = addresses.map(|address| format!("http://{address}")).join(",");
        Ok(Recipe { initialize: None, serve, stop: Signal::KILL, ask, url })
    },
};

/// Builds the program unless it is there.
fn program() -> Result<PathBuf> {
    let (source, root) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("receiver"), conda::root()?);
    let mut hasher = DefaultHasher::new();
    for file in ["go.mod", "main.go"] {
        fs::read(source.join(file))?.hash(&mut hasher);
    }
    let program = root.join(format!("receiver-{:016x}", hasher.finish()));
    if !program.is_file() {
        eprintln!("building {}", program.display());
        let scratch = tempfile::tempdir_in(&root)?;
        let built = scratch.path().join("receiver");
        let mut go = Command::new("go");
        go.current_dir(source).env("CGO_ENABLED", "0").args(["build", "-buildvcs=false"]);
        // Built sooner like this, and with the standard library that `.ci/run` compiles.
        go.args(["-gcflags=all=-l -dwarf=false -c=1", "-ldflags=-s -w", "-o"]).arg(&built);
        output(&mut go)?;
        // The server may run as another user.
        fs::set_permissions(&built, fs::Permissions::from_mode(0o755))?;
        fs::rename(built, &program)?;
    }
    Ok(program)
}
