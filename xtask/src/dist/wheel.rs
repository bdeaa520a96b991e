//! The wheel `handfast-cli`. It has no Python module: the name `handfast` belongs to the SDK.

use std::{
    fmt::Write as _,
    fs::File,
    path::PathBuf,
    time::{Duration, UNIX_EPOCH},
};

use super::{
    content::{Content, LICENSE, SUMMARY},
    tools::{sha256, tool},
    tree::RUNS,
};
use crate::{Result, process::output};

pub fn make(content: &Content) -> Result<PathBuf> {
    let program = &content.program;
    let (version, processor) = (&program.version, program.processor.linux);
    let tag = match program.glibc {
        Some(minor) => format!("py3-none-manylinux_2_{minor}_{processor}"),
        None => format!("py3-none-linux_{processor}"),
    };
    let name = format!("handfast_cli-{version}");
    let (tree, info) = (content.tree("wheel")?, format!("{name}.dist-info"));
    tree.copy(format!("{name}.data/scripts/handfast"), &program.file, RUNS)?;
    tree.add(&format!("{name}.data/data/share"), &content.share)?;
    tree.add(&format!("{info}/licenses"), &content.licenses)?;

    let mut metadata = format!(
        "Metadata-Version: 2.4\nName: handfast-cli\nVersion: {version}\nSummary: {SUMMARY}\n\
         License-Expression: {LICENSE}\nDescription-Content-Type: text/plain\n"
    );
    for file in content.licenses.files()? {
        writeln!(metadata, "License-File: {file}")?;
    }
    // The long description follows an empty line.
    writeln!(metadata, "\n{SUMMARY}\n\nThis wheel installs the program `handfast`.")?;
    tree.write(&format!("{info}/METADATA"), metadata)?;
    let wheel = "Wheel-Version: 1.0\nGenerator: handfast-xtask\nRoot-Is-Purelib: false";
    tree.write(&format!("{info}/WHEEL"), format!("{wheel}\nTag: {tag}\n"))?;

    let mut record = String::new();
    for file in tree.files()? {
        let path = tree.root.join(&file);
        writeln!(record, "{file},sha256={},{}", base64(&sha256(&path)?), path.metadata()?.len())?;
    }
    tree.write(&format!("{info}/RECORD"), format!("{record}{info}/RECORD,,\n"))?;

    let files = tree.files()?;
    for file in &files {
        let time = UNIX_EPOCH + Duration::from_secs(content.time);
        File::open(tree.root.join(file))?.set_modified(time)?;
    }
    let archive = content.scratch.join(format!("{name}-{tag}.whl"));
    let mut zip = tool("zip");
    zip.current_dir(&tree.root).args(["-q", "-X", &format!("-{}", content.level)]);
    output(zip.arg(&archive).args(files))?;
    Ok(archive)
}

/// Hexadecimal digits in the base 64 of URLs, without padding.
fn base64(hex: &str) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let digits = hex.chars().filter_map(|digit| digit.to_digit(16));
    let bits: Vec<u32> = digits.flat_map(|digit| [3, 2, 1, 0].map(|at| digit >> at & 1)).collect();
    let value = |six: &[u32]| six.iter().fold(0, |sum, bit| sum << 1 | bit) << (6 - six.len());
    bits.chunks(6).map(|six| char::from(DIGITS[value(six) as usize])).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn checksums_are_written_as_wheels_want_them() {
        let of_nothing = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(super::base64(of_nothing), "47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU");
    }
}
