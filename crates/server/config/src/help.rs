//! The output of `--help` and `--version`.

use std::sync::OnceLock;

use crate::flags::{self, Flag, Group, Status};
use crate::gates::{GATES, Stage};
use crate::settings::Config;

/// The maximum width of a line of help text, including its indentation.
const WIDTH: usize = 100;

/// The forms of the command, printed on stderr with the help and after a usage error.
pub(crate) const USAGE: &str = "\
Usage:

  etcd [flags]
    Start a server.

  etcd --version
    Print the version.

  etcd -h | --help
    Print this help.

  etcd --config-file FILE
    Start a server from a YAML or JSON configuration file, ignoring other flags and environment
    variables. In the file, a duration without a unit is a number of nanoseconds.

";

/// Returns the help of every flag, with its default, by group.
pub(crate) fn flags_help() -> String {
    let mut out = String::new();
    let mut group = None;
    for flag in flags::all().filter(|flag| flag.group != Group::Older) {
        if group.replace(flag.group) != Some(flag.group) {
            out += &format!("\n{}:\n", flag.group.title());
        }
        out += &format!("  --{} '{}'\n", flag.name, default(flag));
        let text = match flag.status {
            Status::Supported(note) => format!("{} {note}", flag.help),
            Status::Harmless(note) => format!("{} No effect: {note}", flag.help),
            Status::Extension | Status::Alias => format!("{} (oxetcd only)", flag.help),
        };
        write_wrapped(&mut out, "    ", &text);
        if flag.name == "feature-gates" {
            write_gates(&mut out);
        }
    }
    out + "\nCAUTION: unsafe flags can break the guarantees of the consensus protocol.\n\n"
}

/// Returns the default of a flag as the documentation shows it.
pub(crate) fn default(flag: &Flag) -> String {
    match flag.name {
        "data-dir" => "${name}.etcd".to_string(),
        "backend-bbolt-freelist-type" => "map".to_string(),
        _ => flag.shown(&mut Config::default()),
    }
}

fn write_wrapped(out: &mut String, indent: &str, text: &str) {
    let mut line = String::new();
    for word in text.split_whitespace() {
        if indent.len() + line.len() + word.len() > WIDTH {
            *out += &format!("{indent}{}\n", std::mem::take(&mut line).trim_end());
        }
        line += word;
        line.push(' ');
    }
    *out += &format!("{indent}{}\n", line.trim_end());
}

fn write_gates(out: &mut String) {
    for gate in GATES {
        let stage = if gate.stage == Stage::Alpha { "ALPHA" } else { "BETA" };
        *out += &format!("    {}=true|false ({stage} - default={})\n", gate.name, gate.default);
        write_wrapped(out, "      ", gate.help);
    }
}

/// Returns the output of `--version`, which has the same four lines as etcd's.
pub(crate) fn version() -> String {
    format!(
        "etcd Version: {}\nGit SHA: {}\nGo Version: none (oxetcd {}, rustc)\nGo OS/Arch: {}/{}\n",
        api::version::SERVER,
        git_sha(),
        OXETCD_VERSION,
        go_os(),
        go_arch(),
    )
}

/// The version of oxetcd itself. etcd's clients read [`api::version::SERVER`] instead.
pub const OXETCD_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that was built. The binary sets it, so that no library depends on it at compile time.
pub static GIT_SHA: OnceLock<&str> = OnceLock::new();

/// Returns the commit that was built, or `unknown`.
pub fn git_sha() -> &'static str {
    GIT_SHA.get().unwrap_or(&"unknown")
}

/// Returns the operating system's name in Go (`GOOS`).
pub fn go_os() -> &'static str {
    match std::env::consts::OS {
        "macos" => "darwin",
        os => os,
    }
}

/// Returns the CPU architecture's name in Go (`GOARCH`).
pub fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        arch => arch,
    }
}
