//! Tests that clippy's bans on clocks, threads, sockets and files apply to each deterministic
//! crate.
//!
//! Clippy takes the nearest `clippy.toml` above a crate, so moving a crate or adding such a file
//! can lift the bans without any warning. This test lints forbidden calls as if they were in each
//! crate.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::{
    folders::Crate,
    shell::{command, root},
};

/// An item that must be banned, and the arguments of a statement that uses it.
const PROBES: &[(&str, &str)] = &[
    ("std::time::Instant::now", "()"),
    ("std::time::SystemTime::now", "()"),
    ("std::thread::sleep", "(Default::default())"),
    ("std::thread::spawn", "(|| ())"),
    ("std::thread::Builder", "::new()"),
    ("std::net::TcpStream", "::connect(\"\")"),
    ("std::fs::read", "(\"\")"),
    ("std::fs::File", "::open(\"\")"),
];

/// Fails unless clippy rejects every probe in every deterministic crate.
pub(crate) fn test() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let source = scratch.path().join("probe.rs");
    let calls: String = PROBES.iter().map(|(item, rest)| format!("_ = {item}{rest};\n")).collect();
    fs::write(&source, format!("fn main() {{\n{calls}}}\n"))?;
    let crates: Vec<Crate> = Crate::all()?.into_iter().filter(Crate::is_deterministic).collect();
    ensure!(!crates.is_empty(), "found no deterministic crates");
    for Crate { name, path, .. } in &crates {
        let mut clippy = command("clippy-driver");
        clippy.env("CARGO_MANIFEST_DIR", root().join(path)).env_remove("CLIPPY_CONF_DIR");
        clippy.args(["--edition=2024", "--emit=metadata", "--out-dir"]).arg(scratch.path());
        let output = clippy.arg(&source).output().context("start clippy-driver")?;
        let warnings = String::from_utf8_lossy(&output.stderr);
        for (item, _) in PROBES {
            let rejects = |line: &str| {
                line.contains("use of a disallowed") && line.contains(&format!("`{item}`"))
            };
            ensure!(warnings.lines().any(rejects), "clippy allows {item} in {name}:\n{warnings}");
        }
    }
    println!("clippy rejects {} forbidden calls in each of {} crates", PROBES.len(), crates.len());
    Ok(())
}
