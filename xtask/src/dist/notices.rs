//! Generates the third-party licence notices of a release from `Cargo.lock`.
//!
//! Licence files are collected from the whole source of each crate in the binary, so that those of
//! bundled C libraries, such as LMDB and AWS-LC, are included.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::binary::ARCHES;
use crate::shell::{capture, command};

/// The name of the file in images, archives and packages.
pub(super) const FILE: &str = "THIRD-PARTY-NOTICES";

/// The notices for code that is not in a crate.
const PREAMBLE: &str = include_str!("../../../packaging/notices.txt");
/// The licences that the preamble refers to, as Debian installs them.
const SYSTEM_LICENCES: [&str; 2] =
    ["/usr/share/common-licenses/LGPL-2.1", "/usr/share/common-licenses/MPL-2.0"];
/// A crate may come without a licence file if it offers one of these, whose texts are in this file.
const COMMON_LICENCES: [&str; 2] = ["Apache-2.0", "MIT"];
const LICENCE_FILE_PREFIXES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// Returns the text of the file.
pub(super) fn generate() -> Result<String> {
    let mut notices = format!("{PREAMBLE}{}", crates()?);
    for path in SYSTEM_LICENCES {
        let text = fs::read_to_string(path).with_context(|| format!("read {path}"))?;
        write!(notices, "\n{}\n\n{text}", "=".repeat(80))?;
    }
    Ok(notices)
}

/// Lists the crates, and then each distinct licence text once with the files that contain it.
fn crates() -> Result<String> {
    let mut list = "\nRust crates, with their licences and copyright holders:\n\n".to_owned();
    let mut texts = BTreeMap::<String, Vec<String>>::new();
    for (name, package) in linked_crates()? {
        let licence = package["license"].as_str();
        let licence = licence.with_context(|| format!("{name} declares no licence"))?;
        let authors = package["authors"].as_array().into_iter().flatten();
        let authors: String = authors.filter_map(Value::as_str).flat_map(|a| ["; ", a]).collect();
        writeln!(list, "{name}: {licence}{authors}")?;

        let manifest = Path::new(package["manifest_path"].as_str().context("no manifest path")?);
        let source = manifest.parent().context("a manifest is in a directory")?;
        let files = licence_files(source)?;
        let is_common = COMMON_LICENCES.iter().any(|common| licence.contains(common));
        ensure!(!files.is_empty() || is_common, "{name} ({licence}) has no licence file");
        for file in files {
            let text = String::from_utf8_lossy(&fs::read(&file)?).replace('\r', "");
            let place = format!("{name}: {}", file.strip_prefix(source)?.display());
            texts.entry(text.trim().to_owned()).or_default().push(place);
        }
    }
    let mut texts: Vec<_> = texts.into_iter().map(|(text, places)| (places, text)).collect();
    texts.sort();
    for (places, text) in texts {
        write!(list, "\n{}\n{}\n\n{text}\n", "=".repeat(80), places.join("\n"))?;
    }
    Ok(list)
}

/// Returns the metadata of the outside crates that the binary links, by `name vVERSION`.
fn linked_crates() -> Result<BTreeMap<String, Value>> {
    let mut tree = command("cargo");
    let mut metadata = command("cargo");
    tree.args(["tree", "--locked", "--package=oxetcd", "--edges=normal,no-proc-macro"]);
    tree.arg("--prefix=none");
    metadata.args(["metadata", "--locked", "--format-version=1"]);
    for arch in ARCHES {
        tree.arg(format!("--target={}-unknown-linux-gnu", arch.cpu));
        metadata.arg(format!("--filter-platform={}-unknown-linux-gnu", arch.cpu));
    }
    let tree = capture(&mut tree)?;
    let linked: BTreeSet<&str> = tree.lines().collect();
    let metadata: Value = serde_json::from_str(&capture(&mut metadata)?)?;
    let packages = metadata["packages"].as_array().context("the metadata has no packages")?;
    let outside = packages.iter().filter(|package| !package["source"].is_null());
    let named = outside.filter_map(|package| {
        let name = format!("{} v{}", package["name"].as_str()?, package["version"].as_str()?);
        linked.contains(name.as_str()).then(|| (name, package.clone()))
    });
    Ok(named.collect())
}

fn licence_files(directory: &Path) -> Result<Vec<PathBuf>> {
    // The REUSE convention names the files in this directory after their licences.
    let holds_licences = directory.ends_with("LICENSES");
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_dir() {
            files.extend(licence_files(&entry.path())?);
        } else if holds_licences
            || LICENCE_FILE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}
