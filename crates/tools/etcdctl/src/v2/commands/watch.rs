//! The v2 `watch` and `exec-watch` commands. Both exit with code 0 when they are interrupted.

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    process::{Command, Stdio},
};

use super::show;
use crate::v2::{
    Context,
    error::{Code, Exit, Outcome},
    keys::{Response, Watcher},
    print_line,
    settings::cluster,
};

pub(crate) fn watch(context: &Context) -> Outcome {
    let cluster = cluster(context)?;
    let Some(key) = context.args.first() else { return Err(Exit::missing("key required")) };
    let recursive = context.flags.bool("recursive");
    let after = context.flags.int("after-index").cast_unsigned();
    let mut watcher = Watcher::new(&cluster, key, after, recursive);
    cluster.transport.exit_on_interrupt();
    loop {
        let response = watcher.next().map_err(|error| Exit::error(Code::Server, &error))?;
        if response.node().is_dir() {
            continue;
        }
        if recursive {
            print_line(format!("[{}] {}", response.action(), response.node().key()))?;
        }
        show(context, &response)?;
        if !context.flags.bool("forever") {
            return Ok(());
        }
    }
}

pub(crate) fn exec_watch(context: &Context) -> Outcome {
    let cluster = cluster(context)?;
    let args = &context.args;
    if args.len() < 2 {
        return Err(Exit::missing("key and command to exec required"));
    }
    // The documented form is `KEY -- COMMAND`. Without the dashes, the key comes last.
    let (key, command) = match context.before_dash {
        Some(1) => (&args[0], &args[1..]),
        _ => args.split_last().expect("there are two arguments"),
    };
    let after = context.flags.int("after-index").cast_unsigned();
    let mut watcher = Watcher::new(&cluster, key, after, context.flags.bool("recursive"));
    cluster.transport.exit_on_interrupt();
    loop {
        let response = watcher.next().map_err(|error| Exit::error(Code::Server, &error))?;
        if response.node().is_dir() {
            eprintln!("Ignored dir {} change", response.node().key());
            continue;
        }
        start(command, &response)?;
    }
}

/// Starts a program without waiting for it.
fn start(words: &[Vec<u8>], response: &Response) -> Outcome {
    let (program, arguments) = words.split_first().expect("there is a command");
    let program = OsStr::from_bytes(program);
    let node = response.node();
    let mut command = Command::new(program);
    command.args(arguments.iter().map(|word| OsStr::from_bytes(word))).stdin(Stdio::null());
    command.env("ETCD_WATCH_ACTION", response.action());
    command.env("ETCD_WATCH_MODIFIED_INDEX", node.modified_index().to_string());
    command.env("ETCD_WATCH_KEY", node.key());
    command.env("ETCD_WATCH_VALUE", node.value());
    match command.spawn() {
        Ok(mut child) => {
            // Reap the child when it exits, and ignore its status.
            std::thread::spawn(move || child.wait());
            Ok(())
        }
        Err(error) => Err(Exit::new(1, go_text::error::start(program, &error))),
    }
}
