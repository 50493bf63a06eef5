//! Handles a closed standard output, as in `etcdctl get ... | head -1`.

use std::{panic, process};

/// The exit code that a shell reports for a process killed by SIGPIPE.
const BROKEN_PIPE: i32 = 141;

/// Installs a panic hook that exits silently when `println!` or a similar macro fails on a closed
/// pipe.
///
/// The default action of SIGPIPE is not an option, because a closed connection would then kill the
/// process too.
pub(crate) fn exit_quietly_when_closed() {
    let previous_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>().map_or("", String::as_str);
        if text.starts_with("failed printing to std") && text.contains("Broken pipe") {
            process::exit(BROKEN_PIPE);
        }
        previous_hook(panic);
    }));
}
