//! The binary of a release. Its architecture and linkage are read from its ELF headers.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use crate::shell::{capture, command};

/// A CPU architecture, with its names in the package formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Arch {
    /// The name in Go, images and Debian.
    pub(super) name: &'static str,
    /// The name in rpm.
    pub(super) cpu: &'static str,
    elf_machine: u16,
}

pub(super) const ARCHES: [Arch; 2] = [
    Arch { name: "amd64", cpu: "x86_64", elf_machine: 62 },
    Arch { name: "arm64", cpu: "aarch64", elf_machine: 183 },
];

pub(super) struct Binary {
    pub(super) path: PathBuf,
    pub(super) arch: Arch,
    pub(super) is_static: bool,
}

impl Binary {
    /// Builds the static binary of a release.
    pub(super) fn build(arch: Arch) -> Result<Binary> {
        let mut build = command("sh");
        build.args(["packaging/build.sh", arch.name]).stderr(std::process::Stdio::inherit());
        Binary::open(Path::new(capture(&mut build)?.trim()))
    }

    /// Inspects an existing binary.
    pub(super) fn open(path: &Path) -> Result<Binary> {
        let bytes = fs::read(path).with_context(|| format!("read {}", path.display()))?;
        let (arch, is_static) = inspect(&bytes)
            .with_context(|| format!("{} is no program for amd64 or arm64", path.display()))?;
        Ok(Binary { path: std::path::absolute(path)?, arch, is_static })
    }

    /// Lists the loader and the shared libraries that the binary needs.
    pub(super) fn libraries(&self) -> Result<Vec<String>> {
        if self.is_static {
            return Ok(Vec::new());
        }
        let listed = capture(command("ldd").arg(&self.path))?;
        let paths = listed.split_whitespace().filter(|word| word.starts_with('/'));
        Ok(paths.map(str::to_owned).collect())
    }
}

/// Reads the architecture of a 64-bit, little-endian ELF file, and whether it needs no loader.
fn inspect(elf: &[u8]) -> Option<(Arch, bool)> {
    const PT_INTERP: [u8; 4] = 3u32.to_le_bytes();
    let header = elf.get(..64).filter(|header| header.starts_with(b"\x7fELF\x02\x01"))?;
    let u16_at = |at: usize| u16::from_le_bytes([header[at], header[at + 1]]);
    let arch = ARCHES.into_iter().find(|arch| arch.elf_machine == u16_at(18))?;
    let table = usize::try_from(u64::from_le_bytes(*header[32..].first_chunk()?)).ok()?;
    let size = usize::from(u16_at(54)).max(1);
    let count = usize::from(u16_at(56));
    let mut segments = elf.get(table..)?.get(..size * count)?.chunks(size);
    Some((arch, !segments.any(|segment| segment.starts_with(&PT_INTERP))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elf(machine: u8, second_segment: u8) -> Vec<u8> {
        let mut elf = b"\x7fELF\x02\x01".to_vec();
        elf.resize(64 + 2 * 56, 0);
        elf[18] = machine;
        elf[32] = 64;
        elf[54] = 56;
        elf[56] = 2;
        elf[64 + 56] = second_segment;
        elf
    }

    #[test]
    fn the_architecture_and_linkage_are_read_from_the_headers() {
        assert_eq!(inspect(&elf(62, 3)), Some((ARCHES[0], false)));
        assert_eq!(inspect(&elf(183, 1)), Some((ARCHES[1], true)));
    }

    #[test]
    fn other_files_are_refused() {
        assert_eq!(inspect(&elf(243, 1)), None);
        assert_eq!(inspect(&elf(62, 1)[..100]), None);
        assert_eq!(inspect(b"#!/bin/sh"), None);
    }
}
