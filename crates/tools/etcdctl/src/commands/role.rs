//! `role`: manages roles and their permissions.

use api::{
    authpb::{Permission, permission},
    etcdserverpb::{
        AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
        AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
    },
    range::prefix_end,
};
use bytes::Bytes;
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};

use super::arguments::{none, only};
use crate::{hint, session::Session};
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "role <subcommand>",
    "Manages roles: `etcdctl role --help` lists subcommands",
    &[
        &Command::new("add <role name>", "Adds a role", add).example("  etcdctl role add reader"),
        &Command::new("delete <role name>", "Deletes a role", delete)
            .example("  etcdctl role delete reader"),
        &Command::new("get <role name>", "Shows the permissions of a role", get)
            .example("  etcdctl role get reader"),
        &Command::new("list", "Lists all roles", list).example("  etcdctl role list"),
        &Command::new(
            "grant-permission [options] <role name> <permission type> <key> [endkey]",
            "Grants a role read, write or readwrite permission on a key or a range",
            grant,
        )
        .example("  etcdctl role grant-permission reader read /app/ --prefix")
        .flags(RANGE),
        &Command::new(
            "revoke-permission <role name> <key> [endkey]",
            "Revokes a role's permission on a key or a range",
            revoke,
        )
        .example("  etcdctl role revoke-permission reader /app/ --prefix")
        .flags(RANGE),
    ],
)
.long("Manages roles")
.group(Group::Authentication);

/// The flags that extend a permission to a range of keys.
const RANGE: &[Flag] = &[
    Flag::new("prefix", Kind::Bool, "apply to all keys with this prefix"),
    Flag::new(
        "from-key",
        Kind::Bool,
        "apply to all keys that are greater than or equal to the key, in byte order",
    ),
];

fn add(invocation: &Invocation) -> Outcome {
    let role = only(invocation, "role add command requires role name as its argument")?;
    let session = Session::open(invocation)?;
    let request = AuthRoleAddRequest { name: role.clone() };
    let response = session.run(session.patient_client()?.role_add(request))?;
    session.done(response.header, format!("Role {role} created"))
}

fn delete(invocation: &Invocation) -> Outcome {
    let role = only(invocation, "role delete command requires role name as its argument")?;
    let session = Session::open(invocation)?;
    let request = AuthRoleDeleteRequest { role: role.clone() };
    let response = session.run(session.patient_client()?.role_delete(request))?;
    session.done(response.header, format!("Role {role} deleted"))
}

fn get(invocation: &Invocation) -> Outcome {
    let role = only(invocation, "role get command requires role name as its argument")?;
    let session = Session::open(invocation)?;
    let request = AuthRoleGetRequest { role: role.clone() };
    let response = session.run(session.patient_client()?.role_get(request))?;
    session.print(&Output::RoleGet { role: &role, response: &response })
}

fn list(invocation: &Invocation) -> Outcome {
    none(invocation, "role list command requires no arguments")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.patient_client()?.role_list(AuthRoleListRequest {}))?;
    session.print(&Output::RoleList(&response))
}

fn grant(invocation: &Invocation) -> Outcome {
    let usage =
        "role grant command requires role name, permission type, and key [endkey] as its argument";
    let [role, kind, keys @ ..] = invocation.args.as_slice() else {
        return Err(Failure::bad_args(usage));
    };
    if keys.is_empty() {
        return Err(Failure::bad_args(usage));
    }

    let kind = String::from_utf8_lossy(kind);
    let perm_type = permission::Type::from_str_name(&kind.to_uppercase())
        .ok_or_else(|| Failure::bad_args(format!("invalid permission type: {kind}")))?;
    let (key, range_end) = range(&invocation.flags, keys)?;
    let session = Session::open(invocation)?;
    if key.ends_with(b"*") && hint::is_on_terminal() {
        hint::print(
            "a * is part of the key, and no wildcard; to grant all keys under a prefix, omit \
             the * and use --prefix",
        );
    }

    let role = String::from_utf8_lossy(role);
    let request = AuthRoleGrantPermissionRequest {
        name: role.clone().into_owned(),
        perm: Some(Permission { perm_type: perm_type.into(), key, range_end }),
    };
    let response = session.run(session.patient_client()?.role_grant_permission(request))?;
    session.done(response.header, format!("Role {role} updated"))
}

fn revoke(invocation: &Invocation) -> Outcome {
    let usage =
        "role revoke-permission command requires role name and key [endkey] as its argument";
    let [role, keys @ ..] = invocation.args.as_slice() else {
        return Err(Failure::bad_args(usage));
    };
    let [given, ..] = keys else { return Err(Failure::bad_args(usage)) };
    let (key, range_end) = range(&invocation.flags, keys)?;
    let session = Session::open(invocation)?;
    let role = String::from_utf8_lossy(role);
    let request = AuthRoleRevokePermissionRequest {
        role: role.clone().into_owned(),
        key,
        range_end: range_end.clone(),
    };
    let response = session.run(session.patient_client()?.role_revoke_permission(request))?;
    let what = match &range_end[..] {
        b"" => [b"key ", &given[..]].concat(),
        b"\0" => [b"range [", &given[..], b", <open ended>"].concat(),
        end => [b"range [", &given[..], b", ", end, b")"].concat(),
    };
    let revoked = format!(" is revoked from role {role}");
    session.done(response.header, [b"Permission of ", &what[..], revoked.as_bytes()].concat())
}

/// Returns the key and the range end of a permission. The empty key stands for the lowest possible
/// key.
fn range(flags: &Flags, keys: &[Vec<u8>]) -> Result<(Bytes, Bytes), Failure> {
    let prefix = flags.bool("prefix");
    let from_key = flags.bool("from-key");
    let everything = Bytes::from_static(&[0]);
    let end = keys.get(1);
    let both = prefix && from_key && (end.is_none() || keys[0].is_empty());
    if both {
        return Err(Failure::bad_args("--from-key and --prefix flags are mutually exclusive"));
    }
    if keys[0].is_empty() {
        let end = if prefix || from_key { everything.clone() } else { Bytes::new() };
        return Ok((everything, end));
    }
    let key = Bytes::from(keys[0].clone());
    let end = match end {
        Some(_) if prefix || from_key => {
            let flag = if prefix { "--prefix" } else { "--from-key" };
            let text = format!("unexpected endkey argument with {flag} flag");
            return Err(Failure::bad_args(text));
        }
        Some(end) => end.clone().into(),
        None if prefix => prefix_end(&key),
        None if from_key => everything,
        None => Bytes::new(),
    };
    Ok((key, end))
}
