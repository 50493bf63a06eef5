//! `tidy`: checks of the source tree that the compiler does not make.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::{
    compat, features,
    folders::{self, Crate},
    ignored,
    layers::{LAYERED, Layers},
    paths::Files,
    shell::root,
    style,
};

/// Runs every check and reports all that they find.
pub(crate) fn run() -> Result<()> {
    let mut findings = Vec::new();
    let crates = Crate::all()?;
    folders::check(&crates, &mut findings);
    features::check(&mut findings)?;
    for Crate { path, .. } in &crates {
        test_files(&root().join(path).join("tests"), &mut findings)?;
    }
    let files = Files::list()?;
    for document in files.documents() {
        let text = fs::read_to_string(root().join(document));
        files.check(document, &text.with_context(|| format!("read {document}"))?, &mut findings);
    }
    let mut layers = LAYERED.map(Layers::new);
    for file in sources(&root())? {
        let text = fs::read_to_string(&file).with_context(|| format!("read {file:?}"))?;
        let name = file.strip_prefix(root()).expect("listed below the root").display().to_string();
        source(&name, &text, &mut findings);
        style::check(&name, &text, &mut findings);
        ignored::rule::check(&name, &text, &mut findings);
        files.check(&name, &text, &mut findings);
        layers.iter_mut().for_each(|layers| layers.add(&name, &text));
    }
    layers.iter().for_each(|layers| layers.check(&mut findings));
    compat::check(&mut findings)?;
    if findings.is_empty() {
        println!("tidy: no findings");
        return Ok(());
    }
    for finding in &findings {
        eprintln!("{finding}");
    }
    bail!("{} findings", findings.len())
}

/// Returns every Rust source file of the project, except generated ones.
fn sources(root: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut dirs =
        vec![root.join("crates"), root.join("xtask"), root.join("tests"), root.join("tools")];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).with_context(|| format!("list {dir:?}"))? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() && name != "target" && name != "generated" && name != "node_modules" {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Checks that the files in a package's `tests` directory are linked as one executable, and that it
/// leaves none of them out.
fn test_files(dir: &Path, findings: &mut Vec<String>) -> Result<()> {
    if !dir.is_dir() {
        return Ok(());
    }
    let mut modules = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("list {dir:?}"))? {
        let path = entry?.path();
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        if is_rust || path.join("main.rs").exists() {
            modules.push(path.file_stem().unwrap_or_default().display().to_string());
        }
    }
    if modules.len() > 1 {
        let main = dir.join("main.rs");
        let text = fs::read_to_string(&main).unwrap_or_default();
        for module in modules.iter().filter(|module| *module != "main") {
            if !text.lines().any(|line| line == format!("mod {module};")) {
                findings.push(format!("{} must declare `mod {module};`", main.display()));
            }
        }
    }
    Ok(())
}

fn source(name: &str, text: &str, findings: &mut Vec<String>) {
    if !text.starts_with("//!") {
        findings.push(format!("{name}: opens without a module doc"));
    }
    // The escapes keep this file from matching itself.
    for mark in ["TO\u{44}O", "FIX\u{4d}E", "XX\u{58}"] {
        if text.contains(mark) {
            findings.push(format!("{name}: has a mark {mark}"));
        }
    }

    let may_switch = ["crates/testing/mutants/", "crates/testing/sim/"];
    if text.contains("switch_m\u{75}tant") && !may_switch.iter().any(|it| name.starts_with(it)) {
        findings.push(format!("{name}: enables a mutant, which only the simulator may do"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_file_that_is_left_out_of_its_package_s_executable_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let findings_with = |file: &str, text: &str| {
            fs::write(dir.path().join(file), text).unwrap();
            let mut findings = Vec::new();
            test_files(dir.path(), &mut findings).unwrap();
            findings
        };
        assert!(findings_with("lease.rs", "").is_empty());
        assert_eq!(findings_with("watch.rs", "").len(), 2);
        let findings = findings_with("main.rs", "mod lease;\n// mod watch;\n");
        assert!(matches!(&findings[..], [finding] if finding.ends_with("`mod watch;`")));
        assert!(findings_with("main.rs", "mod lease;\nmod watch;\n").is_empty());
    }
}
