//! etcdctl's part of `sh` on a terminal: a client by the variables that were exported there.

use std::{
    ffi::OsStr,
    io::Write,
    os::unix::ffi::OsStrExt,
    process::{ExitCode, Stdio},
    rc::Rc,
};

use crate::browser::{Etcdctl, Keyspace, Look, View, decode::paint::Screen};
use api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use client::client::Client;
use go_flags::{
    Command,
    exit::{Failure, Outcome},
    flag::Flags,
    format::Format,
};
use tokio::runtime::Runtime;

use crate::{
    commands::{ROOT, get, put},
    global::{FLAGS, Spec, variable},
    printer::{Answer, Display},
    session::kubeadm,
};

const PLAIN: Display = Display { format: Format::Simple, hex: false, value_only: false };

/// Runs the shell over the keys for an `sh` whose input is a terminal.
pub fn console(mut sh: mini_sh::Shell) -> ExitCode {
    let export = format!("export {}={}", kubeadm::VARIABLE, kubeadm::DIRECTORY);
    if let Err(mini_sh::Exit(code)) = sh.run(&export) {
        return code.into();
    }
    crate::browser::console(sh, &ROOT, connect)
        .map_or_else(|failure| failure.exit(), ExitCode::from)
}

fn connect(runtime: &Runtime, sh: &mini_sh::Shell) -> Result<(View, Rc<dyn Etcdctl>), Failure> {
    let mut variables = sh.exported("");
    variables.retain(|(_, value)| !value.is_empty());
    let words = variables.iter().filter_map(|(name, value)| {
        let flag = FLAGS.iter().find(|flag| variable(flag.name()) == *name)?;
        Some(format!("--{}={value}", flag.name()).into_bytes())
    });
    let words: Vec<_> = words.collect();
    let mut flags =
        go_flags::parse(vec![&ROOT], &words).map_err(Failure::bad_args)?.flags().clone();
    kubeadm::use_certificates(&mut flags, |name| {
        variables.iter().find(|(it, _)| it == name).map(|(_, value)| value.clone())
    });
    let client = runtime.block_on(Client::new(Spec::from_flags(&flags)?.config()?))?;
    let keys = Keyspace { client, timeout: flags.duration("command-timeout"), revision: 0 };
    let view = View { keys, look: Look { screen: Screen::stdout(), json: false } };
    Ok((view, Rc::new(InSh { sh: sh.clone() })))
}

/// etcdctl as a program of the shell, which passes its variables on.
struct InSh {
    sh: mini_sh::Shell,
}

impl Etcdctl for InSh {
    fn root(&self) -> &'static Command {
        &ROOT
    }

    fn run(&self, words: &[Vec<u8>], output: Option<Stdio>) -> Outcome {
        let command = self.sh.program(b"etcdctl");
        let mut command = command.ok_or_else(|| Failure::error("etcdctl: not found"))?;
        command.args(words.iter().map(|word| OsStr::from_bytes(word)));
        let status = command.stdout(output.unwrap_or_else(Stdio::inherit)).status();
        if status.map_err(Failure::error)?.success() { Ok(()) } else { Err(Failure::silent(1)) }
    }

    fn get(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<RangeRequest, Failure> {
        get::request(flags, args)
    }

    fn put(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<PutRequest, Failure> {
        put::request(flags, args, || None)
    }

    fn print_get(&self, answer: &RangeResponse, value_only: bool, out: &mut dyn Write) -> Outcome {
        Display { value_only, ..PLAIN }.write(&Answer::Get(answer), out)
    }

    fn print_put(&self, answer: &PutResponse, out: &mut dyn Write) -> Outcome {
        PLAIN.write(&Answer::Put(answer), out)
    }
}
