//! The destinations of log lines: stderr, stdout, files and the journal.

use std::borrow::Cow;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use go_text::error;
use go_text::quote::quote;

use super::encode::{Format, short_file};
use super::journal::{JOURNAL, Journal, SOCKET};
use super::line_file::LineFile;
use super::queue::{Entry, Queue};
use super::rotate::Rotating;
use super::rotate_options::Options;
use go_text::url::Url;

pub(crate) enum Output {
    File(LineFile),
    Rotating(Box<Rotating>),
    Journal(Journal),
}

/// A write that failed, possibly after some of its lines.
pub(crate) struct WriteError {
    /// The number of lines that were written completely.
    pub(crate) written: usize,
    pub(crate) error: io::Error,
}

impl Output {
    /// Writes the lines, blocking for as long as the output does.
    pub(crate) fn write(&mut self, lines: &[Entry]) -> Result<(), WriteError> {
        let (bytes, result) = match self {
            Output::File(file) => file.write(&text(lines)),
            Output::Rotating(file) => file.write(&text(lines)),
            Output::Journal(journal) => {
                lines.iter().for_each(|line| write_journal(journal, line));
                return Ok(());
            }
        };
        result.map_err(|error| WriteError { written: complete_lines(lines, bytes), error })
    }
}

fn text(lines: &[Entry]) -> Cow<'_, [u8]> {
    match lines {
        [line] => Cow::Borrowed(line.text.as_bytes()),
        lines => {
            let texts: Vec<&[u8]> = lines.iter().map(|line| line.text.as_bytes()).collect();
            Cow::Owned(texts.concat())
        }
    }
}

/// Returns how many of the lines fit completely within the first `bytes` bytes.
fn complete_lines(lines: &[Entry], bytes: usize) -> usize {
    let ends = lines.iter().scan(0, |end, line| {
        *end += line.text.len();
        Some(*end)
    });
    ends.take_while(|end| *end <= bytes).count()
}

/// Sends a line to the journal, or to stderr if that fails.
fn write_journal(journal: &Journal, line: &Entry) {
    let file = line.file.map(short_file).unwrap_or_default();
    let package = file.rsplit_once('/').map_or(".", |(dir, _)| dir);
    if journal.send(line.severity, package, &line.text).is_err() {
        stderr().push(line.clone(), Format::Json);
    }
}

/// Returns the process-wide queue for stderr. Sharing it keeps all lines in order.
pub(crate) fn stderr() -> &'static Arc<Queue> {
    static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();
    STDERR.get_or_init(|| Arc::new(Queue::new(Output::File(LineFile::new(io::stderr())))))
}

fn stdout() -> &'static Arc<Queue> {
    static STDOUT: OnceLock<Arc<Queue>> = OnceLock::new();
    STDOUT.get_or_init(|| Arc::new(Queue::new(Output::File(LineFile::new(io::stdout())))))
}

pub(crate) struct Outputs(Vec<Arc<Queue>>);

impl Outputs {
    pub(crate) fn stderr() -> Outputs {
        Outputs(vec![Arc::clone(stderr())])
    }

    /// Opens `--log-outputs`. Files are appended to, and rotated if `rotation` is set. Errors have
    /// etcd's texts.
    pub(crate) fn open(names: &[String], rotation: Option<&Options>) -> Result<Outputs, String> {
        let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
        if names.contains(&JOURNAL) {
            let journal = Output::Journal(Journal::open(SOCKET)?);
            return Ok(Outputs(vec![Arc::new(Queue::new(journal))]));
        }
        for name in &mut names {
            if *name == "default" {
                *name = "stderr";
            }
        }
        if names.is_empty() {
            names.push("stderr");
        }
        if names.contains(&"/dev/null") {
            return Ok(Outputs(Vec::new()));
        }
        names.sort_unstable();
        names.dedup();
        let mut outputs = Vec::new();
        let mut errors = Vec::new();
        for name in names {
            match open_one(name, rotation) {
                Ok(output) => outputs.push(output),
                Err(error) => errors.push(format!("open sink {}: {error}", quote(name))),
            }
        }
        if errors.is_empty() {
            return Ok(Outputs(outputs));
        }
        Err(errors.join("; "))
    }

    /// Queues a line for every output, without blocking.
    pub(crate) fn write(&self, line: Entry, format: Format) {
        let Some((last, others)) = self.0.split_last() else { return };
        for output in others {
            output.push(line.clone(), format);
        }
        last.push(line, format);
    }

    /// Waits until every queued line is written, or until `deadline`.
    pub(crate) fn wait_written(&self, deadline: Instant) {
        self.0.iter().for_each(|output| output.wait_written(deadline));
    }
}

fn open_one(name: &str, rotation: Option<&Options>) -> Result<Arc<Queue>, String> {
    match name {
        "stderr" => return Ok(Arc::clone(stderr())),
        "stdout" => return Ok(Arc::clone(stdout())),
        _ => {}
    }
    let path = if name.starts_with('/') { name.to_string() } else { file_of_url(name)? };
    let output = match rotation {
        Some(options) => Rotating::open(Path::new(&path), options.clone())
            .map(|log| Output::Rotating(Box::new(log))),
        None => OpenOptions::new()
            .append(true)
            .create(true)
            .open(&path)
            .map(|file| Output::File(LineFile::new(file))),
    };
    let output = output.map_err(|error| format!("open {path}: {}", error::system(&error)))?;
    Ok(Arc::new(Queue::new(output)))
}

/// Returns the path of an output that is a `file://` URL or a relative path.
fn file_of_url(name: &str) -> Result<String, String> {
    let url = Url::parse(name).map_err(|e| format!("can't parse {} as a URL: {e}", quote(name)))?;
    match url.scheme() {
        "" | "file" => Ok(url.path().to_string()),
        scheme => Err(format!("no sink found for scheme {}", quote(scheme))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn write(outputs: Outputs, line: &str) {
        outputs.write(Entry::new(Severity::Info, None, line.to_owned()), Format::Json);
    }

    #[test]
    fn files_are_appended_to() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("a.log").display().to_string();
        for line in ["one\n", "two\n"] {
            let outputs = Outputs::open(std::slice::from_ref(&path), None).expect("a new file");
            write(outputs, line);
        }
        let by_url = Outputs::open(&[format!("file://{path}"), path.clone()], None);
        write(by_url.expect("twice"), "three\n");
        let text = std::fs::read_to_string(&path).expect("the log");
        assert_eq!(text, "one\ntwo\nthree\nthree\n");
    }

    #[test]
    fn errors_match_etcd() {
        let error = |name: &str| Outputs::open(&[name.to_string()], None).err().expect("not a log");
        let missing = "open sink \"/nope/x\": open /nope/x: no such file or directory";
        assert_eq!(error("/nope/x"), missing);
        assert_eq!(error("/tmp"), "open sink \"/tmp\": open /tmp: is a directory");
        assert_eq!(error(""), "open sink \"\": open : no such file or directory");
        assert_eq!(error("s3://x/y"), "open sink \"s3://x/y\": no sink found for scheme \"s3\"");
    }

    #[test]
    fn dev_null_silences_the_others() {
        let names = ["/nope/x".to_string(), "/dev/null".to_string()];
        let outputs = Outputs::open(&names, None).expect("nothing is opened");
        assert!(outputs.0.is_empty());
    }
}
