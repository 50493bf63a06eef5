//! `shell`: the keyspace as a place to walk around in. Verbs read paths from the prefix that the
//! shell is in and at the revision it looks at; every command of etcdctl works too, as it does
//! outside.
//!
//! Lines come from a terminal, with editing, history and completion, or from `-c` or a pipe, where
//! the first failure ends the shell and nothing is asked.

mod complete;
pub(crate) mod console;
mod editor;
mod etcdctl;
mod help;
mod output;
mod path;
mod place;
pub(crate) mod read;
mod verbs;
mod watching;
mod words;
mod write;

use std::{
    io::{BufRead, IsTerminal, Write, stdin, stdout},
    rc::Rc,
    time::Duration,
};

use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::{Flag, Kind},
    unicode,
};
use go_text::quote::quote;
use inspect::key_view::children::{prefix_of, top};
use tokio::runtime::Runtime;

use crate::{
    browser::{
        self,
        tree::{View, ls::REV},
    },
    commands::ROOT,
    session::Session,
};
use editor::Editor;
use etcdctl::Etcdctl;
use output::Output;
use place::Place;
use verbs::{ALIASES, Step, child, find_verb};
use words::CommandLine;

/// Within this time a signal that has come is noticed.
const SIGNAL_PASSES: Duration = Duration::from_millis(1);

/// `shell`.
pub(crate) static COMMAND: Command = Command::new(
    "shell [options] [prefix]",
    "Opens an interactive shell for browsing keys with ls, cd, cat, rm, watch and more",
    browser::run,
)
.long(
    "Opens a shell for browsing and editing keys. Commands are read from the terminal, from \
     standard\ninput or from -c. Run `help` in the shell to list them.\n\nKeys are treated \
     as paths separated by '/'. Kubernetes objects and JSON values are shown as YAML.\n`rev \
     N` shows the keys as they were at revision N.",
)
.example(
    "  etcdctl shell\n  \
              etcdctl shell /registry/pods -c 'ls; cat default/web-1'",
)
.group(Group::Own)
.flags(&[
    Flag::new("command", Kind::Text, "run these commands, separated by ';', and exit").short('c'),
    Flag::new("echo", Kind::Bool, "print the prompt and each command before its output"),
    REV,
]);

/// Runs the shell from the prefix `start` on; without one, from where all keys begin.
pub(super) fn run(
    invocation: &Invocation,
    session: &Session,
    mut view: View,
    start: Option<&[u8]>,
) -> Outcome {
    let (runtime, flags) = (&session.runtime, &session.flags);
    let etcdctl = Rc::new(Etcdctl::with_flags(invocation.flags(), session));
    view.keys.revision = flags.int("rev").max(0);
    outlive_interrupts(runtime)?;
    let at = match start {
        Some(path) => prefix_of(path),
        None => runtime.block_on(beginning(&view))?,
    };
    let place = Place { view, before: at.clone(), at, display: session.display(), etcdctl };
    let mut shell = Shell { runtime, place, echo: flags.bool("echo") };
    if flags.changed("command") {
        return shell.script(flags.text("command")).map(drop);
    }
    if stdin().is_terminal() {
        return shell.interactive();
    }
    let unreadable = |error: std::io::Error| {
        Failure::new(Code::InvalidInput, format!("cannot read standard input: {error}"))
    };
    for line in unicode::as_utf8(Box::new(stdin().lock())).map_err(unreadable)?.lines() {
        if shell.script(&line.map_err(unreadable)?)? {
            break;
        }
    }
    Ok(())
}

/// Has Ctrl-C end what runs, not the shell.
fn outlive_interrupts(runtime: &Runtime) -> Outcome {
    let _within = runtime.enter();
    Ok(tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt()).map(drop)?)
}

/// Lets a signal pass that ended another process: it came here too, and is not for what comes next.
fn pass_signal(runtime: &Runtime) {
    runtime.block_on(async { tokio::time::sleep(SIGNAL_PASSES).await });
}

/// Where all keys begin; for who may not see that, the empty prefix.
async fn beginning(view: &View) -> Result<Vec<u8>, Failure> {
    match top(&view.keys, 0).await {
        Err(error) if error.is(api::error::Error::PermissionDenied) => Ok(Vec::new()),
        top => Ok(top?),
    }
}

/// The shell at work.
struct Shell<'a> {
    runtime: &'a Runtime,
    place: Place,
    /// Lines that nobody typed are shown.
    echo: bool,
}

