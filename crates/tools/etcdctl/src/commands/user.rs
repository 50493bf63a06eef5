//! `user`: manages users, their passwords and their roles.

use api::{
    authpb::UserAddOptions,
    etcdserverpb::{
        AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
        AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
        AuthUserRevokeRoleRequest,
    },
};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
    prompt,
};

use super::arguments::{none, only};
use crate::session::{Session, print_line};
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "user <subcommand>",
    "Manages users: `etcdctl user --help` lists subcommands",
    &[
        &Command::new("add <user name or user:password> [options]", "Adds a user", add)
            .example("  etcdctl user add alice    # asks for the password")
            .flags(&[
                INTERACTIVE,
                Flag::new(
                    "new-user-password",
                    Kind::Text,
                    "password of the new user, instead of prompting for it",
                ),
                Flag::new(
                    "no-password",
                    Kind::Bool,
                    "create a user without a password, who authenticates with a client certificate",
                ),
            ]),
        &Command::new("delete <user name>", "Deletes a user", delete)
            .example("  etcdctl user delete alice"),
        &Command::new("get <user name> [options]", "Shows the roles of a user", get)
            .example("  etcdctl user get alice --detail")
            .flags(&[Flag::new(
                "detail",
                Kind::Bool,
                "also show the permissions of the user's roles",
            )]),
        &Command::new("list", "Lists all users", list).example("  etcdctl user list"),
        &Command::new("passwd <user name> [options]", "Changes the password of a user", passwd)
            .example("  etcdctl user passwd alice")
            .flags(&[INTERACTIVE]),
        &Command::new("grant-role <user name> <role name>", "Grants a role to a user", grant)
            .example("  etcdctl user grant-role alice reader"),
        &Command::new("revoke-role <user name> <role name>", "Revokes a role from a user", revoke)
            .example("  etcdctl user revoke-role alice reader"),
    ],
)
.long("Manages users")
.group(Group::Authentication);

const INTERACTIVE: Flag = Flag::new(
    "interactive",
    Kind::Bool,
    "prompt for the password; if false, read it from standard input",
)
.default("true");

fn add(invocation: &Invocation) -> Outcome {
    let argument = only(invocation, "user add command requires user name as its argument")?;
    let flags = &invocation.flags;
    let no_password = flags.bool("no-password");
    let given = flags.text("new-user-password");
    let (user, password) = match argument.split_once(':') {
        _ if no_password => (argument.as_str(), String::new()),
        _ if !given.is_empty() => (argument.as_str(), given.to_owned()),
        Some(("", _)) => return Err(Failure::bad_args("empty user name is not allowed")),
        Some((user, password)) => (user, password.to_owned()),
        None => (argument.as_str(), read_new_password(&argument, flags.bool("interactive"))?),
    };
    let session = Session::open(invocation)?;
    let request = AuthUserAddRequest {
        name: user.to_owned(),
        password,
        options: Some(UserAddOptions { no_password }),
        ..AuthUserAddRequest::default()
    };
    let response = session.run(session.patient_client()?.user_add(request))?;
    session.done(response.header, format!("User {user} created"))
}

fn delete(invocation: &Invocation) -> Outcome {
    let user = only(invocation, "user delete command requires user name as its argument")?;
    let session = Session::open(invocation)?;
    let request = AuthUserDeleteRequest { name: user.clone() };
    let response = session.run(session.patient_client()?.user_delete(request))?;
    session.done(response.header, format!("User {user} deleted"))
}

fn get(invocation: &Invocation) -> Outcome {
    let user = only(invocation, "user get command requires user name as its argument")?;
    let session = Session::open(invocation)?;
    let client = session.patient_client()?;
    let response = session.run(client.user_get(AuthUserGetRequest { name: user.clone() }))?;
    if !session.flags.bool("detail") {
        return session.print(&Output::UserGet { user: &user, response: &response });
    }
    print_line(format_args!("User: {user}"))?;
    for role in &response.roles {
        print_line("")?;
        let response = session.run(client.role_get(AuthRoleGetRequest { role: role.clone() }))?;
        session.print(&Output::RoleGet { role, response: &response })?;
    }
    Ok(())
}

fn list(invocation: &Invocation) -> Outcome {
    none(invocation, "user list command requires no arguments")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.patient_client()?.user_list(AuthUserListRequest {}))?;
    session.print(&Output::UserList(&response))
}

fn passwd(invocation: &Invocation) -> Outcome {
    let user = only(invocation, "user passwd command requires user name as its argument")?;
    let password = read_new_password(&user, invocation.flags.bool("interactive"))?;
    let session = Session::open(invocation)?;
    let request = AuthUserChangePasswordRequest { name: user, password, ..Default::default() };
    let response = session.run(session.patient_client()?.user_change_password(request))?;
    session.done(response.header, "Password updated")
}

fn grant(invocation: &Invocation) -> Outcome {
    let usage = "user grant command requires user name and role name as its argument";
    let (user, role) = user_and_role(invocation, usage)?;
    let session = Session::open(invocation)?;
    let request = AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
    let response = session.run(session.patient_client()?.user_grant_role(request))?;
    session.done(response.header, format!("Role {role} is granted to user {user}"))
}

fn revoke(invocation: &Invocation) -> Outcome {
    let usage = "user revoke-role requires user name and role name as its argument";
    let (user, role) = user_and_role(invocation, usage)?;
    let session = Session::open(invocation)?;
    let request = AuthUserRevokeRoleRequest { name: user.clone(), role: role.clone() };
    let response = session.run(session.patient_client()?.user_revoke_role(request))?;
    session.done(response.header, format!("Role {role} is revoked from user {user}"))
}

fn user_and_role(invocation: &Invocation, usage: &str) -> Result<(String, String), Failure> {
    match invocation.args.len() {
        2 => Ok((invocation.arg(0), invocation.arg(1))),
        _ => Err(Failure::bad_args(usage)),
    }
}

/// Prompts twice for a new password, or reads the first word of standard input.
fn read_new_password(user: &str, interactive: bool) -> Result<String, Failure> {
    let failed =
        |error: std::io::Error| Failure::bad_args(format!("failed to ask password: {error}"));
    if !interactive {
        let line = prompt::line(&mut std::io::stdin().lock()).map_err(failed)?;
        let mut words = line.split_whitespace();
        // As in etcd, a blank line gives an empty password.
        let password = words.next().unwrap_or_default();
        if password.is_empty() {
            crate::hint::print(
                "the password is empty, so it cannot be used to log in; write one to standard input",
            );
        }
        if words.next().is_some() {
            eprintln!("Warning: with --interactive=false, the password ends at the first blank");
        }
        return Ok(password.to_owned());
    }
    let first = prompt::password(&format!("Password of {user}: ")).map_err(failed)?;
    if first.is_empty() {
        return Err(Failure::bad_args("empty password"));
    }
    let again = format!("Type password of {user} again for confirmation: ");
    if prompt::password(&again).map_err(failed)? != first {
        return Err(Failure::bad_args("given passwords are different"));
    }
    Ok(first)
}
