//! From the words of a command line to what they ask for.

use super::{Command, Forward, Invocation, find, parse, refused_choice, secret, usage};

/// What a command line asks for.
pub enum Asked<R: 'static> {
    /// To run a command.
    Run(fn(&Invocation<R>) -> R, Invocation<R>),
    /// To let another tool have the words.
    Forward(Forward, Vec<Vec<u8>>),
    /// To show the help of the last command of this path.
    Help(Vec<&'static Command<R>>),
}

/// Why a command line makes no sense.
#[derive(Debug)]
pub struct Misused {
    /// What is wrong.
    pub message: String,
    /// How it is to be, shown below.
    pub usage: String,
}

impl Misused {
    /// A command that was called in a wrong way.
    pub fn new<R>(path: &[&'static Command<R>], message: String) -> Misused {
        Misused { message, usage: usage::usage(path) }
    }
}

/// Finds the command that `words` name, and reads what follows its name.
pub fn read<R>(root: &'static Command<R>, words: &[Vec<u8>]) -> Result<Asked<R>, Misused> {
    understand(root, words).map_err(|misused| match secret::check_word(&misused.message) {
        Ok(()) => misused,
        // The message quotes a word that is out of place.
        Err(message) => Misused { message, ..misused },
    })
}

fn understand<R>(root: &'static Command<R>, words: &[Vec<u8>]) -> Result<Asked<R>, Misused> {
    let (path, words) = find(root, words).map_err(|unknown| Misused {
        message: usage::unknown(root, &unknown),
        usage: format!("Run '{} --help' for usage.", root.name()),
    })?;
    if let Some(forward) = path.last().and_then(|command| command.forward) {
        return Ok(Asked::Forward(forward, words));
    }
    let invocation = parse(path.clone(), &words).map_err(|why| Misused::new(&path, why))?;
    match invocation.command().run {
        Some(run) if !invocation.flags.bool("help") => match refused_choice(&invocation) {
            Some(why) => Err(Misused::new(&path, why)),
            None => Ok(Asked::Run(run, invocation)),
        },
        _ => Ok(Asked::Help(path)),
    }
}
