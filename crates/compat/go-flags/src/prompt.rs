//! Prompts for passwords without echoing them.

use std::io::{self, IsTerminal, Read, Write};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Prints a prompt to standard output, and reads a password from standard input.
pub fn password(question: &str) -> io::Result<String> {
    let mut out = io::stdout();
    out.write_all(question.as_bytes())?;
    out.flush()?;
    let hidden = Hidden::begin();
    let line = line(&mut io::stdin().lock());
    drop(hidden);
    out.write_all(b"\n")?;
    Ok(line?.trim().to_owned())
}

/// Splits `name[:password]`, and prompts for the password if it is missing.
pub fn name_and_password(question: &str, text: &str) -> io::Result<(String, String)> {
    match text.split_once(':') {
        Some((name, password)) => Ok((name.to_owned(), password.to_owned())),
        None => Ok((text.to_owned(), password(question)?)),
    }
}

/// Reads a line with a password byte by byte, so that no later input is consumed. The line ending
/// is removed, and so is the byte order mark of a file that is redirected to standard input.
pub fn line(input: &mut dyn Read) -> io::Result<String> {
    let mut line = Vec::new();
    let mut byte = [0];
    while input.read(&mut byte)? != 0 && byte[0] != b'\n' {
        line.push(byte[0]);
    }
    // A line of UTF-16 does not end at the byte of a newline, so it would be misread.
    let text = go_text::encoding::decode(&line).ok().filter(|_| str::from_utf8(&line).is_ok());
    let why = "the password is not in UTF-8: save its file as UTF-8, or set the terminal to UTF-8";
    let text = text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, why))?;
    Ok(text.trim_end_matches('\r').to_owned())
}

/// Disables the terminal's echo until it is dropped.
struct Hidden(Option<Termios>);

impl Hidden {
    fn begin() -> Hidden {
        let input = io::stdin();
        if !input.is_terminal() {
            return Hidden(None);
        }
        let Ok(before) = tcgetattr(&input) else { return Hidden(None) };
        let mut silent = before.clone();
        silent.local_modes -= LocalModes::ECHO;
        // If echo cannot be disabled, prompt anyway.
        let _ = tcsetattr(&input, OptionalActions::Now, &silent);
        Hidden(Some(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        if let Some(before) = &self.0 {
            // A failure to restore the terminal cannot be handled.
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, before);
        }
    }
}