impl Shell<'_> {
    /// Runs lines that nobody watches; true when one of them ends the shell.
    fn script(&mut self, text: &str) -> Result<bool, Failure> {
        if self.echo {
            writeln!(stdout(), "{}{text}", self.place.prompt())?;
        }
        let refuse =
            |_: &str| Err(Failure::bad_args("cannot ask for confirmation in a script; use rm -f"));
        self.lines(text, &mut { refuse })
    }

    /// Reads lines from the terminal until it ends.
    fn interactive(&mut self) -> Outcome {
        let mut editor = Editor::open(self.runtime)?;
        println!("Keys are shown as paths. Run `help` to list the commands. Press Ctrl-D to exit.");
        while let Some(line) = editor.line(Some(&self.place))? {
            if self.typed(&line, &mut editor) {
                break;
            }
            editor.save();
        }
        Ok(())
    }

    /// Runs a line from the terminal and tells its failure; true when it ends the shell.
    fn typed(&mut self, line: &str, editor: &mut Editor<'_>) -> bool {
        match self.lines(line, &mut |question| Ok(editor.confirm(question))) {
            Ok(ends) => return ends,
            // Behind the ^C that the terminal shows.
            Err(failure) if failure.code() == Code::Interrupted as u8 => println!(),
            Err(failure) if !failure.message().is_empty() => eprintln!("{failure}"),
            Err(_) => {}
        }
        false
    }

    fn lines(
        &mut self,
        text: &str,
        confirm: &mut dyn FnMut(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let commands = words::commands(text)
            .map_err(|words::Unfinished| Failure::bad_args("unterminated quote"))?;
        for command in commands {
            if self.command(command, confirm)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs one command; true when it ends the shell.
    fn command(
        &mut self,
        line: CommandLine,
        confirm: &mut dyn FnMut(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let mut output = Output::open(line.pipe.as_deref())?;
        let outcome = self.run(line.words, &mut output, confirm);
        // What a program that reads the output did not want is no failure.
        let left = line.pipe.is_some() && matches!(&outcome, Err(failure) if failure.code() == 141);
        output.close()?;
        if left { Ok(false) } else { outcome }
    }

    fn run(
        &mut self,
        words: Vec<Vec<u8>>,
        output: &mut Output,
        confirm: &mut dyn FnMut(&str) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        let words = expanded(words);
        let Some((name, rest)) = words.split_first() else {
            return Err(Failure::bad_args("no command before '|'"));
        };
        let name = String::from_utf8_lossy(name).into_owned();
        let Some(verb) = find_verb(name.as_bytes()) else {
            let known = child(&ROOT, name.as_bytes()).is_some();
            let words = match name.as_str() {
                "etcdctl" => rest,
                _ if known => &words,
                _ => {
                    let text = format!("unknown command {}; run `help` for a list", quote(&name));
                    return Err(Failure::bad_args(text));
                }
            };
            let outcome = self.place.etcdctl.run(words, output.take());
            pass_signal(self.runtime);
            return outcome.map(|()| false);
        };
        let invocation = go_flags::parse(vec![verb], rest).map_err(Failure::bad_args)?;
        if invocation.flags().bool("help") || name == "help" {
            let about = if name == "help" { invocation.args() } else { &[name.into_bytes()] };
            help::help(about, output)?;
            return Ok(false);
        }
        let screen = output.screen(self.place.view.look.screen);
        let before = std::mem::replace(&mut self.place.view.look.screen, screen);
        let step =
            self.runtime.block_on(interruptible(verbs::run(&mut self.place, &invocation, output)));
        output.flush()?;
        let outcome = match step {
            Ok(Step::Done) => Ok(false),
            Ok(Step::Exit) => Ok(true),
            Ok(Step::Confirm(deletion)) => confirm(&deletion.question).and_then(|yes| {
                if yes {
                    let work = write::delete(&self.place, deletion, output);
                    self.runtime.block_on(interruptible(work))?;
                }
                Ok(false)
            }),
            Err(failure) => Err(failure),
        };
        self.place.view.look.screen = before;
        outcome
    }
}

/// Work that Ctrl-C ends.
async fn interruptible<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => Err(Failure::silent(Code::Interrupted as u8)),
    }
}

/// The words with a short word for a command replaced by that.
fn expanded(mut words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let Some(first) = words.first() else { return words };
    if first == b"quit" {
        words[0] = b"exit".to_vec();
    }
    let alias = ALIASES.iter().find(|(name, _)| name.as_bytes() == words[0]);
    if let Some((_, command)) = alias {
        let command = command.iter().map(|word| word.as_bytes().to_vec());
        words.splice(..1, command);
    }
    words
}
