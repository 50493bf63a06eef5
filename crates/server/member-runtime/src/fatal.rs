//! The end of a member whose disk cannot be trusted.

/// Ends the process: a failed or full disk must not be served from. That is foreseen, so it leaves exit
/// code 1 and no core, as in etcd.
pub fn fatal(what: &str, error: &dyn std::fmt::Display) -> ! {
    tracing::error!(%error, "{what}");
    logging::last_words(&format!("oxetcd: {what}: {error}\n"));
    std::process::exit(1)
}
