//! `version`: prints the versions of etcdctl and of the API.

use go_flags::{Command, Group, Invocation, exit::Outcome};

use crate::session::print_line;

pub(crate) static COMMAND: Command =
    Command::new("version", "Prints the version", run).group(Group::Utility);

fn run(_: &Invocation) -> Outcome {
    print_line(format_args!("etcdctl version: {}", api::version::SERVER))?;
    print_line(format_args!("API version: {}", api_version()))
}

/// Returns the major and minor version.
fn api_version() -> &'static str {
    let version = api::version::SERVER;
    version.rsplit_once('.').map_or(version, |(minor, _)| minor)
}
