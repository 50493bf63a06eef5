//! Tests the etcdctl commands that etcd lacks, on keys like those of a Kubernetes cluster: the
//! shell, decoded values, history and diff.
//!
//! The output is compared with the session in `docs/operate/shell.md` and the commands in
//! `transcripts/exploring.txt`. `UPDATE=1 cargo test -p conformance exploring::` records both
//! again. `OXETCD_BIN` may select a real etcd as the server, but the client is always oxetcd's.

mod objects;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use conformance::{
    member::Member,
    tool::{etcdctl, printed},
};

async fn cluster() -> Result<Member> {
    let member = Member::under_test(&[]).await;
    for (key, value) in objects::puts() {
        let output = etcdctl(&member, &["put", &key], &value)?;
        ensure!(output.status.success(), "put {key}: {}", printed(&output));
    }
    Ok(member)
}

fn below_repository(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Compares the recorded part of a file with the actual output. With `UPDATE`, rewrites that part
/// instead.
fn compare_or_record(path: PathBuf, recorded: &str, printed: &str, whole: &str) -> Result<()> {
    if std::env::var_os("UPDATE").is_some() {
        return Ok(std::fs::write(path, whole.replacen(recorded, printed, 1))?);
    }
    assert_eq!(recorded, printed, "{}", path.display());
    Ok(())
}

#[tokio::test]
async fn the_session_of_the_documentation() -> Result<()> {
    let member = cluster().await?;
    let path = below_repository("docs/operate/shell.md");
    let text = std::fs::read_to_string(&path).context("read docs/operate/shell.md")?;
    let (_, rest) = text.split_once("```console\n").context("a recording")?;
    let (recorded, _) = rest.split_once("```").context("the recording's end")?;
    let lines = recorded.lines().filter_map(|line| {
        line.starts_with("etcd ").then(|| line.split_once("> ").map(|(_, typed)| typed))?
    });
    let lines: Vec<_> = lines.collect();
    ensure!(lines.len() > 10, "the recording has no lines that begin with a prompt");
    let output = etcdctl(&member, &["shell", "--echo"], lines.join("\n").as_bytes())?;
    compare_or_record(path, recorded, &printed(&output), &text)
}

#[tokio::test]
async fn commands_print_what_was_recorded() -> Result<()> {
    let member = cluster().await?;
    let path = below_repository("tests/conformance/transcripts/exploring.txt");
    let recorded = std::fs::read_to_string(&path).context("read the transcript")?;
    let mut found = String::new();
    for line in recorded.lines().filter(|line| line.starts_with("$ ")) {
        let words = words(&line[2..]);
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        let output = etcdctl(&member, &words, b"")?;
        found += &format!("{line}\n{}", printed(&output));
    }
    ensure!(!found.is_empty(), "a transcript has commands");
    compare_or_record(path, &recorded, &found, &recorded)
}

/// Splits a line at whitespace, except inside single quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (at, part) in line.split('\'').enumerate() {
        match at % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    words
}

#[tokio::test]
async fn the_shell_works_for_a_user_with_few_permissions() -> Result<()> {
    let member = cluster().await?;
    for line in [
        "user add root:r --interactive=false",
        "user add dev:d --interactive=false",
        "role add pods",
        "role grant-permission pods --prefix readwrite /registry/pods/",
        "user grant-role dev pods",
        "auth enable",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        let output = etcdctl(&member, &words, b"")?;
        ensure!(output.status.success(), "{line}: {}", printed(&output));
    }
    let shell = |user: &str, start: &str, lines: &str| -> Result<String> {
        let output = etcdctl(&member, &["--user", user, "shell", start, "-c", lines], b"")?;
        Ok(printed(&output))
    };
    let allowed = shell("dev:d", "/registry/pods", "ls shop; rev; etcdctl get /registry/pods/x")?;
    assert_eq!(allowed, "cart-8xk2p\nweb-2kfzl\nweb-9jq4t\ncurrent revision: 25\n");
    let denied = "Error: etcdserver: permission denied\nexit 1\n";
    assert_eq!(shell("dev:d", "/registry/pods", "ls ../secrets")?, denied);
    assert_eq!(shell("dev:d", "/registry/pods", "mv shop/web-2kfzl /x")?, denied);
    assert_eq!(shell("dev:d", "/registry/pods", "rm -f shop/web-2kfzl")?, "1 key deleted\n");
    // The shell still opens for a user who may not read the whole key space.
    let output = etcdctl(&member, &["--user", "dev:d", "shell", "-c", "pwd"], b"")?;
    assert_eq!(printed(&output), "(all keys)\n");
    Ok(())
}
