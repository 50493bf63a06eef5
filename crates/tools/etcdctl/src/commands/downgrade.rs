//! `downgrade`: prepares a cluster for members of an older version.

use api::etcdserverpb::{DowngradeRequest, downgrade_request::DowngradeAction};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
};

use crate::{printer::Output, session::Session};

pub(crate) static COMMAND: Command = Command::parent(
    "downgrade <TARGET_VERSION>",
    "Downgrades the cluster: `etcdctl downgrade --help` lists subcommands",
    &[
        &Command::new(
            "validate <TARGET_VERSION>",
            "Checks whether the cluster can be downgraded to the target version",
            validate,
        ),
        &Command::new(
            "enable <TARGET_VERSION>",
            "Starts a downgrade to the target version",
            enable,
        ),
        &Command::new("cancel", "Cancels the downgrade in progress", cancel),
    ],
)
.long("Downgrades the cluster to an older version")
.group(Group::Maintenance);

fn validate(invocation: &Invocation) -> Outcome {
    act(invocation, DowngradeAction::Validate, version(invocation)?)
}

fn enable(invocation: &Invocation) -> Outcome {
    act(invocation, DowngradeAction::Enable, version(invocation)?)
}

fn cancel(invocation: &Invocation) -> Outcome {
    act(invocation, DowngradeAction::Cancel, String::new())
}

fn act(invocation: &Invocation, action: DowngradeAction, version: String) -> Outcome {
    let session = Session::open(invocation)?;
    let request = DowngradeRequest { action: action.into(), version };
    let response = session.run(session.timed_client()?.downgrade(request))?;
    let action = action.as_str_name().to_lowercase();
    session.print(&Output::Downgrade { action: &action, response: &response })
}

fn version(invocation: &Invocation) -> Result<String, Failure> {
    match invocation.args.as_slice() {
        [] => Err(Failure::bad_args("TARGET_VERSION not provided")),
        [version] if version.is_empty() => Err(Failure::bad_args("target version not provided")),
        [version] => Ok(String::from_utf8_lossy(version).into_owned()),
        _ => Err(Failure::bad_args("too many arguments")),
    }
}
