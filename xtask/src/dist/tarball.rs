//! The tarball: one directory with `bin` and `share`, to be unpacked into a prefix.

use std::path::PathBuf;

use super::content::{Content, deployed};
use crate::Result;

pub fn make(content: &Content) -> Result<PathBuf> {
    let program = &content.program;
    let name = format!("handfast-{}-{}-linux", program.version, program.processor.linux);
    let tree = content.tree("tarball")?;
    content.install(&tree, &name)?;
    // Among the documents: the unit works only after its user and settings were made by hand.
    for file in ["handfast.service", "handfast.toml"] {
        let text = deployed(&format!("packages/{file}"))?;
        tree.write(&format!("{name}/share/doc/handfast/{file}"), text)?;
    }
    content.pack(&tree, &name, &format!("{name}.tar.gz"))
}
