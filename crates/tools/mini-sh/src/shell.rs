//! Runs scripts: expands words, starts programs, and tracks variables, options and the working
//! directory.
//!
//! That state is in [`Shell`] and not in the process, so a subshell is a clone.

use std::{
    io::{self, Read},
    os::unix::{
        ffi::OsStrExt,
        process::{CommandExt, ExitStatusExt},
    },
    path::PathBuf,
    process::Command,
    thread,
};

use go_text::error::system;

use crate::{
    fields::Fields,
    precheck,
    programs::{self, Call, NOT_FOUND, check_built_in},
    streams::Streams,
    syntax::{self, Part, Pipeline, Simple, When, Word},
    variables::{Variables, os, shown},
};

/// The exit code for syntax errors and misused built-in commands.
pub(crate) const MISUSED: u8 = 2;
const CANNOT_RUN: u8 = 126;
/// Added to the number of the signal that killed a program.
const SIGNALLED: i32 = 128;

type Words = Vec<Vec<u8>>;

/// The shell has exited with this code.
#[derive(Debug)]
pub struct Exit(pub u8);

/// The reasons for which the rest of a script does not run.
enum Stop {
    Exit(u8),
    /// Ctrl-C killed a program.
    Interrupted,
    /// An error that a POSIX shell has too. Inside a subshell it ends only the subshell.
    Failed(String),
    /// The script needs something that this shell lacks. This ends all enclosing subshells and the
    /// script, so that it cannot be mistaken for a false condition or for empty output.
    Aborted(u8),
}

/// Reports why the script is aborted. The message ignores redirections such as `2>/dev/null`.
fn abort(code: u8, why: &str) -> Stop {
    eprintln!("sh: {why}; the script was stopped (see sh --help)");
    Stop::Aborted(code)
}

/// A command that has been expanded and checked, and is ready to run.
enum Ready {
    /// The command has already finished with this exit code.
    Done(u8),
    /// The words of a built-in command, and the variables including its assignments.
    BuiltIn(Words, Variables),
    Program {
        name: Vec<u8>,
        command: Box<Command>,
        is_exec: bool,
    },
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        abort(MISUSED, &system(&error))
    }
}

impl Stop {
    /// Prints the reason unless it has been printed, and returns the exit code.
    fn code(self) -> u8 {
        match self {
            Stop::Exit(code) | Stop::Aborted(code) => code,
            Stop::Interrupted => (SIGNALLED + libc::SIGINT) as u8,
            Stop::Failed(why) => {
                eprintln!("sh: {why}");
                MISUSED
            }
        }
    }
}

/// The options of `set`.
#[derive(Clone, Debug, Default)]
struct Options {
    errexit: bool,
    nounset: bool,
    xtrace: bool,
    pipefail: bool,
}

#[derive(Clone, Debug)]
pub struct Shell {
    variables: Variables,
    /// `$0`, `$1` and so on.
    arguments: Words,
    dir: PathBuf,
    options: Options,
    /// `$?`.
    status: u8,
    /// The exit code of the last `$(...)` of the current command.
    substituted: u8,
    is_subshell: bool,
}

impl Shell {
    /// Creates a shell with the environment and the working directory of this process.
    pub(crate) fn of_process() -> Shell {
        Shell {
            variables: Variables::of_process(),
            arguments: vec![b"sh".to_vec()],
            dir: std::env::current_dir().unwrap_or_else(|_| ".".into()),
            options: Options::default(),
            status: 0,
            substituted: 0,
            is_subshell: false,
        }
    }

    /// Runs a line that was typed. Errors are printed and do not exit the shell.
    pub fn run(&mut self, line: &str) -> Result<(), Exit> {
        self.status = match self.text(line.as_bytes(), false) {
            Err(Stop::Exit(code)) => return Err(Exit(code)),
            Err(stop @ Stop::Interrupted) => {
                // End the line after the ^C that the terminal echoes.
                eprintln!();
                stop.code()
            }
            result => result.unwrap_or_else(Stop::code),
        };
        Ok(())
    }

