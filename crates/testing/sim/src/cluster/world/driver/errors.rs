//! Injects the errors with which the server's actions can fail.

use std::fmt;

use ::repair::{life::ExitReason, rules::advice::Advice};

use super::{Driver, Site};
use crate::{allowance::Allowance, cluster::world::server::Server, tally, verdict::RunError};

/// The error of a simulated action.
#[derive(Clone, Copy, Debug)]
pub(super) enum ActionError {
    Injected,
    /// The volume no longer is as a recovery order expects.
    VolumeChanged,
}

impl fmt::Display for ActionError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            ActionError::Injected => "an injected error",
            ActionError::VolumeChanged => "the volume has changed",
        })
    }
}

/// The names under which the failures of one action are counted.
#[derive(Clone, Copy)]
pub(super) struct Errors {
    /// The action has had no effect.
    pub(super) before: &'static str,
    /// It has taken effect, as when the sync after a rename fails.
    pub(super) after: Option<&'static str>,
}

/// Returns the [`Errors`] of an action. With `or_after`, it can also fail after its effect.
macro_rules! errors {
    ($action:literal) => {
        $crate::cluster::world::driver::errors::Errors {
            before: concat!("failed actions: ", $action),
            after: None,
        }
    };
    ($action:literal, or_after) => {
        $crate::cluster::world::driver::errors::Errors {
            before: concat!("failed actions: ", $action),
            after: Some(concat!("failed actions: ", $action, ", after its effect")),
        }
    };
}
pub(super) use errors;

impl Errors {
    /// Carries out an action, unless the site lets it fail first.
    pub(super) fn around<T>(
        self,
        site: &mut dyn Site,
        at: usize,
        action: impl FnOnce(&mut dyn Site, usize) -> Result<T, RunError>,
    ) -> Result<Result<T, ActionError>, RunError> {
        if site.injects(self.before) {
            return Ok(Err(ActionError::Injected));
        }

        let result = action(site, at)?;
        let fails = self.after.is_some_and(|event| site.injects(event));
        Ok(if fails { Err(ActionError::Injected) } else { Ok(result) })
    }
}

/// Returns whether a process exits with an injected error, and counts that.
pub(super) fn excuses(reason: &ExitReason<ActionError>) -> bool {
    let is_injected = matches!(reason, ExitReason::Failed { cause: ActionError::Injected, .. });
    if is_injected {
        tally::excuse(Allowance::FailedAction);
    }
    is_injected
}

/// Returns what an operator learns from an exit.
pub(super) fn advice(reason: ExitReason<ActionError>) -> Advice {
    match reason {
        ExitReason::Refused(advice) => advice,
        ExitReason::Failed { cause, .. } => cause.to_string().into(),
    }
}

impl Driver {
    /// Like [`Driver::once`], for an action that can fail.
    pub(super) async fn try_once<T: 'static>(
        &self,
        errors: Errors,
        is_remote: bool,
        action: impl FnOnce(&mut dyn Site, usize) -> Result<T, RunError> + 'static,
    ) -> Result<T, ActionError> {
        self.once(is_remote, move |site, at| errors.around(site, at, action)).await
    }

    /// Like [`Driver::local`], for an action that can fail.
    pub(super) async fn try_local<T: 'static>(
        &self,
        errors: Errors,
        action: impl FnOnce(&mut Server) -> T + 'static,
    ) -> Result<T, ActionError> {
        self.try_once(errors, false, |site, at| Ok(action(site.server_mut(at)))).await
    }
}
