//! What a binary says about itself, and what it needs from a system.

use std::path::{Path, PathBuf};

use super::tools::tool;
use crate::{Result, process::output};

/// The libraries that every system has which takes `manylinux` wheels, as far as Rust links them.
const EVERYWHERE: [&str; 7] =
    ["ld-linux", "libc.so", "libdl.so", "libgcc_s.so", "libm.so", "libpthread.so", "librt.so"];

/// The names of a kind of processor.
#[derive(Debug, PartialEq, Eq)]
pub struct Processor {
    /// In file names and wheels.
    pub linux: &'static str,
    /// In Debian and in images.
    pub debian: &'static str,
    pub npm: &'static str,
}

impl Processor {
    /// The directory of Debian's own libraries. This machine may prefer those of another compiler.
    pub fn debian_libraries(&self) -> String {
        format!("/lib/{}-linux-gnu", self.linux)
    }
}

/// The program that is packaged.
pub struct Program {
    /// A copy without symbols.
    pub file: PathBuf,
    pub version: String,
    pub processor: Processor,
    /// The oldest glibc 2.x that runs it; `None` if it needs none, or other libraries too.
    pub glibc: Option<u32>,
}

impl Program {
    /// Copies `binary` to `file`, and examines it.
    pub fn read(binary: &Path, file: PathBuf) -> Result<Self> {
        let binary = std::path::absolute(binary)?;
        let headers = ["--wide", "--file-header", "--dynamic", "--version-info"];
        let elf = output(tool("readelf").args(headers).arg(&binary))?;
        let processor = processor(&elf).ok_or("only x86-64 and AArch64 can be packaged")?;
        output(tool("strip").arg("-o").arg(&file).arg(&binary))?;
        let said = output(tool(&file).arg("--version"))?;
        let version = said.strip_prefix("handfast ").and_then(|it| it.split_whitespace().next());
        let version = version.ok_or_else(|| format!("{} is not handfast", binary.display()))?;
        // Debian, Python and npm each spell and order other versions in their own way.
        if !version.split('.').all(|part| part.parse::<u32>().is_ok()) {
            return Err(format!("the version {version} must consist of numbers and dots").into());
        }
        Ok(Self { file, version: version.into(), processor, glibc: glibc(&elf) })
    }
}

fn processor(elf: &str) -> Option<Processor> {
    match elf.lines().find_map(|line| line.trim().strip_prefix("Machine:"))?.trim() {
        "Advanced Micro Devices X86-64" => {
            Some(Processor { linux: "x86_64", debian: "amd64", npm: "x64" })
        }
        "AArch64" => Some(Processor { linux: "aarch64", debian: "arm64", npm: "arm64" }),
        _ => None,
    }
}

fn glibc(elf: &str) -> Option<u32> {
    let mut libraries = elf.split("Shared library: [").skip(1);
    if !libraries.all(|name| EVERYWHERE.iter().any(|known| name.starts_with(known))) {
        return None;
    }
    let minor = |word: &str| match word.strip_prefix("GLIBC_")? {
        "ABI_DT_RELR" => Some(36),
        version => version.split('.').nth(1)?.parse().ok(),
    };
    elf.split_whitespace().filter_map(minor).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELF: &str = "  Machine:    AArch64\n (NEEDED) Shared library: [libc.so.6]\n\
                       Name: GLIBC_2.2.5\n Name: GLIBC_2.34\n Name: GLIBC_2.9\n Name: GCC_4.2.0\n";

    #[test]
    fn the_newest_symbol_decides_which_glibc_is_needed() {
        assert_eq!(processor(ELF).unwrap().debian, "arm64");
        assert_eq!(processor("  Machine: RISC-V"), None);
        assert_eq!(glibc(ELF), Some(34));
        assert_eq!(glibc(&format!("{ELF} Name: GLIBC_ABI_DT_RELR")), Some(36));
        assert_eq!(glibc(&format!("{ELF} Shared library: [libssl.so.3]")), None);
    }
}
