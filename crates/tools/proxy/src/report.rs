//! What a program here says of itself: that it serves, or why it cannot.

/// What is printed where etcd's own words for a failure are known: they are all of the message.
#[derive(Debug)]
pub(crate) enum Failure {
    /// To the standard output.
    Out(String),
    /// To the standard error.
    Err(String),
}

impl Failure {
    /// A failure that is told on the standard error.
    pub(crate) fn of(error: impl std::fmt::Display) -> Failure {
        Failure::Err(format!("{error}\n"))
    }
}

/// Tells systemd that connections are served.
pub(crate) fn tell_ready() {
    tracing::info!("notifying init daemon");
    match config::notify_supervisor("READY=1") {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}
