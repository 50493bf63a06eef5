//! Circles of imports: files of one crate that cannot be understood one at a time, because each
//! leads to all others.
//!
//! An import is a path in production code (`use` or written out) to something that another file
//! defines. Declaring a module is none, and neither is exporting what a module below has.

mod modules;
mod open_fields;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Context, Result};

use self::modules::Modules;
use crate::shell::root;

/// Files that may import each other in one circle.
const LIMIT: usize = 5;

/// Crates above the limit, each with the size of its largest circle. Rows only shrink.
const ABOVE: &[(&str, usize)] = &[];

/// Names that one file takes from another, by the two files.
type Imports = BTreeMap<(String, String), BTreeSet<String>>;

/// Reports every crate whose largest circle is not what it may be, and open fields of much imported structs.
pub(crate) fn check(findings: &mut Vec<String>) -> Result<()> {
    let crates = crates()?;
    findings.extend(open_fields::judge(&crates, open_fields::VALUES));
    for (name, roots) in &crates {
        let imports = &roots.iter().flat_map(Modules::imports).collect();
        let allowed = ABOVE.iter().find(|row| row.0 == name).map(|row| row.1);
        findings.extend(judge(name, &circles(imports), allowed));
    }
    for (gone, _) in ABOVE.iter().filter(|row| crates.iter().all(|(name, _)| name != row.0)) {
        findings.push(format!("xtask/src/circles.rs: `ABOVE` has a row of {gone}, which is gone"));
    }
    Ok(())
}

/// Prints all circles of three files or more, each with its imports.
pub(crate) fn print() -> Result<()> {
    for (name, roots) in crates()? {
        let imports = roots.iter().flat_map(Modules::imports).collect();
        for circle in circles(&imports).iter().filter(|circle| circle.len() > 2) {
            println!("{name}: {} files in one circle", circle.len());
            show(&imports, circle);
        }
    }
    Ok(())
}

/// Prints the imports within a circle, and how large the largest circle is without each.
fn show(imports: &Imports, circle: &BTreeSet<String>) {
    let mut inside = imports.clone();
    inside.retain(|(from, to), _| circle.contains(from) && circle.contains(to));
    for (edge, names) in &inside {
        let mut cut = inside.clone();
        cut.remove(edge);
        let left = circles(&cut).first().map_or(1, BTreeSet::len);
        let gain =
            if left < circle.len() { format!("  [without it: {left}]") } else { String::new() };
        let names = names.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        println!("  {} -> {}: {names}{gain}", edge.0, edge.1);
    }
}

/// What is wrong with a crate's largest circle.
fn judge(name: &str, circles: &[BTreeSet<String>], allowed: Option<usize>) -> Option<String> {
    let empty = BTreeSet::new();
    let largest = circles.first().unwrap_or(&empty);
    let size = largest.len();
    let row = "in `ABOVE` of xtask/src/circles.rs";
    match allowed {
        Some(allowed) if size <= LIMIT && allowed > size => Some(format!(
            "crates/{name}: no circle of imports is above {LIMIT} files any more; remove its row {row}"
        )),
        Some(allowed) if size < allowed => Some(format!(
            "crates/{name}: the largest circle of imports has {size} files; write {size} for \
             {allowed} {row}"
        )),
        allowed if size > allowed.unwrap_or(LIMIT) => Some(format!(
            "crates/{name}: {size} files import each other in one circle, {} may; move what two of \
             them share to a file that imports neither (`cargo xtask tidy --circles` lists the \
             imports): {}",
            allowed.unwrap_or(LIMIT),
            largest.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
        )),
        _ => None,
    }
}

/// The modules of the library and the program of every crate, by its name.
fn crates() -> Result<Vec<(String, Vec<Modules>)>> {
    let mut folders = vec![root().join("crates")];
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        if !folder.join("Cargo.toml").exists() {
            for entry in fs::read_dir(&folder).with_context(|| format!("list {folder:?}"))? {
                folders.extend(Some(entry?.path()).filter(|path| path.is_dir()));
            }
            continue;
        }
        let sources = folder.join("src");
        let mut roots = Vec::new();
        for start in ["lib.rs", "main.rs"] {
            if sources.join(start).exists() {
                let read = |file: &str| fs::read_to_string(sources.join(file)).ok();
                roots.push(Modules::read(start, &read)?);
            }
        }
        found.push((folder.file_name().unwrap_or_default().to_string_lossy().into_owned(), roots));
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(found)
}

/// Sets of files that all lead to each other, the largest first.
fn circles(imports: &Imports) -> Vec<BTreeSet<String>> {
    let mut next: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (from, to) in imports.keys() {
        next.entry(from).or_default().push(to);
    }
    let reached: BTreeMap<&str, BTreeSet<&str>> =
        next.keys().map(|file| (*file, reach(file, &next))).collect();
    let mut circles = BTreeSet::new();
    for (file, to) in &reached {
        let back = |other: &&&str| reached.get(**other).is_some_and(|to| to.contains(file));
        let circle: BTreeSet<String> = to.iter().filter(back).map(ToString::to_string).collect();
        if circle.len() > 1 {
            circles.insert(circle);
        }
    }
    let mut circles: Vec<_> = circles.into_iter().collect();
    circles.sort_by_key(|circle| std::cmp::Reverse(circle.len()));
    circles
}

/// Every file that a file leads to.
fn reach<'a>(file: &'a str, next: &BTreeMap<&'a str, Vec<&'a str>>) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut open = vec![file];
    while let Some(file) = open.pop() {
        for to in next.get(file).into_iter().flatten() {
            if reached.insert(*to) {
                open.push(to);
            }
        }
    }
    reached
}
