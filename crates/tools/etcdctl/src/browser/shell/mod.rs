//! `shell`: browses the key space like a file system.
//!
//! The built-in commands (*verbs*) resolve paths against the current prefix, and read at the
//! selected revision. All other etcdctl commands work as they do outside the shell.
//!
//! Lines come from a terminal, from `-c` or from a pipe. In the last two cases the first failure
//! exits the shell, and it never asks for confirmation.

mod complete;
pub(crate) mod console;
mod editor;
mod etcdctl;
mod output;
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
};
use go_text::{encoding::as_utf8, quote::quote};
use key_view::children::{prefix_of, top};
use tokio::runtime::Runtime;

use crate::{
    browser::{
        self,
        tree::{View, ls::REV},
    },
    commands::ROOT,
    session::{Session, watchdog::Watchdog},
};
use editor::Editor;
use etcdctl::Etcdctl;
use output::Output;
use place::Place;
use verbs::{ALIASES, Step, child, find_verb};
use words::CommandLine;

/// The time that the runtime needs to process a pending signal.
const SIGNAL_DELAY: Duration = Duration::from_millis(1);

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
.flags(crate::source::with_source![
    Flag::new("command", Kind::Text, "run these commands, separated by ';', and exit").short('c'),
    Flag::new("echo", Kind::Bool, "print the prompt and each command before its output"),
    REV,
]);

/// Runs the shell at the prefix `start`, or at the root prefix.
pub(super) fn run(
    invocation: &Invocation,
    session: &Session,
    mut view: View,
    start: Option<&[u8]>,
) -> Outcome {
    let runtime = &session.runtime;
    let flags = &session.flags;
    let etcdctl = Rc::new(Etcdctl::with_flags(&invocation.flags, session));
    view.keys.revision = flags.int("rev").max(0);
    outlive_interrupts(runtime)?;
    let at = match start {
        Some(path) => prefix_of(path),
        None => session.run(beginning(&view))?,
    };
    let place = Place { view, before: at.clone(), at, display: session.display(), etcdctl };
    let mut shell =
        Shell { runtime, watchdog: session.watchdog.clone(), place, echo: flags.bool("echo") };
    if flags.changed("command") {
        return shell.script(flags.text("command")).map(drop);
    }
    if stdin().is_terminal() {
        return shell.interactive();
    }
    let unreadable = |error: std::io::Error| {
        Failure::new(Code::InvalidInput, format!("cannot read standard input: {error}"))
    };
    for line in as_utf8(Box::new(stdin().lock())).map_err(unreadable)?.lines() {
        if shell.script(&line.map_err(unreadable)?)? {
            break;
        }
    }
    Ok(())
}

/// Installs a SIGINT handler, so that Ctrl-C cancels the running command and does not exit the
/// shell.
fn outlive_interrupts(runtime: &Runtime) -> Outcome {
    let _within = runtime.enter();
    Ok(tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt()).map(drop)?)
}

/// Discards a SIGINT that was meant for a child process, so that it does not cancel the next
/// command.
fn pass_signal(runtime: &Runtime) {
    runtime.block_on(async { tokio::time::sleep(SIGNAL_DELAY).await });
}

/// Returns the common root of all keys, or the empty prefix if the user may not read them all.
async fn beginning(view: &View) -> Result<Vec<u8>, Failure> {
    match top(&view.keys, 0).await {
        Err(error) if error.is(api::error::Error::PermissionDenied) => Ok(Vec::new()),
        top => Ok(top?),
    }
}

/// Asks the user a yes-or-no question.
type Confirm<'a> = &'a mut dyn FnMut(&str) -> Result<bool, Failure>;

struct Shell<'a> {
    runtime: &'a Runtime,
    watchdog: Watchdog,
    place: Place,
    /// Whether each line of a script is printed before it runs.
    echo: bool,
}

