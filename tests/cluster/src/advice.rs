//! Extracts the commands that a message suggests, and runs them unchanged in a shell.

use std::{os::unix::fs::symlink, path::PathBuf};

use anyhow::{Context, Result};
use serde_json::{Map, Value};

use crate::{binary::Binary, cluster::Output, process};

/// Returns the commands that a message suggests: the texts in backticks, and the command lines of
/// `etcdctl` and `etcdutl` that follow a colon or fill a line. Lines of a server log are decoded
/// first.
pub fn commands(message: &str) -> Vec<String> {
    let decode = |line: &str| match serde_json::from_str::<Map<String, Value>>(line) {
        Ok(fields) => fields.values().filter_map(Value::as_str).collect::<Vec<_>>().join("\n"),
        Err(_) => line.to_owned(),
    };
    let is_command =
        |text: &&str| ["etcdctl ", "etcdutl ", "ETCDCTL_"].iter().any(|it| text.starts_with(it));
    let mut found = Vec::new();
    for line in message.lines().map(decode).collect::<Vec<_>>().join("\n").lines() {
        if line.contains('`') {
            found.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        } else {
            let rests = line.match_indices(": ").map(|(at, _)| &line[at + 2..]);
            let mut rests = std::iter::once(line.trim_start()).chain(rests);
            found.extend(rests.find(is_command).map(str::to_owned));
        }
    }
    found
}

/// Returns the first suggested command that contains `words`.
pub fn command(message: &str, words: &str) -> Result<String> {
    let found = commands(message).into_iter().find(|line| line.contains(words));
    found.with_context(|| format!("no command with {words:?} in:\n{message}"))
}

/// An operator's shell, in which `etcdctl` and `etcdutl` are the binary under test.
pub struct Shell {
    directory: tempfile::TempDir,
    /// The variables that the operator has exported.
    pub environment: Vec<(String, String)>,
}

impl Shell {
    /// Creates a shell with an empty working directory.
    pub fn new() -> Result<Shell> {
        let directory = tempfile::tempdir()?;
        let binary = Binary::under_test()?;
        for tool in ["etcdctl", "etcdutl"] {
            symlink(binary.path.canonicalize()?, directory.path().join(tool))?;
        }
        Ok(Shell { directory, environment: Vec::new() })
    }

    /// Runs a command line, types `typed` into it, and prints the transcript.
    pub async fn run(&self, line: &str, typed: &str) -> Result<Output> {
        let mut shell = process::command("/bin/sh");
        shell.args(["-c", line]).current_dir(&self.directory).envs(self.environment.clone());
        shell.env("PATH", format!("{}:/usr/bin:/bin", self.directory.path().display()));
        // A command that times out may have taken effect, and would then fail when it is repeated.
        if !line.contains("--command-timeout") {
            shell.env("ETCDCTL_COMMAND_TIMEOUT", "60s");
        }
        let output = process::run_async(shell, format!("{typed}\n").as_bytes()).await?;
        let output = Output::of(line, &output);
        print!("{}", output.transcript);
        Ok(output)
    }

    /// Runs the first command in `message` that contains `words`.
    pub async fn follow(&self, message: &str, words: &str) -> Result<Output> {
        self.run(&command(message, words)?, "").await
    }

    /// Returns the path of a file in the working directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}
