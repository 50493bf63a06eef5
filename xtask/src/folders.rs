//! The dependency rule of ARCHITECTURE.md: a crate uses only crates of its own directory and of
//! earlier ones.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{
    features,
    shell::{capture, command, root},
};

/// The directories of the workspace. Each may depend on those before it.
const ORDER: &[&str] = &[
    "crates/api",
    "crates/compat",
    "crates/storage",
    "crates/state",
    "crates/consensus",
    "crates/diagnostics",
    "crates/net",
    "crates/client",
    "crates/recovery",
    "crates/server",
    "crates/tools",
    "crates/oxetcd",
    "crates/testing",
    "tests",
    "tools",
    "xtask",
];

/// The crates of `crates/testing` that every crate may use. They depend on nothing.
const OPEN_TO_ALL: &[&str] = &["interleave", "mutants", "test-ports"];

/// The crates that the simulator runs. They may not use a clock, a thread, a socket or a file.
const DETERMINISTIC: &[&str] = &[
    "crates/storage",
    "crates/state",
    "crates/consensus",
    "crates/recovery/backup",
    "crates/recovery/export",
    "crates/recovery/repair",
];

/// Libraries that perform I/O or read the clock, which deterministic crates may not depend on.
const IO_LIBRARIES: &[&str] = &["hyper", "prometheus", "tokio", "tonic", "tracing"];

/// Libraries that one crate hides from all others: the library, and that crate.
const HIDDEN: &[(&str, &str)] = &[("raft", "raft-node"), ("heed", "backend")];

/// A crate of the workspace.
pub(crate) struct Crate {
    pub(crate) name: String,
    /// Its directory, relative to the root of the workspace.
    pub(crate) path: PathBuf,
    /// The names of its dependencies, without those that only tests have.
    dependencies: Vec<String>,
}

impl Crate {
    /// Lists the crates of the workspace.
    pub(crate) fn all() -> Result<Vec<Crate>> {
        let arguments = ["metadata", "--no-deps", "--format-version", "1", "--locked"];
        let metadata = capture(command("cargo").args(arguments))?;
        let metadata: Value = serde_json::from_str(&metadata).context("parse cargo metadata")?;
        let packages = metadata["packages"].as_array().context("cargo listed no packages")?;
        packages.iter().map(|package| Crate::read(package).context("unexpected metadata")).collect()
    }

    fn read(package: &Value) -> Option<Crate> {
        let directory = Path::new(package["manifest_path"].as_str()?).parent()?;
        let dependencies = package["dependencies"].as_array()?;
        let is_opt_in = |it: &Value| package["name"] == "oxetcd" && it["name"] == features::CRATE;
        let shipped = dependencies.iter().filter(|it| it["kind"] != "dev" && !is_opt_in(it));
        Some(Crate {
            name: package["name"].as_str()?.to_owned(),
            path: directory.strip_prefix(root()).ok()?.to_owned(),
            dependencies: shipped.filter_map(|it| Some(it["name"].as_str()?.to_owned())).collect(),
        })
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        DETERMINISTIC.iter().any(|dir| self.path.starts_with(dir))
    }

    fn position(&self) -> Option<usize> {
        ORDER.iter().position(|dir| self.path.starts_with(dir))
    }

    /// Returns the reason why this crate may not use a dependency, if there is one.
    fn objection(&self, name: &str, crates: &[Crate]) -> Option<&'static str> {
        let Some(other) = crates.iter().find(|other| other.name == name) else {
            if HIDDEN.iter().any(|(library, owner)| *library == name && *owner != self.name) {
                return Some("another crate hides it");
            }
            let performs_io = self.is_deterministic() && IO_LIBRARIES.contains(&name);
            return performs_io.then_some("it is not deterministic");
        };
        let is_plain = ["crates/api", "crates/compat"].iter().any(|it| other.path.starts_with(it));
        if OPEN_TO_ALL.contains(&name) {
            None
        } else if other.position() > self.position() {
            Some("it is in a later folder")
        } else if self.is_deterministic() && !other.is_deterministic() && !is_plain {
            Some("it is not deterministic")
        } else {
            None
        }
    }
}

/// Reports every dependency that breaks a rule.
pub(crate) fn check(crates: &[Crate], findings: &mut Vec<String>) {
    for one @ Crate { name, .. } in crates {
        if one.position().is_none() {
            findings.push(format!("{name} is in none of the folders of xtask/src/folders.rs"));
            continue;
        }
        for dependency in &one.dependencies {
            if let Some(reason) = one.objection(dependency, crates) {
                findings.push(format!("{name} may not depend on {dependency}: {reason}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependencies_that_break_a_rule_are_reported() {
        let crates = [
            ("crates/state/mvcc", &["lease", "mutants", "tls", "tokio", "bytes"][..]),
            ("crates/state/lease", &[]),
            ("crates/net/tls", &["mvcc", "tokio", "heed"]),
            ("crates/recovery/backup", &["mvcc", "tls"]),
            ("crates/testing/mutants", &[]),
            ("crates/stray", &[]),
        ];
        let crates = crates.map(|(path, dependencies)| Crate {
            name: path.rsplit('/').next().unwrap().to_owned(),
            path: path.into(),
            dependencies: dependencies.iter().map(ToString::to_string).collect(),
        });
        let mut findings = Vec::new();
        check(&crates, &mut findings);
        let expected = [
            "mvcc may not depend on tls: it is in a later folder",
            "mvcc may not depend on tokio: it is not deterministic",
            "tls may not depend on heed: another crate hides it",
            "backup may not depend on tls: it is not deterministic",
            "stray is in none of the folders of xtask/src/folders.rs",
        ];
        assert_eq!(findings, expected);
    }
}
