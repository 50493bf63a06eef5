//! Reports that a proxy is ready, or why it has failed.

/// The complete text that is printed when a proxy fails, which is etcd's wherever that is known.
#[derive(Debug)]
pub(crate) enum ProxyError {
    /// For standard output.
    Out(String),
    /// For standard error.
    Err(String),
}

impl ProxyError {
    /// Creates a failure that prints `error` as a line on standard error.
    pub(crate) fn of(error: impl std::fmt::Display) -> ProxyError {
        ProxyError::Err(format!("{error}\n"))
    }
}

/// Notifies systemd that the proxy is serving.
pub(crate) fn notify_ready() {
    tracing::info!("notifying init daemon");
    match config::notify_supervisor("READY=1") {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}
