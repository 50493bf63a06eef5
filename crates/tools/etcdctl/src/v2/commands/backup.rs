//! `backup`: the data directory of a member that does not run, copied for a new cluster.

use crate::v2::{
    command::Context,
    error::{Ended, Outcome},
};

/// Copies.
pub(crate) fn backup(context: &Context) -> Outcome {
    crate::v2::BACKUP.get().expect("`main` has set it")(context.flags()).map_err(Ended::line)
}