impl Shell<'_> {
    /// Runs lines non-interactively. Returns true if one of them exits the shell.
    fn script(&mut self, text: &str) -> Result<bool, Failure> {
        if self.echo {
            writeln!(stdout(), "{}{text}", self.place.prompt())?;
        }
        let refuse =
            |_: &str| Err(Failure::bad_args("cannot ask for confirmation in a script; use rm -f"));
        self.lines(text, &mut { refuse })
    }

    /// Runs lines from the terminal until the user exits.
    fn interactive(&mut self) -> Outcome {
        let mut editor = Editor::open(self.runtime)?;
        println!("Keys are shown as paths. Run `help` to list the commands. Press Ctrl-D to exit.");
        while let Some(line) = editor.line(Some(&self.place))? {
            if self.run_typed(&line, &mut editor) {
                break;
            }
            editor.save();
        }
        Ok(())
    }

    /// Runs a line from the terminal, and prints its error. Returns true if it exits the shell.
    fn run_typed(&mut self, line: &str, editor: &mut Editor<'_>) -> bool {
        match self.lines(line, &mut |question| Ok(editor.confirm(question))) {
            Ok(exits) => return exits,
            // End the line after the ^C that the terminal echoes.
            Err(failure) if failure.code == Code::Interrupted as u8 => println!(),
            Err(failure) if !failure.message.is_empty() => eprintln!("{failure}"),
            Err(_) => {}
        }
        false
    }

    fn lines(&mut self, text: &str, confirm: Confirm<'_>) -> Result<bool, Failure> {
        let commands = words::commands(text)
            .map_err(|words::Unfinished| Failure::bad_args("unterminated quote"))?;
        for command in commands {
            if self.command(command, confirm)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs one command. Returns true if it exits the shell.
    fn command(&mut self, line: CommandLine, confirm: Confirm<'_>) -> Result<bool, Failure> {
        let mut output = Output::open(line.pipe.as_deref())?;
        let outcome = self.run(line.words, &mut output, confirm);
        // A program such as `head` may close the pipe early, which is not a failure.
        let reader_closed =
            line.pipe.is_some() && matches!(&outcome, Err(failure) if failure.code == 141);
        output.close()?;
        if reader_closed { Ok(false) } else { outcome }
    }

    fn run(
        &mut self,
        words: Vec<Vec<u8>>,
        output: &mut Output,
        confirm: Confirm<'_>,
    ) -> Result<bool, Failure> {
        let words = expand_alias(words);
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
            // The command would reach the cluster, although the shell shows something else.
            self.place.view.keys.client()?;
            let outcome = self.place.etcdctl.run(words, output.take());
            pass_signal(self.runtime);
            return outcome.map(|()| false);
        };
        let invocation = go_flags::parse(vec![verb], rest).map_err(Failure::bad_args)?;
        if invocation.flags.bool("help") || name == "help" {
            let about = if name == "help" { &invocation.args[..] } else { &[name.into_bytes()] };
            verbs::help(about, output)?;
            return Ok(false);
        }
        let screen = output.screen(self.place.view.style.screen);
        let before = std::mem::replace(&mut self.place.view.style.screen, screen);
        let work = interruptible(verbs::run(&mut self.place, &invocation, output));
        let step = self.runtime.block_on(self.watchdog.during(work));
        output.flush()?;
        let outcome = match step {
            Ok(Step::Done) => Ok(false),
            Ok(Step::Exit) => Ok(true),
            Ok(Step::Confirm(deletion)) => confirm(&deletion.question).and_then(|yes| {
                if yes {
                    let work = write::delete(&self.place, deletion, output);
                    self.runtime.block_on(self.watchdog.during(interruptible(work)))?;
                }
                Ok(false)
            }),
            Err(failure) => Err(failure),
        };
        self.place.view.style.screen = before;
        outcome
    }
}

/// Runs `work` until it completes or Ctrl-C is pressed.
async fn interruptible<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => Err(Failure::silent(Code::Interrupted as u8)),
    }
}

/// Expands an alias in the first word.
fn expand_alias(mut words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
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
