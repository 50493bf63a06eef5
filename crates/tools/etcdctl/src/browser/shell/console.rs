//! `sh` on a terminal: the shell over the keys, in which lines of `sh` run too.
//!
//! The first word of a line decides which of the two reads it. The prompt comes whether or not a member
//! answers: the first lines are often those that say how to reach one.

use std::{rc::Rc, time::Duration};

use go_flags::{Command, exit::Failure};
use tokio::runtime::Runtime;

use super::{
    Shell, beginning,
    editor::Editor,
    etcdctl::{Etcdctl, child},
    outlive_interrupts,
    place::Place,
    verbs::{ALIASES, verbs},
};
use crate::browser::tree::View;

/// How long the first prompt waits for a member.
const FIRST_LOOK: Duration = Duration::from_secs(1);

/// Opens the keys by the variables of an `sh`.
pub type Connect = fn(&Runtime, &mini_sh::Shell) -> Result<(View, Rc<dyn Etcdctl>), Failure>;

/// Reads lines from the terminal until it ends; returns the exit code. `root` is etcdctl's table.
pub fn run(
    mut sh: mini_sh::Shell,
    root: &'static Command,
    connect: Connect,
) -> Result<u8, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = &runtime.map_err(Failure::error)?;
    outlive_interrupts(runtime)?;
    let mut editor = Editor::open(runtime)?;
    println!(
        "This is oxetcd, not a POSIX shell: ls, cd, cat and rm operate on KEYS (see \
         `help`).\nCommands such as etcdctl, etcdutl and export run as in sh (see `sh \
         --help`). Press Ctrl-D to exit."
    );
    let open = |sh: &mini_sh::Shell| {
        let (view, etcdctl) = connect(runtime, sh)?;
        let place = Place { view, at: Vec::new(), before: Vec::new(), etcdctl };
        Ok::<_, Failure>(Shell { runtime, place, echo: false })
    };
    let mut keys = open(&sh);
    if let Err(failure) = keys.as_mut().map_err(|failure| failure.clone()).and_then(first_look) {
        println!(
            "Not connected ({failure}). To connect, export ETCDCTL_ENDPOINTS, \
             ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY or ETCDCTL_USER as needed."
        );
    }
    loop {
        let place = keys.as_ref().ok().map(|keys| &keys.place);
        let Some(line) = editor.line(place)? else { return Ok(0) };
        if is_about_keys(&line, root) {
            keys = keys.or_else(|_| open(&sh));
            match keys.as_mut().map(|keys| keys.typed(&line, &mut editor)) {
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
                keys = open(&sh);
            }
        }
        editor.save();
    }
}

/// Goes to where all keys begin.
fn first_look(keys: &mut Shell<'_>) -> Result<(), Failure> {
    let mut view = keys.place.view.clone();
    view.keys.timeout = FIRST_LOOK;
    keys.place.at = keys.runtime.block_on(beginning(&view))?;
    Ok(())
}

fn is_about_keys(line: &str, root: &'static Command) -> bool {
    let mut words = line.trim_start().split(|c: char| c.is_whitespace() || ";|".contains(c));
    match words.next().unwrap_or_default() {
        "exit" => false,
        "quit" => true,
        word => {
            verbs(root).iter().any(|verb| verb.name() == word)
                || ALIASES.iter().any(|(name, _)| *name == word)
                || child(root, word.as_bytes()).is_some()
        }
    }
}
