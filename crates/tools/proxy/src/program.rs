//! The command lines and help pages of the two proxies.

use std::{ffi::OsString, process::ExitCode};

use go_flags::flag::Flag;

use crate::{
    flags::{Parsed, Values, parse, usage},
    gateway, grpc,
    report::Failure,
};

/// A subcommand that is run as `etcd NAME start`.
pub(crate) struct Program {
    pub(crate) name: &'static str,
    about: &'static str,
    flags: &'static [Flag],
    start: fn(&Values) -> Failure,
}

pub(crate) const PROGRAMS: &[Program] = &[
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

/// Runs the program that the first argument names.
pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let program = args.first().and_then(|word| PROGRAMS.iter().find(|p| p.name == word));
    let Some(program) = program else {
        eprintln!("Error: unknown command");
        return ExitCode::FAILURE;
    };
    let rest = &args[1..];
    let start = rest.iter().position(|arg| !arg.starts_with('-')).filter(|at| rest[*at] == "start");
    let Some(start) = start else {
        return match parse(&[], rest) {
            Ok(_) => {
                print!("{}", program.page());
                ExitCode::SUCCESS
            }
            Err(error) => refuse(&error, &program.synopsis()),
        };
    };
    let mut start_args = rest.to_vec();
    start_args.remove(start);
    match parse(program.flags, &start_args) {
        Ok(Parsed::Help) => {
            print!("start the {}\n\n{}", program.name, program.start_synopsis());
            ExitCode::SUCCESS
        }
        Ok(Parsed::Run(values)) => {
            let log = logging::Logger::stderr();
            values.notices.iter().for_each(|notice| log.write(notice));
            match (program.start)(&values) {
                Failure::Out(text) => {
                    logging::written();
                    print!("{text}");
                }
                Failure::Err(text) => logging::last_words(&text),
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
    fn page(&self) -> String {
        format!("{}\n\n{}", self.about, self.synopsis())
    }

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
