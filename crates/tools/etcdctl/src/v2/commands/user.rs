//! The v2 `user` command.

use go_flags::prompt::{self, name_and_password};

use super::{
    auth::{cluster, cluster_and_name},
    no_arguments,
};
use crate::v2::{
    Context,
    auth::{self, Kind},
    cluster::Cluster,
    error::{Exit, Outcome},
    print_line,
};

const QUESTION: &str = "New password: ";

fn user(context: &Context) -> Result<(Cluster, String), Exit> {
    cluster_and_name(context, "username")
}

fn no_password(error: std::io::Error) -> Exit {
    Exit::line(format_args!("Error reading password: {error}"))
}

pub(crate) fn list(context: &Context) -> Outcome {
    no_arguments(context)?;
    let users = auth::list(&cluster(context)?, Kind::Users).map_err(Exit::line)?;
    users.iter().try_for_each(print_line)
}

pub(crate) fn add(context: &Context) -> Outcome {
    let (cluster, user) = user(context)?;
    let (name, password) = name_and_password(QUESTION, &user).map_err(no_password)?;
    auth::add_user(&cluster, &name, &password).map_err(Exit::line)?;
    print_line(format!("User {name} created"))
}

pub(crate) fn get(context: &Context) -> Outcome {
    let (cluster, name) = user(context)?;
    let user = auth::user(&cluster, &name).map_err(Exit::line)?;
    print_line(format!("User: {}\nRoles: {}", user.name, user.roles.join(" ")))
}

pub(crate) fn remove(context: &Context) -> Outcome {
    let (cluster, name) = user(context)?;
    auth::remove(&cluster, Kind::Users, &name).map_err(Exit::line)?;
    print_line(format!("User {name} removed"))
}

pub(crate) fn passwd(context: &Context) -> Outcome {
    let (cluster, name) = user(context)?;
    let password = prompt::password(QUESTION).map_err(no_password)?;
    auth::change_password(&cluster, &name, &password).map_err(Exit::line)?;
    print_line("Password updated")
}

pub(crate) fn change(context: &Context, grant: bool) -> Outcome {
    let roles = context.flags.list("roles");
    if roles.is_empty() {
        return Err(Exit::line("No roles specified; please use `--roles`"));
    }
    let (cluster, name) = user(context)?;
    auth::change_user(&cluster, &name, grant, roles).map_err(Exit::line)?;
    print_line(format!("User {name} updated"))
}
