//! The v2 `role` command.

use super::{
    auth::{cluster, cluster_and_name},
    no_arguments,
};
use crate::v2::{
    Context,
    auth::{self, Kind},
    cluster::Cluster,
    error::{Exit, Outcome},
    print, print_line,
};

fn role(context: &Context) -> Result<(Cluster, String), Exit> {
    cluster_and_name(context, "role name")
}

pub(crate) fn list(context: &Context) -> Outcome {
    no_arguments(context)?;
    let roles = auth::list(&cluster(context)?, Kind::Roles).map_err(Exit::line)?;
    roles.iter().try_for_each(print_line)
}

pub(crate) fn add(context: &Context) -> Outcome {
    let (cluster, name) = role(context)?;
    if auth::role(&cluster, &name).is_ok() {
        return Err(Exit::line(format_args!("Role {name} already exists")));
    }
    auth::add_role(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("Role {name} created"))
}

pub(crate) fn get(context: &Context) -> Outcome {
    let (cluster, name) = role(context)?;
    let role = auth::role(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("Role: {}\nKV Read:", role.role))?;
    role.reads().iter().try_for_each(|path| print_line(format!("\t{path}")))?;
    print_line("KV Write:")?;
    role.writes().iter().try_for_each(|path| print_line(format!("\t{path}")))
}

pub(crate) fn remove(context: &Context) -> Outcome {
    let (cluster, name) = role(context)?;
    auth::remove(&cluster, Kind::Roles, &name).map_err(Exit::line)?;
    print_line(format!("Role {name} removed"))
}

pub(crate) fn change(context: &Context, grant: bool) -> Outcome {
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
    let (cluster, name) = role(context)?;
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
