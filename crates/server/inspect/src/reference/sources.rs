//! Reads the texts of errors from the product's source, because services build them in place.

use std::{fs, path::Path};

/// The directories in `crates` whose code fails the requests of clients.
const SERVING: [&str; 7] = [
    "server/client-api",
    "server/console",
    "server/daemon",
    "server/member-runtime",
    "state/apply",
    "state/auth",
    "state/watch",
];

/// A string that begins like this is an error for a client.
const PREFIXES: [&str; 4] = ["\"etcdserver: ", "\"oxetcd: ", "\"mvcc: ", "\"auth: "];

/// These functions take a code and a text.
const CONSTRUCTORS: [&str; 3] = ["failure(", "RpcError::new(", "ApplyError::new("];

/// Returns the code of each Rust file below a directory of `crates`, apart from tests.
pub(super) fn below(dir: &str) -> Vec<String> {
    let mut sources = Vec::new();
    let mut dirs = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(dir)];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if name.contains("test") || name == "reference" {
                continue;
            }
            if path.is_dir() {
                dirs.push(path);
            } else if name.ends_with(".rs") {
                sources.push(code(&fs::read_to_string(path).unwrap()));
            }
        }
    }
    sources
}

/// Drops comments, assertions and unit tests. It joins the lines of each string, and makes the
/// quotes in it single.
fn code(file: &str) -> String {
    let product = file.split("#[cfg(test)]\nmod tests {").next().unwrap_or(file);
    let is_kept = |line: &&str| !line.starts_with("//") && !line.starts_with("assert!(");
    let lines = product.lines().map(str::trim_start).filter(is_kept);
    lines.collect::<Vec<_>>().join("\n").replace("\\\n", "").replace("\\\"", "'")
}

/// Returns the format strings of the errors that clients can get. It misses a text that has no
/// prefix and is also made by another function than the one that gives it a code.
pub(super) fn errors_for_clients() -> Vec<String> {
    let mut errors = Vec::new();
    for source in SERVING.into_iter().flat_map(below) {
        errors.extend(errors_in(&source).into_iter().map(str::to_owned));
    }
    errors
}

fn errors_in(source: &str) -> Vec<&str> {
    let mut errors = Vec::new();
    for prefix in PREFIXES {
        errors.extend(source.match_indices(prefix).filter_map(|(at, _)| literal(&source[at..])));
    }
    for constructor in CONSTRUCTORS {
        errors.extend(source.match_indices(constructor).filter_map(|(at, _)| argument(source, at)));
    }

    // A string such as "oxetcd: {why}" only passes another error on.
    let is_word = |word: &&str| !word.contains(['{', ':']);
    errors.retain(|error| error.split_whitespace().filter(is_word).count() > 1);
    errors
}

/// Returns the text that the call at this position gets, directly or through a name.
fn argument(source: &str, at: usize) -> Option<&str> {
    let (code, text) = source[at..].split_once(',')?;
    // The v2 API has HTTP statuses, and its own errors.
    if !code.contains("Code::") || code.contains("StatusCode") || code.contains(')') {
        return None;
    }
    if let Some(text) = literal(text) {
        return Some(text);
    }

    let name = unwrapped(text).split(|it: char| !it.is_alphanumeric() && it != '_').next()?;
    let variable = source[..at].rsplit_once(&format!("let {name} ="));
    let constant = source.split_once(&format!("const {name}: &str ="));
    literal(variable.or(constant)?.1)
}

/// Returns the string that an expression begins with.
fn literal(expression: &str) -> Option<&str> {
    unwrapped(expression).strip_prefix('"')?.split('"').next()
}

fn unwrapped(expression: &str) -> &str {
    let expression = expression.trim_start().trim_start_matches("std::borrow::");
    expression.trim_start_matches("Cow::Borrowed(").trim_start_matches("format!(").trim_start()
}

#[test]
fn each_way_to_give_an_error_its_text_is_found() {
    let file = r#"
        const OFF: &str = "it is off";
        // failure(Code::Unknown, "a comment")
        fn f() {
            let why = format!("{n} is \
                               too large");
            [failure(Code::Unknown, why), failure(Code::Unknown, OFF), g("mvcc: it is gone")];
            RpcError::new(Code::Unknown, "a \"quoted\" word".into());
            failure(Code::Unknown, format!("oxetcd: {error}"))
        }"#;
    let expected = ["mvcc: it is gone", "{n} is too large", "it is off", "a 'quoted' word"];
    assert_eq!(errors_in(&code(file)), expected);
}
