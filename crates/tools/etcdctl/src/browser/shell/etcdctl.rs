//! Runs the etcdctl commands that are not built into the shell.
//!
//! Each runs in a child process, so a signal that stops it does not stop the shell.

use std::{
    ffi::{OsStr, OsString},
    os::unix::{ffi::OsStrExt, process::CommandExt},
    path::PathBuf,
    process::{Command, Stdio},
};

use client::config::Credentials;
use go_flags::{
    exit::{Code, Failure, Outcome},
    flag::{Flags, Kind},
};

use crate::{global::variable, session::Session};

/// Determines how a child process gets the shell's connection settings.
pub(super) enum Etcdctl {
    /// `etcdctl shell` repeats its global flags, and passes on a password that it prompted for.
    WithFlags { program: Option<PathBuf>, flags: Vec<OsString>, password: Option<String> },
    /// `sh` passes on its exported variables.
    InSh(mini_sh::Shell),
}

impl Etcdctl {
    /// `given` are the flags on the command line, without those from the environment.
    pub(super) fn with_flags(given: &Flags, session: &Session) -> Etcdctl {
        let set = given.inherited().into_iter().filter(|(_, is_set)| *is_set);
        let flags = set.map(|(flag, _)| {
            let value = match flag.kind {
                Kind::List => given.list(flag.name).join(","),
                _ => given.shown(flag.name),
            };
            format!("--{}={value}", flag.name).into()
        });
        let prompted =
            session.flags.text("password").is_empty() && !session.flags.text("user").contains(':');
        let password = match &session.spec.credentials {
            Some(Credentials::Password { password, .. }) if prompted => Some(password.clone()),
            _ => None,
        };
        let program = std::env::current_exe().ok();
        Etcdctl::WithFlags { program, flags: flags.collect(), password }
    }

    /// Runs a command line and waits for it. It prints to `output`, or to standard output.
    pub(super) fn run(&self, words: &[Vec<u8>], output: Option<Stdio>) -> Outcome {
        let mut command = self.command()?;
        command.args(words.iter().map(|word| OsStr::from_bytes(word)));
        let status = command.stdout(output.unwrap_or_else(Stdio::inherit)).status();
        // The child has printed its own error.
        match (status.map_err(Failure::error)?.code(), self) {
            (Some(0), _) => Ok(()),
            (_, Etcdctl::InSh(_)) => Err(Failure::silent(1)),
            (Some(code), _) => Err(Failure::silent(code.to_le_bytes()[0])),
            (None, _) => Err(Failure::silent(Code::Interrupted as u8)),
        }
    }

    fn command(&self) -> Result<Command, Failure> {
        match self {
            Etcdctl::InSh(sh) => {
                sh.program(b"etcdctl").ok_or_else(|| Failure::error("etcdctl: not found"))
            }
            Etcdctl::WithFlags { program: None, .. } => Err(Failure::error(
                "cannot run the command: the path of the etcdctl executable is unknown (is \
                 /proc mounted?)",
            )),
            Etcdctl::WithFlags { program: Some(program), flags, password } => {
                let mut command = Command::new(program);
                command.arg0("etcdctl").args(flags);
                command.envs(password.iter().map(|password| (variable("password"), password)));
                Ok(command)
            }
        }
    }
}
