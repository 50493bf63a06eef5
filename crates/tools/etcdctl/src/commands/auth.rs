//! `auth`: enables and disables authentication for the cluster.

use api::{
    error::Error as Etcd,
    etcdserverpb::{
        AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
        AuthUserGrantRoleRequest,
    },
};
use client::{client::Client, error::Error};
use go_flags::{Command, Group, Invocation, exit::Outcome};

use super::arguments::none;
use crate::session::{Session, print_line};
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "auth <enable or disable>",
    "Enables or disables authentication: `etcdctl auth --help` lists subcommands",
    &[
        &Command::new("enable", "Enables authentication (the root user must exist)", enable)
            .example(
                "  etcdctl user add root\n  \
     etcdctl user grant-role root root\n  \
     etcdctl auth enable",
            ),
        &Command::new("disable", "Disables authentication", disable)
            .example("  etcdctl auth disable --user root"),
        &Command::new("status", "Shows whether authentication is enabled", status)
            .example("  etcdctl auth status --user root"),
    ],
)
.long("Enables or disables authentication")
.group(Group::Authentication);

fn enable(invocation: &Invocation) -> Outcome {
    none(invocation, "auth enable command does not accept any arguments")?;
    let session = Session::open(invocation)?;
    let client = session.timed_client()?;
    session.run(enable_with_root(&client))?;
    print_line("Authentication Enabled")
}

/// Enables authentication. If the root user lacks the root role, creates and grants it, and tries
/// again.
async fn enable_with_root(client: &Client) -> Result<(), Error> {
    let response = client.auth_enable(AuthEnableRequest {}).await;
    match response {
        Err(error) if error.is(Etcd::RootRoleNotExist) => {
            let root = || "root".to_owned();
            client.role_add(AuthRoleAddRequest { name: root() }).await?;
            let grant = AuthUserGrantRoleRequest { user: root(), role: root() };
            client.user_grant_role(grant).await?;
            client.auth_enable(AuthEnableRequest {}).await?;
            Ok(())
        }
        response => response.map(drop),
    }
}

fn disable(invocation: &Invocation) -> Outcome {
    none(invocation, "auth disable command does not accept any arguments")?;
    let session = Session::open(invocation)?;
    session.run(session.timed_client()?.auth_disable(AuthDisableRequest {}))?;
    print_line("Authentication Disabled")
}

fn status(invocation: &Invocation) -> Outcome {
    none(invocation, "auth status command does not accept any arguments")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.timed_client()?.auth_status(AuthStatusRequest {}))?;
    session.print(&Output::AuthStatus(&response))
}
