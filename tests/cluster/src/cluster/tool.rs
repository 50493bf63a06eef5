//! Runs `etcdctl` and `etcdutl` while clients continue to use the cluster.

use std::{fs::OpenOptions, io::Write, os::unix::process::CommandExt};

use anyhow::{Context, Result, ensure};

use super::Cluster;
use crate::{binary::Binary, ledger::Claim, process};

#[derive(Clone, Debug)]
pub struct Output {
    /// Whether it exited with 0.
    pub succeeded: bool,
    pub stdout: String,
    /// The command line, both outputs and the exit status.
    pub transcript: String,
}

impl Output {
    pub(crate) fn of(line: &str, output: &std::process::Output) -> Output {
        Output {
            succeeded: output.status.success(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            transcript: format!("$ {line}\n{}[{}]\n", process::all_output(output), output.status),
        }
    }

    /// Fails with the transcript unless the command succeeded.
    pub fn success(self) -> Result<Output> {
        ensure!(self.succeeded, "a command failed:\n{}", self.transcript);
        Ok(self)
    }

    /// Returns the word after the first occurrence of `text` in the standard output.
    pub fn word_after(&self, text: &str) -> Result<&str> {
        let rest = self.stdout.split_once(text).map(|(_, rest)| rest);
        let word = rest.and_then(|rest| rest.split_whitespace().next());
        let word = word.with_context(|| format!("{text:?} is missing in:\n{}", self.transcript))?;
        Ok(word.trim_end_matches(['.', ',']))
    }
}

impl Cluster {
    /// Runs a binary with the space-separated `words` and further `flags`, and appends the
    /// transcript to `tools.log`. A command that panics, stalls or is killed is an error.
    pub async fn tool(&self, binary: &Binary, words: &str, flags: &[String]) -> Result<Output> {
        let mut command = process::command(&binary.path);
        command.arg0("oxetcd").args(words.split(' ')).args(flags);
        let raw = process::run_async(command, b"").await?;
        let output = Output::of(&format!("{words} {}", flags.join(" ")), &raw);
        let log =
            OpenOptions::new().create(true).append(true).open(self.directory.join("tools.log"));
        log?.write_all(output.transcript.as_bytes())?;

        self.ledger.checked(Claim::Commands, 1);
        let crashed = raw.status.code().is_none() || output.transcript.contains("panicked at");
        ensure!(!crashed, "a command crashed:\n{}", output.transcript);
        Ok(output)
    }

    /// Returns the flags with which a tool reaches these members as a client.
    pub fn client_flags(&self, slots: &[usize]) -> Vec<String> {
        let urls: Vec<&str> = slots.iter().map(|&slot| self.members[slot].client_url()).collect();
        let mut flags = vec![format!("--endpoints={}", urls.join(","))];
        if let Some(all) = &self.certificates {
            let user = all.pair("user");
            let files = [("cacert", all.ca("client")), ("cert", user.cert), ("key", user.key)];
            flags.extend(files.map(|(flag, file)| format!("--{flag}={}", file.display())));
        }
        flags
    }

    /// Returns the `--data-dir` flag of a member.
    pub fn data_dir_flag(&self, slot: usize) -> String {
        format!("--data-dir={}", self.members[slot].data_dir().display())
    }

    /// Returns the value of `--initial-cluster` for these members.
    pub fn initial_cluster(&self, slots: &[usize]) -> String {
        let entries: Vec<_> =
            slots.iter().map(|&slot| self.members[slot].initial_entry()).collect();
        entries.join(",")
    }
}