    /// Lists the exported variables whose names begin with `prefix`.
    pub fn exported(&self, prefix: &str) -> Vec<(String, String)> {
        let all = self.variables.environment();
        all.filter(|(name, _)| name.as_bytes().starts_with(prefix.as_bytes()))
            .map(|(name, value)| (name.display().to_string(), value.display().to_string()))
            .collect()
    }

    /// Finds a program, to be run in the shell's directory and with its environment.
    pub fn program(&self, name: &[u8]) -> Option<Command> {
        self.command(name, None).ok()
    }

    fn command(&self, name: &[u8], arguments: Option<&[Vec<u8>]>) -> Result<Command, String> {
        let path = self.variables.get(b"PATH");
        let mut command = programs::checked(name, arguments, path, &self.dir)?;
        command.env_clear().envs(self.variables.environment());
        // The user may lack permission to enter the inherited working directory, so set it only if
        // it differs.
        if std::env::current_dir().is_ok_and(|own| own != self.dir) {
            command.current_dir(&self.dir);
        }
        Ok(command)
    }

    /// Runs a script, and replaces this process with its last program. If a container's command is
    /// `sh -c "etcd ..."`, etcd then receives the stop signal.
    pub(crate) fn finish_with(mut self, script: &[u8]) -> u8 {
        self.text(script, true).unwrap_or_else(Stop::code)
    }

    pub(crate) fn set_arguments(&mut self, name: Option<&Vec<u8>>, arguments: &[Vec<u8>]) {
        let name = name.unwrap_or(&self.arguments[0]).clone();
        self.arguments = [&[name], arguments].concat();
    }

