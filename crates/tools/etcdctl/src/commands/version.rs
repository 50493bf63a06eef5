//! `version`.

use go_flags::{Command, Group, Invocation, exit::Outcome};

use crate::session::say;

/// `version`.
pub(crate) static COMMAND: Command =
    Command::new("version", "Prints the version", run).group(Group::Utility);

fn run(_: &Invocation) -> Outcome {
    say(format_args!("etcdctl version: {}", api::version::SERVER))?;
    say(format_args!("API version: {}", api_version()))
}

/// Major and minor number.
fn api_version() -> &'static str {
    let version = api::version::SERVER;
    version.rsplit_once('.').map_or(version, |(minor, _)| minor)
}
