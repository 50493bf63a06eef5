//! The v2 `auth`, `user` and `role` commands.

use go_flags::prompt::{self, name_and_password};

use super::no_arguments;
use crate::v2::{
    Context,
    auth::{self, Kind},
    cluster::Cluster,
    error::{Exit, Outcome},
    print, print_line, settings,
};

pub(crate) fn switch(context: &Context, on: bool) -> Outcome {
    no_arguments(context)?;
    let cluster = cluster(context)?;
    auth::switch(&cluster, on).map_err(Exit::line)?;
    print_line(if on { "Authentication Enabled" } else { "Authentication Disabled" })
}

/// Creates the client. With `--debug`, etcdctl 3.4 prints the endpoints a second time for these
/// commands.
fn cluster(context: &Context) -> Result<Cluster, Exit> {
    let cluster = settings::cluster(context)?;
    cluster.log_endpoints();
    Ok(cluster)
}

/// Returns the client and the only argument, which is a name.
fn cluster_and_name(context: &Context, what: &str) -> Result<(Cluster, String), Exit> {
    if context.args.len() != 1 {
        return Err(Exit::line(format_args!("Please provide a {what}")));
    }
    Ok((cluster(context)?, context.arg(0)))
}

pub(crate) fn list(context: &Context, kind: Kind) -> Outcome {
    no_arguments(context)?;
    let names = auth::list(&cluster(context)?, kind).map_err(Exit::line)?;
    names.iter().try_for_each(print_line)
}

const QUESTION: &str = "New password: ";

fn no_password(error: std::io::Error) -> Exit {
    Exit::line(format_args!("Error reading password: {error}"))
}

pub(crate) fn add_user(context: &Context) -> Outcome {
    let (cluster, user) = cluster_and_name(context, "username")?;
    let (name, password) = name_and_password(QUESTION, &user).map_err(no_password)?;
    auth::add_user(&cluster, &name, &password).map_err(Exit::line)?;
    print_line(format!("User {name} created"))
}

pub(crate) fn get_user(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "username")?;
    let user = auth::user(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("User: {}\nRoles: {}", user.name, user.roles.join(" ")))
}

pub(crate) fn remove_user(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "username")?;
    auth::remove(&cluster, Kind::Users, &name).map_err(Exit::line)?;
    print_line(format!("User {name} removed"))
}

pub(crate) fn passwd(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "username")?;
    let password = prompt::password(QUESTION).map_err(no_password)?;
    auth::change_password(&cluster, &name, &password).map_err(Exit::line)?;
    print_line("Password updated")
}

pub(crate) fn change_user(context: &Context, grant: bool) -> Outcome {
    let roles = context.flags.list("roles");
    if roles.is_empty() {
        return Err(Exit::line("No roles specified; please use `--roles`"));
    }
    let (cluster, name) = cluster_and_name(context, "username")?;
    auth::change_user(&cluster, &name, grant, roles).map_err(Exit::line)?;
    print_line(format!("User {name} updated"))
}

pub(crate) fn add_role(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "role name")?;
    if auth::role(&cluster, &name).is_ok() {
        return Err(Exit::line(format_args!("Role {name} already exists")));
    }
    auth::add_role(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("Role {name} created"))
}

pub(crate) fn get_role(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "role name")?;
    let role = auth::role(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("Role: {}\nKV Read:", role.role))?;
    role.reads().iter().try_for_each(|path| print_line(format!("\t{path}")))?;
    print_line("KV Write:")?;
    role.writes().iter().try_for_each(|path| print_line(format!("\t{path}")))
}

pub(crate) fn remove_role(context: &Context) -> Outcome {
    let (cluster, name) = cluster_and_name(context, "role name")?;
    auth::remove(&cluster, Kind::Roles, &name).map_err(Exit::line)?;
    print_line(format!("Role {name} removed"))
}

pub(crate) fn change_role(context: &Context, grant: bool) -> Outcome {
    let path = context.flags.text("path");
    if path.is_empty() {
        return Err(Exit::line("No path specified; please use `--path`"));
    }
    let canonical = go_text::path::canonical(path);
    if canonical != path {
        return Err(Exit::line(format_args!(
            "Not canonical path; please use `--path={canonical}`"
        )));
    }
    let wanted = ["read", "write", "readwrite"].map(|name| context.flags.bool(name));
    if wanted.iter().filter(|wanted| **wanted).count() != 1 {
        let text = "Please specify exactly one of --read, --write or --readwrite";
        return Err(Exit::line(text));
    }
    let [read, write, both] = wanted;
    let (cluster, name) = cluster_and_name(context, "role name")?;
    let before = auth::role(&cluster, &name).map_err(Exit::line)?;
    let what = [read || both, write || both];
    let after = auth::change_role(&cluster, &name, grant, path, what).map_err(Exit::line)?;
    if before == after {
        let text = if grant { "granted" } else { "revoked" };
        // etcdctl 3.4 prints no newline here.
        print(format!("Role unchanged; already {text}").as_bytes())?;
    }
    print_line(format!("Role {name} updated"))
}
