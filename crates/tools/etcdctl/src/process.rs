//! Runs child processes for `lock` and `watch`, and catches the signals that stop a command.

use std::{
    ffi::{OsStr, OsString},
    io,
    os::unix::{
        ffi::{OsStrExt, OsStringExt},
        process::ExitStatusExt,
    },
    process::Stdio,
};

use go_flags::exit::{Failure, Outcome};
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
};

/// Returns the description of a signal, as Go prints it.
fn signal_name(number: i32) -> String {
    let name = match number {
        1 => "hangup",
        2 => "interrupt",
        3 => "quit",
        6 => "aborted",
        9 => "killed",
        11 => "segmentation fault",
        13 => "broken pipe",
        15 => "terminated",
        other => return format!("signal {other}"),
    };
    name.to_owned()
}

/// Runs a program with additional environment variables and no standard input, and waits for it. A
/// failure has the exit code of the program.
pub(crate) async fn run(words: &[Vec<u8>], environment: &[(&str, OsString)]) -> Outcome {
    let (program, arguments) = words.split_first().expect("callers pass a program");
    let program = OsStr::from_bytes(program);
    let mut command = Command::new(program);
    command.args(arguments.iter().map(|word| OsStr::from_bytes(word))).stdin(Stdio::null());
    command.envs(environment.iter().map(|(name, value)| (name, value)));
    let status = command.status().await;
    let status = status.map_err(|error| Failure::error(go_text::error::start(program, &error)))?;
    let (text, code) = match (status.code(), status.signal()) {
        (Some(0), _) => return Ok(()),
        (Some(code), _) => (format!("exit status {code}"), code.to_le_bytes()[0]),
        // Go reports -1 for a process that a signal killed, which a shell sees as 255.
        (None, Some(number)) => (format!("signal: {}", signal_name(number)), 255),
        (None, None) => (status.to_string(), 255),
    };
    Err(Failure::error(text).with_code(code))
}

pub(crate) fn os(bytes: &[u8]) -> OsString {
    OsString::from_vec(bytes.to_vec())
}

/// Waits for SIGINT or SIGTERM. Create it before the work begins, so that no signal is missed.
pub(crate) struct Interrupt {
    receiver: tokio::sync::watch::Receiver<bool>,
}

impl Interrupt {
    pub(crate) fn catch() -> io::Result<Interrupt> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let (sender, receiver) = tokio::sync::watch::channel(false);
        tokio::spawn(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            sender.send_replace(true);
            // Keep the sender alive as long as there are receivers.
            sender.closed().await;
        });
        Ok(Interrupt { receiver })
    }

    /// Waits for a signal. Returns at once if one has already arrived.
    pub(crate) async fn wait(&self) {
        let mut receiver = self.receiver.clone();
        // An error means that the runtime is shutting down.
        let _ = receiver.wait_for(|is_signalled| *is_signalled).await;
    }
}
