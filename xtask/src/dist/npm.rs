//! The npm packages: `handfast-cli` with a launcher, and one with the program for this processor.
//! The name `handfast` belongs to the SDK.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::{
    content::{Content, LICENSE, SUMMARY},
    tree::{RUNS, Tree},
};
use crate::{Result, repo};

pub fn make(content: &Content) -> Result<[PathBuf; 2]> {
    let (version, processor) = (&content.program.version, content.program.processor.npm);

    let launcher = content.tree("npm-launcher")?;
    launcher.copy("package/bin/handfast", &repo::root().join("deploy/packages/launcher"), RUNS)?;
    launcher.add("package", &content.licenses)?;
    launcher.add("package/share", &content.share)?;
    let fields = json!({
        "bin": { "handfast": "bin/handfast" },
        "directories": { "man": "share/man/man1" },
        // The same on every processor, whichever of them this one was made on.
        "optionalDependencies": {
            "handfast-cli-linux-arm64": version,
            "handfast-cli-linux-x64": version,
        },
    });
    let launcher = pack(content, &launcher, "handfast-cli", fields)?;

    let platform = content.tree("npm-platform")?;
    platform.copy("package/bin/handfast", &content.program.file, RUNS)?;
    platform.add("package", &content.licenses)?;
    let mut fields = json!({ "os": ["linux"], "cpu": [processor], "preferUnplugged": true });
    if content.program.glibc.is_some() {
        fields["libc"] = json!(["glibc"]);
    }
    Ok([launcher, pack(content, &platform, &format!("handfast-cli-linux-{processor}"), fields)?])
}

fn pack(content: &Content, tree: &Tree, name: &str, mut fields: Value) -> Result<PathBuf> {
    let version = &content.program.version;
    for (key, text) in
        [("name", name), ("version", version), ("description", SUMMARY), ("license", LICENSE)]
    {
        fields[key] = text.into();
    }
    fields.sort_all_objects();
    tree.write("package/package.json", format!("{fields:#}\n"))?;
    content.pack(tree, "package", &format!("{name}-{version}.tgz"))
}
