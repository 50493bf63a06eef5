//! Builds and runs commands in the root of the project.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// The variable with the path of Cargo's messages from a build of the whole workspace. `.ci/run`
/// sets it, so that its parts do not wait for each other in Cargo.
const BUILT: &str = "OXETCD_BUILT";

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the root").to_owned()
}

/// Returns a command that runs in the root of the project.
pub(crate) fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    command
}

/// Builds a program of the test packages, and returns a command that runs it.
pub(crate) fn test_program(name: &str) -> Result<Command> {
    // Selecting a test as well gives the dependencies the features that `cargo test --workspace`
    // gives them, so that Cargo reuses that build.
    program(name, &["--workspace", "--test", "binary"])
}

/// Builds a program with Cargo's options that select its package, and returns a command that runs
/// it.
pub(crate) fn program(name: &str, selection: &[&str]) -> Result<Command> {
    let mut build = command("cargo");
    build.args(["build", "--quiet", "--bin", name]).args(selection);
    executable(&mut build, name).map(command)
}

/// Runs a Cargo build, and returns the path of one of its programs.
fn executable(build: &mut Command, name: &str) -> Result<PathBuf> {
    let program = artifacts(build)?
        .into_iter()
        .filter(|artifact| artifact["target"]["name"] == name)
        .filter(|artifact| artifact["profile"]["test"] == false)
        .find_map(|artifact| artifact["executable"].as_str().map(PathBuf::from));
    program.with_context(|| format!("Cargo did not build the program {name}"))
}

/// Runs a Cargo build, and returns its JSON messages, which describe the built files. If [`BUILT`]
/// is set, it builds nothing and returns the messages in that file.
pub(crate) fn artifacts(build: &mut Command) -> Result<Vec<Value>> {
    let messages = match std::env::var_os(BUILT) {
        Some(file) => fs::read_to_string(&file)
            .with_context(|| format!("read {}, which {BUILT} names", file.display()))?,
        None => capture(build.arg("--message-format=json-render-diagnostics"))?,
    };
    Ok(messages.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Builds `oxetcd` or `sim` with the profile `optimized`, and returns the path of the program.
pub(crate) fn build_optimized(name: &str) -> Result<PathBuf> {
    // With both packages selected, the two programs share one build of their dependencies.
    let mut build = command("cargo");
    build.args(["build", "--profile", "optimized", "-p", "oxetcd", "-p", "sim", "--bin", name]);
    executable(build.stderr(Stdio::inherit()), name)
}

/// Returns the binary that `OXETCD_BIN` names, or else an optimized build.
pub(crate) fn oxetcd_under_test() -> Result<PathBuf> {
    match std::env::var_os("OXETCD_BIN") {
        Some(binary) => Ok(binary.into()),
        None => build_optimized("oxetcd"),
    }
}

/// Prints and runs a command, and returns an error unless it succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    println!("$ {}", display(command));
    let status = command.status().with_context(|| format!("start {}", display(command)))?;
    ensure!(status.success(), "{} ended with {status}", display(command));
    Ok(())
}

/// Runs a command and returns its standard output.
pub(crate) fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("start {}", display(command)))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{} ended with {}: {errors}", display(command), output.status);
    }
    String::from_utf8(output.stdout).context("output is not UTF-8")
}

fn display(command: &Command) -> String {
    let args = command.get_args().map(|arg| arg.to_string_lossy());
    let program = command.get_program().to_string_lossy();
    std::iter::once(program).chain(args).collect::<Vec<_>>().join(" ")
}
