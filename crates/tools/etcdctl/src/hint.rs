//! Hints, which say what to change after a common mistake.
//!
//! A hint is one line of standard error. It comes before etcd's own message, because scripts read
//! the last line.

use std::{fmt::Display, io::IsTerminal};

use api::error::Error as Etcd;

/// Whether a command that may still succeed can print text that etcd's etcdctl does not. Scripts
/// capture `2>&1`, and trust all of it if the exit code is 0.
pub(crate) fn is_on_terminal() -> bool {
    std::io::stderr().is_terminal()
}

pub(crate) fn print(sentence: impl Display) {
    logging::to_stderr(&format!("Hint: {sentence}.\n"));
}

/// Returns the hint for an error message that names a cause but no remedy.
pub(crate) fn for_error(message: &str) -> Option<&'static str> {
    let hints = [
        (
            Etcd::RequestTooLarge.message(),
            "the request exceeds the members' limit; split it, or raise their --max-request-bytes",
        ),
        (
            "message larger than max",
            "the request or its response is too large; split it, or raise --max-request-bytes \
             here and on the members, or --max-recv-bytes for a response",
        ),
        (
            Etcd::Compacted.message(),
            "a compaction has removed the history up to that revision; use a later revision, or \
             copy all keys again if no change may be missed, as make-mirror does without --rev",
        ),
        (
            "response with status: 404",
            "the endpoint serves HTTP but not gRPC, as a metrics port does; use the client port, \
             which is usually 2379",
        ),
        (
            Etcd::RootUserNotExist.message(),
            "authentication needs a user named root; run `etcdctl user add root` first",
        ),
        (Etcd::UserEmpty.message(), "the request names no user; log in with --user"),
        (
            Etcd::AuthFailed.message(),
            "the user does not exist or has another password; correct --user or --password",
        ),
        (
            Etcd::PermissionDenied.message(),
            "no role of this user allows the request; use another --user, or have root grant \
             access with `etcdctl role grant-permission` or `etcdctl user grant-role`",
        ),
        (
            Etcd::NoSpace.message(),
            "a quota or a disk is full; run `etcdctl doctor`, which shows how to free space",
        ),
        (
            "private key does not match public key",
            "the key belongs to another certificate; set --cert and --key to a matching pair",
        ),
    ];
    hints.into_iter().find(|(text, _)| message.contains(text)).map(|(_, hint)| hint)
}
