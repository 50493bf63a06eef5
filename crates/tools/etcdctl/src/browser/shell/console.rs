//! The interactive `sh`: a key browser that also runs `sh` command lines.
//!
//! The first word of a line decides which of the two runs it. The prompt appears even if no member
//! responds, because the first lines often export the connection settings.

use std::{process::ExitCode, rc::Rc, time::Duration};

use client::client::Client;
use go_flags::{exit::Failure, format::Format};
use key_view::{
    decode::paint::Screen,
    keyspace::{Keyspace, Origin},
};
use tokio::runtime::Runtime;

use super::{
    Shell, beginning,
    editor::Editor,
    etcdctl::Etcdctl,
    outlive_interrupts,
    place::Place,
    verbs::{ALIASES, child, find_verb},
};
use crate::{
    browser::tree::{OutputStyle, View},
    commands::ROOT,
    global::{FLAGS, Spec, variable},
    session::kubeadm,
};
use printer::Display;

/// How long to wait for a member before the first prompt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the key browser for an `sh` whose input is a terminal.
pub fn console(mut sh: mini_sh::Shell) -> ExitCode {
    let export = format!("export {}={}", kubeadm::VARIABLE, kubeadm::DIRECTORY);
    if let Err(mini_sh::Exit(code)) = sh.run(&export) {
        return code.into();
    }
    run(sh).map_or_else(|failure| failure.exit(), ExitCode::from)
}

/// Creates a client from the variables that `sh` has exported.
fn connect<'a>(runtime: &'a Runtime, sh: &mini_sh::Shell) -> Result<Shell<'a>, Failure> {
    let mut variables = sh.exported("");
    variables.retain(|(_, value)| !value.is_empty());
    let words = variables.iter().filter_map(|(name, value)| {
        let flag = FLAGS.iter().find(|flag| variable(flag.name) == *name)?;
        Some(format!("--{}={value}", flag.name).into_bytes())
    });
    let words: Vec<_> = words.collect();
    let mut flags = go_flags::parse(vec![&ROOT], &words).map_err(Failure::bad_args)?.flags.clone();
    kubeadm::use_certificates(&mut flags, |name| {
        variables.iter().find(|(it, _)| it == name).map(|(_, value)| value.clone())
    });
    let client = runtime.block_on(Client::new(Spec::from_flags(&flags)?.config()?))?;
    let keys = Keyspace {
        origin: Origin::Cluster(client),
        timeout: flags.duration("command-timeout"),
        revision: 0,
    };
    let view = View { keys, style: OutputStyle { screen: Screen::stdout(), json: false } };
    let display = Display { format: Format::Simple, hex: false, value_only: false };
    let etcdctl = Rc::new(Etcdctl::InSh(sh.clone()));
    let place = Place { view, at: Vec::new(), before: Vec::new(), display, etcdctl };
    Ok(Shell { runtime, watchdog: Default::default(), place, echo: false })
}

/// Runs lines from the terminal until the user exits, and returns the exit code.
fn run(mut sh: mini_sh::Shell) -> Result<u8, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = &runtime.map_err(Failure::error)?;
    outlive_interrupts(runtime)?;
    let mut editor = Editor::open(runtime)?;
    println!(
        "This is oxetcd, not a POSIX shell: ls, cd, cat and rm operate on KEYS (see \
         `help`).\nCommands such as etcdctl, etcdutl and export run as in sh (see `sh \
         --help`). Press Ctrl-D to exit."
    );
    let mut keys = connect(runtime, &sh);
    if let Err(failure) = keys.as_mut().map_err(|failure| failure.clone()).and_then(enter_root) {
        println!(
            "Not connected ({failure}). To connect, export ETCDCTL_ENDPOINTS, \
             ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY or ETCDCTL_USER as needed."
        );
    }
    loop {
        let place = keys.as_ref().ok().map(|keys| &keys.place);
        let Some(line) = editor.line(place)? else { return Ok(0) };
        if is_about_keys(&line) {
            keys = keys.or_else(|_| connect(runtime, &sh));
            match keys.as_mut().map(|keys| keys.run_typed(&line, &mut editor)) {
                Ok(true) => return Ok(0),
                Ok(false) => {}
                Err(failure) => eprintln!("{failure}"),
            }
        } else if let Some(line) = editor.continued(line, mini_sh::is_unfinished) {
            let before = sh.exported("ETCDCTL_");
            if let Err(mini_sh::Exit(code)) = sh.run(&line) {
                return Ok(code);
            }
            super::pass_signal(runtime);
            if sh.exported("ETCDCTL_") != before {
                keys = connect(runtime, &sh);
            }
        }
        editor.save();
    }
}

/// Changes to the root prefix, which also tests the connection.
fn enter_root(keys: &mut Shell<'_>) -> Result<(), Failure> {
    let mut view = keys.place.view.clone();
    view.keys.timeout = CONNECT_TIMEOUT;
    keys.place.at = keys.runtime.block_on(beginning(&view))?;
    Ok(())
}

fn is_about_keys(line: &str) -> bool {
    let mut words = line.trim_start().split(|c: char| c.is_whitespace() || ";|".contains(c));
    match words.next().unwrap_or_default() {
        "exit" => false,
        "quit" => true,
        word => {
            find_verb(word.as_bytes()).is_some()
                || ALIASES.iter().any(|(name, _)| *name == word)
                || child(&ROOT, word.as_bytes()).is_some()
        }
    }
}
