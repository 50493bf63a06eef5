//! Checks that the tests in the table of features exist, and that every RPC is listed.

use std::fs;

use anyhow::{Context, Result};

use crate::shell::root;

/// Checks the references of the form `path::test_name` and the RPCs of the proto files, in
/// COMPAT.md and the table of features.
pub(crate) fn check(findings: &mut Vec<String>) -> Result<()> {
    let read =
        |page: &str| fs::read_to_string(root().join(page)).with_context(|| format!("read {page}"));
    for page in ["COMPAT.md", "docs/internals/features.md"] {
        let text = read(page)?;
        for (file, test) in references(&text) {
            let Ok(source) = fs::read_to_string(root().join(&file)) else {
                findings.push(format!("{page} names {file}, which does not exist"));
                continue;
            };
            if !test.is_empty() && !source.contains(&format!("fn {test}")) {
                findings.push(format!("{page} names {file}::{test}, which does not exist"));
            }
        }

        for method in methods()? {
            if !text.contains(&format!("`{method}`")) {
                findings.push(format!("{page} does not list the method {method}"));
            }
        }
    }
    Ok(())
}

/// Returns the file and the test of each reference in backticks in a table row.
fn references(text: &str) -> Vec<(String, String)> {
    let rows = text.lines().filter(|line| line.starts_with('|'));
    let quoted = rows.flat_map(|row| row.split('`').skip(1).step_by(2));
    quoted
        .filter(|quoted| quoted.contains(".rs"))
        .map(|quoted| {
            let (file, test) = quoted.split_once("::").unwrap_or((quoted, ""));
            (file.to_owned(), test.to_owned())
        })
        .collect()
}

/// Returns every RPC as `Service.Method`.
fn methods() -> Result<Vec<String>> {
    let mut methods = Vec::new();
    for file in ["etcdserverpb", "v3lockpb", "v3electionpb", "health"] {
        let path = root().join(format!("crates/api/proto/{file}.proto"));
        let text = fs::read_to_string(&path).with_context(|| format!("read {path:?}"))?;
        let mut service = "";
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("service ") {
                service = rest.trim_end_matches(" {");
            } else if let Some(rest) = line.trim().strip_prefix("rpc ") {
                let method = rest.split('(').next().unwrap_or_default();
                methods.push(format!("{service}.{method}"));
            }
        }
    }
    Ok(methods)
}
