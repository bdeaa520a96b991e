//! The image, as an archive in both OCI's layout and that of `docker save`.
//!
//! Nothing is downloaded. The lower layer has this machine's copies of the few programs and
//! libraries that are needed, and the upper layer has Handfast.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use super::{
    content::{Content, LICENSE, SUMMARY, deployed},
    dockerfile,
    tools::{sha256, tool},
    tree::{RUNS, TEXT, Tree},
};
use crate::{Result, process::output};

/// For the health check.
pub const CURL: &str = "/usr/bin/curl";
/// The shell is for the health check and `lock run`; the chart runs `sleep` before a stop.
const PROGRAMS: [&str; 3] = ["/bin/sh", "/bin/sleep", CURL];
const MEDIA: &str = "application/vnd.oci.image";

pub fn make(content: &Content) -> Result<PathBuf> {
    let (version, processor) = (&content.program.version, content.program.processor.debian);
    let mut settings = dockerfile::config(&deployed("Dockerfile")?)?;
    settings["Labels"] = json!({
        "org.opencontainers.image.title": "handfast",
        "org.opencontainers.image.description": SUMMARY,
        "org.opencontainers.image.licenses": LICENSE,
        "org.opencontainers.image.version": version,
    });
    let layout = Layout(content.tree("image")?);
    let (mut layers, mut plain) = (Vec::new(), Vec::new());
    for archive in [system(content)?, handfast(content, &settings)?] {
        plain.push(format!("sha256:{}", sha256(&archive)?));
        output(tool("gzip").args(["--no-name", &format!("-{}", content.level)]).arg(&archive))?;
        layers.push(layout.file("layer.v1.tar+gzip", &archive.with_extension("tar.gz"))?);
    }
    let date = output(tool("date").args([&format!("--date=@{}", content.time), "+%FT%TZ"]))?;
    let step = |what| json!({ "created": date.trim(), "created_by": what });
    let config = json!({
        "created": date.trim(),
        "architecture": processor,
        "os": "linux",
        "config": settings,
        "rootfs": { "type": "layers", "diff_ids": plain },
        "history": [step("cargo xtask dist: the system"), step("cargo xtask dist: Handfast")],
    });
    layout.describe(version, layout.json("config.v1+json", config)?, &layers)?;

    let file = content.scratch.join(format!("handfast-{version}-{processor}.oci.tar"));
    let entries = ["--create", "blobs", "index.json", "manifest.json", "oci-layout"];
    output(content.tar(&layout.0, 0, &file).args(entries))?;
    Ok(file)
}

/// The lower layer.
fn system(content: &Content) -> Result<PathBuf> {
    let mut files = BTreeSet::from(PROGRAMS.map(String::from));
    let directory = content.program.processor.debian_libraries();
    for program in PROGRAMS.iter().map(Path::new).chain([&*content.program.file]) {
        let libraries = output(tool("ldd").env("LD_LIBRARY_PATH", &directory).arg(program))?;
        let paths = libraries.split_whitespace().filter(|word| word.starts_with('/'));
        files.extend(paths.map(String::from));
    }
    let (tree, mut packages) = (content.tree("image-system")?, BTreeSet::new());
    for file in &files {
        tree.copy(&file[1..], Path::new(file), RUNS)?;
        packages.insert(package_of(file)?);
    }
    for package in packages {
        let name = package.split(':').next().unwrap_or(&package);
        let copyright = format!("/usr/share/doc/{name}/copyright");
        tree.copy(&copyright[1..], Path::new(&copyright), TEXT)?;
        // Where scanners look for the versions in an image that has no package manager.
        let status = output(tool("dpkg-query").args(["--status", &package]))?;
        tree.write(&format!("var/lib/dpkg/status.d/{name}"), status)?;
    }
    // The files `copyright` refer to them.
    tree.add("usr/share/common-licenses", &Tree { root: "/usr/share/common-licenses".into() })?;
    tree.copy("etc/os-release", Path::new("/etc/os-release"), TEXT)?;
    tree.write("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")?;
    tree.directory("tmp", 0o1777)?;
    let archive = content.scratch.join("system.tar");
    output(content.tar(&tree, 0, &archive).args(["--create", "."]))?;
    Ok(archive)
}

