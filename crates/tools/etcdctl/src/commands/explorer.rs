//! The commands of the crate `explore`, which etcd's etcdctl does not have.

use std::{
    ffi::OsString,
    io::{BufWriter, Write, stdout},
    os::unix::{ffi::OsStringExt, process::CommandExt},
    path::PathBuf,
    process::{self, Stdio},
    rc::Rc,
};

use crate::browser::{Etcdctl, Keyspace, Look, View, decode::paint::Screen};
use api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use client::config::Credentials;
use go_flags::{
    Command, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flags, Kind},
    format::Format,
};

use super::{get, put};
use crate::{
    global::variable,
    printer::{Answer, Display},
    session::Session,
};

/// A command of the explorer that can be run.
pub(crate) const fn runs(command: Command) -> Command {
    command.runs(run)
}

fn run(invocation: &Invocation) -> Outcome {
    let name = invocation.command().name();
    let path = crate::browser::arguments(invocation)?;
    let session = Session::open(invocation)?;
    let json = match session.format() {
        Format::Simple => false,
        Format::Json if name != "tree" => true,
        _ => return Err(Format::unsupported(session.flags().text("write-out"))),
    };
    let keys = Keyspace { client: session.client()?, timeout: session.timeout(), revision: 0 };
    let view = View { keys, look: Look { screen: Screen::stdout(), json } };
    if name == "shell" {
        let shell = Rc::new(Shell::new(invocation, &session));
        return crate::browser::shell(session.runtime(), view, shell, session.flags(), path);
    }
    let mut out = BufWriter::new(stdout().lock());
    let outcome = session.run(crate::browser::read(name, &view, session.flags(), path, &mut out));
    out.flush()?;
    outcome
}

/// What the shell is given. Commands that are no verbs of its own run in a process of their own, with the
/// flags that the shell was started with: what ends them, as a signal does, does not end the shell.
struct Shell {
    program: Option<PathBuf>,
    /// Flags that were given to the shell.
    flags: Vec<OsString>,
    /// The password that was asked for.
    password: Option<String>,
    display: Display,
}

impl Shell {
    /// With what the shell was called with.
    fn new(invocation: &Invocation, session: &Session) -> Shell {
        let given = invocation.flags().inherited().into_iter().filter(|(_, given)| *given);
        let flags = given.map(|(flag, _)| {
            let value = match flag.kind() {
                Kind::List => invocation.flags().list(flag.name()).join(","),
                _ => invocation.flags().shown(flag.name()),
            };
            format!("--{}={value}", flag.name()).into()
        });
        let asked = session.flags().text("password").is_empty()
            && !session.flags().text("user").contains(':');
        let password = match &session.spec().credentials {
            Some(Credentials::Password { password, .. }) if asked => Some(password.clone()),
            _ => None,
        };
        let program = std::env::current_exe().ok();
        Shell { program, flags: flags.collect(), password, display: session.display() }
    }
}

impl Etcdctl for Shell {
    fn root(&self) -> &'static Command {
        &super::ROOT
    }

    fn run(&self, words: &[Vec<u8>], output: Option<Stdio>) -> Outcome {
        let Some(program) = &self.program else {
            return Err(Failure::error(
                "cannot run the command: the path of the etcdctl executable is unknown (is \
                 /proc mounted?)",
            ));
        };
        let mut command = process::Command::new(program);
        command.arg0("etcdctl").args(&self.flags);
        command.args(words.iter().map(|word| OsString::from_vec(word.clone())));
        if let Some(password) = &self.password {
            command.env(variable("password"), password);
        }
        if let Some(output) = output {
            command.stdout(output);
        }
        let status = command.status().map_err(Failure::error)?;
        match status.code() {
            Some(0) => Ok(()),
            // It has told why.
            Some(code) => Err(Failure::silent(code.to_le_bytes()[0])),
            None => Err(Failure::silent(Code::Interrupted as u8)),
        }
    }

    fn get(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<RangeRequest, Failure> {
        get::request(flags, args)
    }

    fn print_get(&self, answer: &RangeResponse, value_only: bool, out: &mut dyn Write) -> Outcome {
        Display { value_only, ..self.display }.write(&Answer::Get(answer), out)
    }

    fn put(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<PutRequest, Failure> {
        put::request(flags, args, || None)
    }

    fn print_put(&self, answer: &PutResponse, out: &mut dyn Write) -> Outcome {
        self.display.write(&Answer::Put(answer), out)
    }
}
