//! Where lines go: stderr, stdout, files and the journal.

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

/// One place for lines.
pub(crate) enum Output {
    File(LineFile),
    Rotating(Box<Rotating>),
    Journal(Journal),
}

/// An output did not take all lines.
pub(crate) struct Refused {
    /// How many it took.
    pub(crate) taken: usize,
    pub(crate) error: io::Error,
}

impl Output {
    /// Writes these lines, and waits for as long as that takes.
    pub(crate) fn write(&mut self, lines: &[Entry]) -> Result<(), Refused> {
        let (bytes, result) = match self {
            Output::File(file) => file.write(&text(lines)),
            Output::Rotating(file) => file.write(&text(lines)),
            Output::Journal(journal) => {
                lines.iter().for_each(|line| write_journal(journal, line));
                return Ok(());
            }
        };
        result.map_err(|error| Refused { taken: whole(lines, bytes), error })
    }
}

/// The text of all lines.
fn text(lines: &[Entry]) -> Cow<'_, [u8]> {
    match lines {
        [line] => Cow::Borrowed(line.text.as_bytes()),
        lines => {
            let texts: Vec<&[u8]> = lines.iter().map(|line| line.text.as_bytes()).collect();
            Cow::Owned(texts.concat())
        }
    }
}

/// How many of the lines are within so many bytes.
fn whole(lines: &[Entry], bytes: usize) -> usize {
    let ends = lines.iter().scan(0, |end, line| {
        *end += line.text.len();
        Some(*end)
    });
    ends.take_while(|end| *end <= bytes).count()
}

/// Sends a line to the journal, or to stderr if the journal does not take it.
fn write_journal(journal: &Journal, line: &Entry) {
    let file = line.file.map(short_file).unwrap_or_default();
    let package = file.rsplit_once('/').map_or(".", |(folder, _)| folder);
    if journal.send(line.severity, package, &line.text).is_err() {
        stderr().push(line.clone(), Format::Json);
    }
}

/// The one queue for stderr: what this process writes there keeps its order.
pub(crate) fn stderr() -> &'static Arc<Queue> {
    static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();
    STDERR.get_or_init(|| Arc::new(Queue::new(Output::File(LineFile::new(io::stderr())))))
}

/// The one queue for stdout.
fn stdout() -> &'static Arc<Queue> {
    static STDOUT: OnceLock<Arc<Queue>> = OnceLock::new();
    STDOUT.get_or_init(|| Arc::new(Queue::new(Output::File(LineFile::new(io::stdout())))))
}

/// The outputs of a log.
pub(crate) struct Outputs(Vec<Arc<Queue>>);

impl Outputs {
    pub(crate) fn stderr() -> Outputs {
        Outputs(vec![Arc::clone(stderr())])
    }

    /// Opens `--log-outputs`; files are appended to, and rotated with these options. The error is
    /// etcd's.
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

    /// Has one line written everywhere, and waits for none of it.
    pub(crate) fn write(&self, line: Entry, format: Format) {
        let Some((last, others)) = self.0.split_last() else { return };
        for output in others {
            output.push(line.clone(), format);
        }
        last.push(line, format);
    }

    /// Waits until every line is written, but not beyond `deadline`.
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

/// A name that is no absolute path is a URL: of a file, or relative.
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
    fn errors_are_etcds() {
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