/// The package of Debian that a file of this machine is from.
fn package_of(file: &str) -> Result<String> {
    let real = fs::canonicalize(file)?.to_string_lossy().into_owned();
    // `/bin` and `/lib` are links into `/usr`, and a package knows its files by one of both names.
    let ask = |path: &str| {
        let said = output(tool("dpkg-query").args(["--search", path])).ok()?;
        let line = said.lines().find(|line| !line.contains("diversion "))?;
        Some(line.split_once(": ")?.0.to_owned())
    };
    let found = ask(&real).or_else(|| ask(real.strip_prefix("/usr")?));
    Ok(found.ok_or_else(|| format!("the image needs {file}, which is from no Debian package"))?)
}

/// The upper layer: the program, its user, and the directory that this user owns.
fn handfast(content: &Content, settings: &Value) -> Result<PathBuf> {
    let user = settings["User"].as_str().and_then(|ids| ids.split_once(':'));
    let user = user.filter(|(user, group)| user == group).and_then(|(id, _)| id.parse().ok());
    let user: u32 = user.ok_or("the Dockerfile's USER must be NUMBER:NUMBER, the same twice")?;
    let home = settings["WorkingDir"].as_str().ok_or("the Dockerfile has no WORKDIR")?;

    let tree = content.tree("image-handfast")?;
    content.install(&tree, "usr/local")?;
    let account = format!("handfast:x:{user}:{user}::{home}:/usr/sbin/nologin");
    tree.write("etc/passwd", format!("root:x:0:0::/:/bin/sh\n{account}\n"))?;
    tree.write("etc/group", format!("root:x:0:\nhandfast:x:{user}:\n"))?;
    let home = format!(".{home}");
    tree.directory(&home, 0o700)?;
    let archive = content.scratch.join("handfast.tar");
    output(content.tar(&tree, 0, &archive).args(["--create", "--exclude", &home, "."]))?;
    output(content.tar(&tree, user, &archive).args(["--append", &home]))?;
    Ok(archive)
}

/// The files of the archive.
struct Layout(Tree);

impl Layout {
    /// Stores a file under its checksum, and returns its descriptor.
    fn file(&self, kind: &str, file: &Path) -> Result<Value> {
        let sum = sha256(file)?;
        self.0.copy(format!("blobs/sha256/{sum}"), file, TEXT)?;
        let (kind, digest) = (format!("{MEDIA}.{kind}"), format!("sha256:{sum}"));
        Ok(json!({ "mediaType": kind, "digest": digest, "size": file.metadata()?.len() }))
    }

    fn json(&self, kind: &str, value: Value) -> Result<Value> {
        let file = self.0.root.with_extension("json");
        fs::write(&file, sorted(value))?;
        self.file(kind, &file)
    }

    /// Writes the files from which a reader finds the others.
    fn describe(&self, version: &str, config: Value, layers: &[Value]) -> Result<()> {
        let path = |blob: &Value| {
            format!("blobs/{}", blob["digest"].as_str().unwrap_or_default().replace(':', "/"))
        };
        let (paths, tag) = (Vec::from_iter(layers.iter().map(path)), format!("handfast:{version}"));
        let saved = json!([{ "Config": path(&config), "RepoTags": [tag], "Layers": paths }]);
        self.0.write("manifest.json", sorted(saved))?;

        let kind = format!("{MEDIA}.manifest.v1+json");
        let manifest =
            json!({ "schemaVersion": 2, "mediaType": kind, "config": config, "layers": layers });
        let mut manifest = self.json("manifest.v1+json", manifest)?;
        manifest["annotations"] = json!({
            "io.containerd.image.name": format!("docker.io/library/{tag}"),
            "org.opencontainers.image.ref.name": version,
        });
        let kind = format!("{MEDIA}.index.v1+json");
        let index = json!({ "schemaVersion": 2, "mediaType": kind, "manifests": [manifest] });
        self.0.write("index.json", sorted(index))?;
        self.0.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)
    }
}

/// The same text whichever features `serde_json` was built with.
fn sorted(mut value: Value) -> String {
    value.sort_all_objects();
    value.to_string()
}