    /// Applies the options at the start of `words`. Returns those of the letters in `others` that
    /// were among them, and the remaining words.
    pub(crate) fn set_options<'w>(
        &mut self,
        mut words: &'w [Vec<u8>],
        others: &[u8],
    ) -> Result<(Vec<u8>, &'w [Vec<u8>]), String> {
        let mut found = Vec::new();
        while let Some([sign @ (b'-' | b'+'), letters @ ..]) = words.first().map(Vec::as_slice) {
            words = &words[1..];
            if letters == b"-" {
                break;
            }
            for letter in letters.chunks(1) {
                let long = if letter == b"o" { words.split_off_first() } else { None };
                let on = *sign == b'-';
                match long.map_or(letter, Vec::as_slice) {
                    b"e" | b"errexit" => self.options.errexit = on,
                    b"u" | b"nounset" => self.options.nounset = on,
                    b"x" | b"xtrace" => self.options.xtrace = on,
                    b"pipefail" => self.options.pipefail = on,
                    [other] if others.contains(other) => found.push(*other),
                    name => return Err(format!("unsupported option {:?}", shown(name))),
                }
            }
        }
        Ok((found, words))
    }

    fn subshell(&self) -> Shell {
        Shell { is_subshell: true, ..self.clone() }
    }

    fn text(&mut self, text: &[u8], is_last: bool) -> Result<u8, Stop> {
        let script = syntax::parse(text).map_err(|why| Stop::Failed(why.to_string()))?;
        if let Err(why) = precheck::check(&script, self.variables.get(b"PATH"), &self.dir) {
            eprintln!("sh: {why}; nothing was run (see sh --help)");
            return Err(Stop::Aborted(NOT_FOUND));
        }
        self.script(&script, Streams::of_process()?, is_last)
    }

    fn script(&mut self, script: &[Pipeline], streams: Streams, is_last: bool) -> Result<u8, Stop> {
        for (at, pipeline) in script.iter().enumerate() {
            if matches!((pipeline.when, self.status), (When::Succeeded, 1..) | (When::Failed, 0)) {
                continue;
            }
            let next = script.get(at + 1);
            self.status = match &pipeline.commands[..] {
                [only] => {
                    let mut streams = streams.try_clone()?;
                    let ready = self.prepare(only, &mut streams)?;
                    self.execute(ready, &streams, is_last && next.is_none())?
                }
                several => self.pipeline(several, &streams)?,
            };
            let is_tested = next.is_some_and(|next| next.when != When::Always);
            if self.options.errexit && self.status != 0 && !is_tested {
                return Err(Stop::Exit(self.status));
            }
        }
        Ok(self.status)
    }

    fn pipeline(&self, commands: &[Simple], streams: &Streams) -> Result<u8, Stop> {
        let each = commands.iter().map(|_| streams.try_clone());
        let mut each = each.collect::<io::Result<Vec<_>>>()?;
        for at in 1..each.len() {
            let (reader, writer) = io::pipe()?;
            each[at - 1].set(1, writer);
            each[at].set(0, reader);
        }
        thread::scope(|scope| {
            let mut running = Vec::new();
            // A command starts only after those to its left have passed their checks. Otherwise it
            // would take the end of its input for empty output.
            for (command, mut streams) in commands.iter().zip(each) {
                let mut subshell = self.subshell();
                let ready = match subshell.prepare(command, &mut streams) {
                    Err(stop @ (Stop::Interrupted | Stop::Aborted(_))) => return Err(stop),
                    ready => ready,
                };
                let run = move || subshell.execute(ready?, &streams, false);
                running.push(thread::Builder::new().spawn_scoped(scope, run)?);
            }
            let mut status = 0;
            for command in running {
                let code = join_subshell(command)?;
                if code != 0 || !self.options.pipefail {
                    status = code;
                }
            }
            Ok(status)
        })
    }

    /// Expands and checks a command, then applies its redirections to `streams`. A command that
    /// fails the check therefore does not truncate its output file.
    fn prepare(&mut self, simple: &Simple, streams: &mut Streams) -> Result<Ready, Stop> {
        self.substituted = 0;
        let mut words = Words::new();
        for word in &simple.words {
            let assigns = words.first().is_some_and(|name| name == b"export")
                && matches!(word.first(), Some(Part::Text(text)) if text.contains(&b'='));
            words.extend(self.expand(word, streams, !assigns)?);
        }
        if words.is_empty() {
            if !self.redirect(simple, streams)? {
                return Ok(Ready::Done(MISUSED));
            }
            self.assign(simple, streams)?;
            return Ok(Ready::Done(self.substituted));
        }
        if self.options.xtrace {
            streams.print_error(&format!("+ {}", shown(&words.join(&b' '))));
        }
        let mut assigned = self.clone();
        assigned.assign(simple, streams)?;
        simple.assignments.iter().for_each(|(name, _)| assigned.variables.export(name));
        let ready = match Call::of(&words) {
            Some(Call { exports, name, arguments }) => {
                exports.iter().try_for_each(|word| assigned.export(word))?;
                let command = assigned.command(name, Some(arguments));
                let command = Box::new(command.map_err(|why| abort(NOT_FOUND, &why))?);
                Ready::Program { name: name.to_vec(), command, is_exec: words[0] == b"exec" }
            }
            None => {
                check_built_in(&words).map_err(|why| abort(NOT_FOUND, &why))?;
                Ready::BuiltIn(words, assigned.variables)
            }
        };
        Ok(if self.redirect(simple, streams)? { ready } else { Ready::Done(MISUSED) })
    }

    fn assign(&mut self, simple: &Simple, streams: &Streams) -> Result<(), Stop> {
        for (name, word) in &simple.assignments {
            let value = self.expand(word, streams, false)?.join(&b' ');
            self.variables.set(name, &value);
        }
        Ok(())
    }

    /// Applies the redirections of a command. Returns false if a file cannot be opened.
    fn redirect(&mut self, simple: &Simple, streams: &mut Streams) -> Result<bool, Stop> {
        for (number, how, word) in &simple.redirections {
            let name = self.expand(word, streams, false)?.join(&b' ');
            match streams.open(*how, &self.dir, &name) {
                Ok(file) => streams.set(*number, file),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    return Err(abort(MISUSED, &format!("{}: {error}", shown(&name))));
                }
                Err(error) => {
                    streams.print_error(&format!(
                        "sh: cannot open {}: {}",
                        shown(&name),
                        system(&error)
                    ));
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn execute(&mut self, ready: Ready, streams: &Streams, is_last: bool) -> Result<u8, Stop> {
        let (words, assigned) = match ready {
            Ready::Done(code) => return Ok(code),
            Ready::Program { name, command, is_exec: true } => {
                return Err(Stop::Exit(start(&name, *command, streams, !self.is_subshell)?));
            }
            Ready::Program { name, command, .. } => {
                return start(&name, *command, streams, is_last);
            }
            Ready::BuiltIn(words, assigned) => (words, assigned),
        };
        let rest = &words[1..];
        match (&words[0][..], rest) {
            (b"cd", _) => Ok(self.cd(rest.first(), streams)),
            (b"exit", []) => Err(Stop::Exit(self.status)),
            (b"exit", [code, ..]) => Err(match shown(code).parse::<u64>() {
                Ok(code) => Stop::Exit(code as u8),
                Err(_) => Stop::Failed(format!("exit: invalid exit code {:?}", shown(code))),
            }),
            (b"export", _) => {
                self.variables = assigned;
                rest.iter().try_for_each(|word| self.export(word)).map(|()| 0)
            }
            (b"unset", _) => {
                rest.iter().for_each(|name| self.variables.unset(name));
                Ok(0)
            }
            (b"set", _) => {
                let set = self.set_options(rest, b"");
                let (_, arguments) = set.map_err(|why| abort(MISUSED, &format!("set: {why}")))?;
                if !arguments.is_empty() || rest.last().is_some_and(|word| word == b"--") {
                    self.set_arguments(None, arguments);
                }
                Ok(0)
            }
            // `:`, and `command` without arguments.
            _ => Ok(0),
        }
    }

    fn export(&mut self, word: &[u8]) -> Result<(), Stop> {
        let (name, rest) = word.split_at(syntax::name_length(word));
        match (name, rest) {
            ([_, ..], []) => {}
            ([_, ..], [b'=', value @ ..]) => self.variables.set(name, value),
            _ => return Err(Stop::Failed(format!("{}: invalid variable name", shown(word)))),
        }
        self.variables.export(name);
        Ok(())
    }

    fn cd(&mut self, to: Option<&Vec<u8>>, streams: &Streams) -> u8 {
        let to = to.map(Vec::as_slice).or(self.variables.get(b"HOME")).unwrap_or(b"/");
        // The trailing `.` makes this fail for a path that is not a directory.
        match self.dir.join(os(to)).join(".").canonicalize() {
            Ok(dir) => self.dir = dir,
            Err(error) => {
                streams.print_error(&format!("sh: cd: {}: {}", shown(to), system(&error)));
                return MISUSED;
            }
        }
        self.variables.set(b"PWD", self.dir.as_os_str().as_bytes());
        0
    }

    /// Expands a word to zero or more words. With `split`, whitespace in unquoted values separates
    /// them.
    fn expand(&mut self, word: &Word, streams: &Streams, split: bool) -> Result<Words, Stop> {
        let mut fields = Fields::new(split);
        self.add_parts(word, streams, &mut fields)?;
        Ok(fields.finish())
    }

    fn add_parts(&mut self, word: &Word, streams: &Streams, to: &mut Fields) -> Result<(), Stop> {
        for part in word {
            match part {
                Part::Text(text) => to.add(text, true),
                Part::Variable { name, default: None, quoted: true } if name == b"@" => {
                    for (at, argument) in self.arguments[1..].iter().enumerate() {
                        if at > 0 {
                            to.end();
                        }
                        to.add(argument, true);
                    }
                }
                Part::Variable { name, default, quoted } => match (self.value(name), default) {
                    (value, Some(default)) if value.as_ref().is_none_or(Vec::is_empty) => {
                        to.add(b"", *quoted);
                        self.add_parts(default, streams, to)?;
                    }
                    (None, _) if self.options.nounset => {
                        return Err(Stop::Failed(format!("{}: parameter not set", shown(name))));
                    }
                    (value, _) => to.add(&value.unwrap_or_default(), *quoted),
                },
                Part::Output { script, quoted } => to.add(&self.output(script, streams)?, *quoted),
            }
        }
        Ok(())
    }

    fn value(&self, name: &[u8]) -> Option<Vec<u8>> {
        match name {
            b"?" => Some(self.status.to_string().into()),
            b"$" => Some(std::process::id().to_string().into()),
            b"#" => Some((self.arguments.len() - 1).to_string().into()),
            b"@" | b"*" => Some(self.arguments[1..].join(&b' ')),
            [digit @ b'0'..=b'9'] => self.arguments.get(usize::from(digit - b'0')).cloned(),
            _ => self.variables.get(name).map(<[u8]>::to_vec),
        }
    }

    /// Runs the script of a `$(...)`, and returns its output without trailing newlines.
    fn output(&mut self, script: &[Pipeline], streams: &Streams) -> Result<Vec<u8>, Stop> {
        let (mut reader, writer) = io::pipe()?;
        let mut subshell = self.subshell();
        let mut streams = streams.try_clone()?;
        streams.set(1, writer);
        let mut output = Vec::new();
        self.substituted = thread::scope(|scope| {
            let run = move || subshell.script(script, streams, false);
            let running = thread::Builder::new().spawn_scoped(scope, run)?;
            reader.read_to_end(&mut output)?;
            join_subshell(running)
        })?;
        while output.pop_if(|byte| *byte == b'\n').is_some() {}
        Ok(output)
    }
}

/// Runs a program and waits for it. With `replace`, the program replaces this process.
fn start(name: &[u8], mut command: Command, streams: &Streams, replace: bool) -> Result<u8, Stop> {
    // `exec` replaces the streams of this process even if it fails.
    let own = Streams::of_process()?;
    streams.give_to(&mut command)?;
    match if replace { Err(command.exec()) } else { command.status() } {
        Ok(status) => match (status.signal(), status.code().unwrap_or_default() as u8) {
            (Some(libc::SIGINT), _) => Err(Stop::Interrupted),
            (Some(signal), _) => Ok((SIGNALLED + signal) as u8),
            // A nested shell, or a script that is run by its path, lacked a program.
            (None, NOT_FOUND) if name == b"sh" || name.contains(&b'/') => {
                Err(abort(NOT_FOUND, &format!("{} exited with 127", shown(name))))
            }
            (None, code) => Ok(code),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let name = shown(name);
            own.print_error(&format!(
                "sh: {name}: its interpreter was not found; the script was stopped"
            ));
            Err(Stop::Aborted(NOT_FOUND))
        }
        Err(error) => {
            own.print_error(&format!(
                "sh: {}: {}; the script was stopped",
                shown(name),
                system(&error)
            ));
            Err(Stop::Aborted(CANNOT_RUN))
        }
    }
}

/// Waits for a subshell. Only Ctrl-C and an abort also end the enclosing script.
fn join_subshell(subshell: thread::ScopedJoinHandle<'_, Result<u8, Stop>>) -> Result<u8, Stop> {
    match subshell.join().expect("a subshell does not panic") {
        Err(stop @ (Stop::Interrupted | Stop::Aborted(_))) => Err(stop),
        result => Ok(result.unwrap_or_else(Stop::code)),
    }
}
