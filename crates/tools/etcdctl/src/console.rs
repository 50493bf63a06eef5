//! etcdctl's part of `sh` on a terminal: a client by the variables that were exported there.

use std::{
    ffi::OsStr,
    io::Write,
    os::unix::ffi::OsStrExt,
    path::Path,
    process::{ExitCode, Stdio},
    rc::Rc,
};

use api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use client::client::Client;
use etcdctl_shell::{Etcdctl, Keyspace, Look, View, decode::paint::Screen};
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
};

/// The folder of certificates in the pod that kubeadm makes.
const KUBEADM_FOLDER: &str = "/etc/kubernetes/pki/etcd";
/// The files there that are meant for a client of the member, by flag.
const KUBEADM_FILES: [(&str, &str); 3] =
    [("cacert", "ca.crt"), ("cert", "healthcheck-client.crt"), ("key", "healthcheck-client.key")];
const PLAIN: Display = Display { format: Format::Simple, hex: false, value_only: false };

type Variables = Vec<(String, String)>;

/// Runs the shell over the keys for an `sh` whose input is a terminal.
pub fn console(sh: mini_sh::Shell) -> ExitCode {
    etcdctl_shell::console(sh, &ROOT, connect).map_or_else(|failure| failure.exit(), ExitCode::from)
}

fn connect(runtime: &Runtime, sh: &mini_sh::Shell) -> Result<(View, Rc<dyn Etcdctl>), Failure> {
    let mut variables = sh.exported(&variable(""));
    variables.retain(|(_, value)| !value.is_empty());
    variables.extend(of_kubeadm(&variables, Path::new(KUBEADM_FOLDER)).unwrap_or_default());
    let words = variables.iter().filter_map(|(name, value)| {
        let flag = FLAGS.iter().find(|flag| variable(flag.name()) == *name)?;
        Some(format!("--{}={value}", flag.name()).into_bytes())
    });
    let words: Vec<_> = words.collect();
    let flags = go_flags::parse(vec![&ROOT], &words).map_err(Failure::bad_args)?.flags().clone();
    let client = runtime.block_on(Client::new(Spec::from_flags(&flags)?.config()?))?;
    let keys = Keyspace { client, timeout: flags.duration("command-timeout"), revision: 0 };
    let view = View { keys, look: Look { screen: Screen::stdout(), json: false } };
    Ok((view, Rc::new(InSh { sh: sh.clone(), variables })))
}

/// Names kubeadm's certificates, if they are there and no variable names a member or a certificate.
fn of_kubeadm(given: &Variables, folder: &Path) -> Option<Variables> {
    let deciding = ["endpoints", "discovery-srv", "cacert", "cert", "key"].map(variable);
    if given.iter().any(|(name, _)| deciding.contains(name)) {
        return None;
    }
    let files = KUBEADM_FILES.iter().map(|(flag, name)| {
        let file = folder.join(name);
        file.exists().then(|| (variable(flag), file.display().to_string()))
    });
    files.collect()
}

/// etcdctl with the variables that the keys were opened by.
struct InSh {
    sh: mini_sh::Shell,
    variables: Variables,
}

impl Etcdctl for InSh {
    fn root(&self) -> &'static Command {
        &ROOT
    }

    fn run(&self, words: &[Vec<u8>], output: Option<Stdio>) -> Outcome {
        let command = self.sh.program(b"etcdctl");
        let mut command = command.ok_or_else(|| Failure::error("etcdctl: not found"))?;
        command.envs(self.variables.clone()).args(words.iter().map(|word| OsStr::from_bytes(word)));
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
