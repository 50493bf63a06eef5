//! `auth`, and the client of commands about users and roles.

use super::no_arguments;
use crate::v2::{
    Context, auth,
    cluster::Cluster,
    error::{Ended, Outcome},
    print_line, settings,
};

/// `auth enable`.
pub(crate) fn enable(context: &Context) -> Outcome {
    switch(context, true)
}

/// `auth disable`.
pub(crate) fn disable(context: &Context) -> Outcome {
    switch(context, false)
}

fn switch(context: &Context, on: bool) -> Outcome {
    no_arguments(context)?;
    let cluster = cluster(context)?;
    auth::switch(&cluster, on).map_err(Ended::line)?;
    print_line(if on { "Authentication Enabled" } else { "Authentication Disabled" })
}

/// The client.
pub(super) fn cluster(context: &Context) -> Result<Cluster, Ended> {
    let cluster = settings::cluster(context)?;
    cluster.log_endpoints();
    Ok(cluster)
}

/// The client and the one argument, a name.
pub(super) fn cluster_and_name(context: &Context, what: &str) -> Result<(Cluster, String), Ended> {
    if context.args().len() != 1 {
        return Err(Ended::line(format_args!("Please provide a {what}")));
    }
    Ok((cluster(context)?, context.arg(0)))
}
