//! The v2 `auth` command, and the client setup that `user` and `role` share with it.

use super::no_arguments;
use crate::v2::{
    Context, auth,
    cluster::Cluster,
    error::{Exit, Outcome},
    print_line, settings,
};

pub(crate) fn switch(context: &Context, on: bool) -> Outcome {
    no_arguments(context)?;
    let cluster = cluster(context)?;
    auth::switch(&cluster, on).map_err(Exit::line)?;
    print_line(if on { "Authentication Enabled" } else { "Authentication Disabled" })
}

/// Creates the client. With `--debug`, etcdctl 3.4 prints the endpoints a second time for these
/// commands.
pub(super) fn cluster(context: &Context) -> Result<Cluster, Exit> {
    let cluster = settings::cluster(context)?;
    cluster.log_endpoints();
    Ok(cluster)
}

/// Returns the client and the only argument, which is a name.
pub(super) fn cluster_and_name(context: &Context, what: &str) -> Result<(Cluster, String), Exit> {
    if context.args.len() != 1 {
        return Err(Exit::line(format_args!("Please provide a {what}")));
    }
    Ok((cluster(context)?, context.arg(0)))
}
