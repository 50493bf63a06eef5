//! The proxies between clients and a cluster. `etcd gateway` forwards TCP connections, and `etcd
//! grpc-proxy` serves etcd's API with a cache and shared watches.
//!
//! Both are ordinary clients of etcd's API, and use nothing of a member's implementation.

#![forbid(unsafe_code)]

mod discover;
mod flags;
mod gateway;
mod grpc;
mod report;
mod stop;

use std::{ffi::OsString, process::ExitCode};

use go_flags::flag::{Flag, Flags};

use crate::{
    flags::{parse, usage},
    report::ProxyError,
};

/// A subcommand that is run as `etcd NAME start`.
struct Program {
    name: &'static str,
    about: &'static str,
    flags: &'static [Flag],
    start: fn(&Flags) -> Result<(), ProxyError>,
}

const PROGRAMS: &[Program] = &[
    Program {
        name: "gateway",
        about: "forward TCP connections to the members of a cluster",
        flags: gateway::FLAGS,
        start: gateway::start,
    },
    Program {
        name: "grpc-proxy",
        about: "run a gRPC proxy that caches reads and shares watches",
        flags: grpc::FLAGS,
        start: grpc::start,
    },
];

/// Returns whether `word` is a subcommand that [`main`] runs.
pub fn is_command(word: &str) -> bool {
    PROGRAMS.iter().any(|program| program.name == word)
}

/// Runs `etcd gateway` or `etcd grpc-proxy`, as the first argument selects.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let program = args.first().and_then(|word| PROGRAMS.iter().find(|p| p.name == word));
    let Some(program) = program else {
        eprintln!("Error: unknown command");
        return ExitCode::FAILURE;
    };
    let rest = &args[1..];
    let start = rest.iter().position(|arg| !arg.starts_with('-')).filter(|at| rest[*at] == "start");
    let Some(start) = start else {
        let word = rest.first().filter(|arg| !arg.starts_with('-'));
        if let Some(word) = word.filter(|word| *word != "help") {
            let name = program.name;
            let error =
                format!("unknown command {word:?} for \"etcd {name}\"; did you mean start?");
            return refuse(&error, &program.synopsis());
        }

        return match parse(&[], rest) {
            Ok(_) => {
                print!("{}\n\n{}", program.about, program.synopsis());
                ExitCode::SUCCESS
            }
            Err(error) => refuse(&error, &program.synopsis()),
        };
    };
    let mut start_args = rest.to_vec();
    start_args.remove(start);
    match parse(program.flags, &start_args) {
        Ok(None) => {
            print!("start the {}\n\n{}", program.name, program.start_synopsis());
            ExitCode::SUCCESS
        }
        Ok(Some((flags, notices))) => {
            let log = logging::Logger::stderr();
            notices.iter().chain(&logging::unknown_zone()).for_each(|notice| log.write(notice));
            let Err(failure) = (program.start)(&flags) else {
                logging::written();
                return ExitCode::SUCCESS;
            };
            match failure {
                ProxyError::Out(text) => {
                    logging::written();
                    print!("{text}");
                }
                ProxyError::Err(text) => logging::last_words(&text),
            }
            ExitCode::FAILURE
        }
        Err(error) => refuse(&error, &program.start_synopsis()),
    }
}

/// Prints a usage error as etcd does: both before and after the help page.
fn refuse(error: &str, page: &str) -> ExitCode {
    eprint!("Error: {error}\n{page}\n{error}");
    ExitCode::FAILURE
}

impl Program {
    fn synopsis(&self) -> String {
        let name = self.name;
        format!(
            "Usage:\n  etcd {name} [command]\n\nAvailable Commands:\n  start       start the {name}\n\n\
             Flags:\n{}\nUse \"etcd {name} [command] --help\" for more information about a \
             command.\n",
            usage(&[])
        )
    }

    fn start_synopsis(&self) -> String {
        format!("Usage:\n  etcd {} start [flags]\n\nFlags:\n{}", self.name, usage(self.flags))
    }
}
