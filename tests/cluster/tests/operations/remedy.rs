//! Follows the doctor's advice word for word: the commands in a remedy are passed to a shell
//! unchanged.

use anyhow::{Context, Result, ensure};
use cluster::{
    advice::{self, Shell},
    cluster::patiently,
};

use super::Ctl;

/// The password of root in tests with authentication. No output may contain it.
pub(crate) const PASSWORD: &str = "s3cr3t";

/// The commands in the remedy of one finding.
pub(crate) struct Remedy {
    commands: Vec<String>,
    shell: Shell,
}

impl Ctl {
    /// Runs the doctor until it reports `code`, and returns that finding's remedy.
    pub(crate) async fn remedy(&self, code: &str) -> Result<Remedy> {
        self.remedy_with(code, &[]).await
    }

    /// Like [`Ctl::remedy`], in a shell that has these variables.
    pub(crate) async fn remedy_with(
        &self,
        code: &str,
        variables: &[(&str, &str)],
    ) -> Result<Remedy> {
        let mut shell = Shell::new()?;
        shell.environment = variables.iter().map(|&(a, b)| (a.to_owned(), b.to_owned())).collect();

        // A member that responds too late changes the remedy, so the timeout is short only where
        // the doctor has to wait for a member that is down or cut off.
        let timeout =
            if ["down", "no-quorum", "removed-member"].contains(&code) { "3s" } else { "30s" };
        let attempt = async || {
            let doctor = format!("doctor -w json --command-timeout {timeout}");
            let output = self.run(&doctor, variables).await?;
            let text = String::from_utf8(output.stdout)?;
            assert!(!text.contains(PASSWORD), "{text}");
            let findings: Vec<serde_json::Value> =
                serde_json::from_str(&text).context(text.clone())?;
            let finding = findings.iter().find(|finding| finding["code"] == code);
            let finding = finding.with_context(|| format!("no finding {code} in {text}"))?;
            println!("{code}: {}; {}", finding["problem"], finding["remedy"]);
            let remedy = finding["remedy"].as_str().context("no remedy")?;
            let commands = advice::commands(remedy);
            ensure!(!commands.is_empty(), "no command in {finding}");
            Ok(commands)
        };
        Ok(Remedy { commands: patiently(attempt).await?, shell })
    }
}

impl Remedy {
    /// Runs the commands in order, types `typed` into each, and returns what they printed. A
    /// command is repeated if it fails, because a cluster rejects membership changes for seconds
    /// after a start.
    pub(crate) async fn follow(&self, typed: &str) -> Result<String> {
        let mut printed = String::new();
        for line in &self.commands {
            let attempt = async || self.shell.run(line, typed).await?.success();
            printed += &patiently(attempt).await?.stdout;
        }
        Ok(printed)
    }

    /// Removes the last command and returns it, for a remedy that has a manual step before it.
    pub(crate) fn split_last(&mut self) -> Result<Remedy> {
        let commands = vec![self.commands.pop().context("no command")?];
        let mut shell = Shell::new()?;
        shell.environment.clone_from(&self.shell.environment);
        Ok(Remedy { commands, shell })
    }

    /// Returns the path of a file that a command has written to its working directory.
    pub(crate) fn file(&self, name: &str) -> std::path::PathBuf {
        self.shell.file(name)
    }
}
