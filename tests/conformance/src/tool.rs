//! Our etcdctl, run against a member.

use std::{path::PathBuf, process::Output};

use anyhow::Result;
use cluster::process::{self, PATIENT_ETCDCTL};

use crate::member::Member;

/// The executable of this build, whatever the one under test is.
pub fn oxetcd() -> Result<PathBuf> {
    cluster::binary::current_build()
}

/// Runs etcdctl with these words and this input.
pub fn etcdctl(member: &Member, words: &[&str], input: &[u8]) -> Result<Output> {
    let mut command = process::command(oxetcd()?);
    command.args(["ctl", "--endpoints", &member.client_url()]).args(words).envs(PATIENT_ETCDCTL);
    process::run(&mut command, input)
}

/// What a command printed, errors and exit code included.
pub fn printed(output: &Output) -> String {
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    // The client's log has times in it.
    text.extend(errors.lines().filter(|line| !line.starts_with('{')).map(|l| format!("{l}\n")));
    match output.status.code() {
        Some(0) => {}
        code => text += &format!("exit {}\n", code.unwrap_or(-1)),
    }
    text
}
