//! Runs the tests that `cargo test` ignores because they need more than Rust.
//!
//! Such a test is marked `#[ignore = "needs root and FUSE"]`, and fails if it is run without what
//! it needs. Each runs in a process of its own, from the executables that `cargo test --workspace`
//! builds.

mod needs;
pub(crate) mod rule;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Mutex,
    thread,
    time::Instant,
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use self::needs::{Need, Provided};
use crate::shell::{artifacts, capture, command};

/// A test executable, and the directory of its package, where Cargo would run it.
#[derive(Clone)]
struct Executable {
    path: PathBuf,
    directory: PathBuf,
}

struct Test {
    executable: Executable,
    name: String,
    needs: Vec<Need>,
}

/// Runs the ignored tests, and lists those that this machine cannot run.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let began = Instant::now();
    let mut is_strict = false;
    let mut packages = Vec::new();
    let mut filters = Vec::new();
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        match argument {
            "--strict" => is_strict = true,
            "-p" => packages.extend(["-p", arguments.next().context("-p needs a package")?]),
            flag if flag.starts_with('-') => bail!("unknown option {flag}"),
            filter => filters.push(filter),
        }
    }
    let mut tests = Vec::new();
    for executable in executables(&packages)? {
        tests.extend(executable.ignored_tests(&filters)?);
    }
    ensure!(!tests.is_empty(), "no ignored test matches");

    let mut provided = BTreeMap::new();
    for need in tests.iter().flat_map(|test| &test.needs) {
        provided.entry(*need).or_insert_with(|| need.provide());
    }
    let mut runnable = Vec::new();
    let mut impossible = Vec::new();
    for test in &tests {
        match test.command(&provided) {
            Ok(command) => runnable.push((test, command)),
            Err(error) => impossible.push(format!("NOT RUN {}: {error}", test.label())),
        }
    }
    let count = runnable.len();
    // A new mount namespace would keep the file systems of other tests mounted, so these tests run
    // last.
    let (last, first) =
        runnable.into_iter().partition(|(test, _)| test.needs.contains(&Need::MountNamespaces));
    let failed = [run_in_parallel(first), run_in_parallel(last)].concat();

    failed.iter().for_each(|label| println!("FAILED {label}"));
    impossible.iter().for_each(|line| println!("{line}"));
    println!(
        "ignored tests: {} passed, {} failed, {} not run, in {} s",
        count - failed.len(),
        failed.len(),
        impossible.len(),
        began.elapsed().as_secs()
    );
    ensure!(failed.is_empty(), "some tests failed");
    ensure!(!is_strict || impossible.is_empty(), "this machine cannot run all tests");
    Ok(())
}

/// Returns the test executables of some packages or of all, and builds those that are out of date.
fn executables(packages: &[&str]) -> Result<Vec<Executable>> {
    let mut build = command("cargo");
    build.args(["test", "--no-run", "--quiet"]);
    build.args(if packages.is_empty() { &["--workspace"] } else { packages });
    let tests = artifacts(build.stderr(Stdio::inherit()))?
        .into_iter()
        .filter(|artifact| artifact["profile"]["test"] == true);
    let executable = |artifact: Value| {
        let directory = Path::new(artifact["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Executable { path: artifact["executable"].as_str()?.into(), directory })
    };
    Ok(tests.filter_map(executable).collect())
}

impl Executable {
    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.directory).env("CARGO_MANIFEST_DIR", &self.directory);
        command
    }

    fn ignored_tests(&self, filters: &[&str]) -> Result<Vec<Test>> {
        let listed = capture(self.command().args(["--list", "--ignored"]).args(filters))?;
        let test = |name: &str| {
            // The list has no reasons, but a run that ignores the test prints its reason.
            let output = capture(self.command().args(["--color=never", "--exact", name]))?;
            let reason = output.lines().find_map(|line| line.split_once(" ... ignored, "));
            let needs = Need::parse(reason.map_or("", |(_, reason)| reason));
            let needs = needs.with_context(|| format!("test {name}"))?;
            Ok(Test { executable: self.clone(), name: name.to_owned(), needs })
        };
        listed.lines().filter_map(|line| line.strip_suffix(": test")).map(test).collect()
    }
}

impl Test {
    fn label(&self) -> String {
        let package = self.executable.directory.file_name().unwrap_or_default();
        format!("{} {}", package.display(), self.name)
    }

    /// Returns the command that runs the test, or an error that names the need that is not met.
    fn command(&self, provided: &BTreeMap<Need, Result<Provided>>) -> Result<Command> {
        let mut command = self.executable.command();
        command.args(["--ignored", "--color=never", "--exact", &self.name]);
        for need in &self.needs {
            match &provided[need] {
                Ok(provided) => command.envs(provided.environment.clone()),
                Err(error) => bail!("needs {}: {error:#}", need.name()),
            };
        }
        Ok(command)
    }
}

/// Runs one test for each core at a time, because these tests load the machine, and
/// returns the labels of those that failed.
fn run_in_parallel(tests: Vec<(&Test, Command)>) -> Vec<String> {
    let queue = Mutex::new(tests.into_iter());
    let next = || queue.lock().expect("no thread panics").next();
    let work = || {
        let failed = std::iter::from_fn(next).filter_map(|(test, command)| {
            let label = test.label();
            (!passes(&label, command)).then_some(label)
        });
        failed.collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let count = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("no thread panics")).collect()
    })
}

/// Runs one test and prints its result, with its output if it failed.
fn passes(label: &str, mut command: Command) -> bool {
    let began = Instant::now();
    let (succeeded, output) = match command.output() {
        Ok(output) => (output.status.success(), [output.stdout, output.stderr].concat()),
        Err(error) => (false, error.to_string().into_bytes()),
    };
    let output = String::from_utf8_lossy(&output);
    let seconds = began.elapsed().as_secs_f64();
    let passed = succeeded && output.contains("test result: ok. 1 passed");
    match passed {
        true => println!("ok     {seconds:5.1} s  {label}"),
        false => println!("FAILED {seconds:5.1} s  {label}\n{output}"),
    }
    passed
}
