//! The Debian package.

use std::{fmt::Write as _, fs, path::PathBuf};

use super::{
    content::{Content, LICENSE, SUMMARY, deployed},
    tools::tool,
    tree::{RUNS, Tree},
};
use crate::{Result, process::output, repo};

const SETTINGS: &str = "etc/handfast/handfast.toml";

pub fn make(content: &Content) -> Result<PathBuf> {
    let tree = content.tree("deb")?;
    content.install(&tree, "usr")?;
    // Debian's zsh looks there for the completions of packages.
    let zsh = tree.root.join("usr/share/zsh");
    fs::rename(zsh.join("site-functions"), zsh.join("vendor-completions"))?;
    tree.write("lib/systemd/system/handfast.service", deployed("packages/handfast.service")?)?;
    tree.write(SETTINGS, deployed("packages/handfast.toml")?)?;
    let mut copyright = format!("Handfast's licence is {LICENSE}.\n");
    for name in content.licenses.files()? {
        let text = fs::read_to_string(content.licenses.root.join(&name))?;
        write!(copyright, "\n--- {name}\n\n{text}")?;
    }
    tree.write("usr/share/doc/handfast/copyright", copyright)?;

    let control = control(content, &tree)?;
    let sums = output(tool("md5sum").current_dir(&tree.root).args(tree.files()?))?;
    tree.write("DEBIAN/control", control)?;
    tree.write("DEBIAN/md5sums", sums)?;
    tree.write("DEBIAN/conffiles", format!("/{SETTINGS}\n"))?;
    for script in ["postinst", "prerm", "postrm"] {
        let from = repo::root().join("deploy/packages/debian").join(script);
        tree.copy(format!("DEBIAN/{script}"), &from, RUNS)?;
    }

    let program = &content.program;
    let name = format!("handfast_{}_{}.deb", program.version, program.processor.debian);
    let file = content.scratch.join(name);
    let mut build = tool("dpkg-deb");
    build.env("SOURCE_DATE_EPOCH", content.time.to_string());
    build.args(if content.level == 1 { ["-Zgzip", "-z1"] } else { ["-Zxz", "-z6"] });
    output(build.args(["--root-owner-group", "--build"]).arg(&tree.root).arg(&file))?;
    Ok(file)
}

fn control(content: &Content, tree: &Tree) -> Result<String> {
    let mut kibibytes = 0;
    for file in tree.files()? {
        kibibytes += fs::metadata(tree.root.join(file))?.len().div_ceil(1024);
    }
    let (program, libraries) = (&content.program, libraries(content)?);
    Ok(format!(
        "Package: handfast\n\
         Version: {}\n\
         Architecture: {}\n\
         Maintainer: The Handfast developers <maintainers@handfast.invalid>\n\
         Installed-Size: {kibibytes}\n\
         Depends: {libraries}passwd\n\
         Section: database\n\
         Priority: optional\n\
         Description: {SUMMARY}\n \
         The node, the command line and a systemd unit, which is not enabled.\n",
        program.version, program.processor.debian
    ))
}

/// The packages that have the symbols which the program uses, each with a comma behind it.
fn libraries(content: &Content) -> Result<String> {
    // The tool works only in the source of a package.
    let source = content.tree("deb-source")?;
    source.write("debian/control", "Source: handfast\n\nPackage: handfast\nArchitecture: any\n")?;
    let mut find = tool("dpkg-shlibdeps");
    find.arg(format!("-l{}", content.program.processor.debian_libraries()));
    let said = output(find.current_dir(&source.root).arg("-O").arg(&content.program.file))?;
    let found = said.trim().strip_prefix("shlibs:Depends=");
    Ok(found.map(|packages| format!("{packages}, ")).unwrap_or_default())
}
