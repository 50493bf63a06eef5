//! `snapshot`: the store of a member as a file.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, OpenOptions},
    io::{self, IsTerminal, Write},
    os::{
        fd::AsFd,
        unix::{
            ffi::{OsStrExt, OsStringExt},
            fs::{MetadataExt, OpenOptionsExt},
        },
    },
    path::{Path, PathBuf},
    process::ExitCode,
    sync::OnceLock,
    time::Instant,
};

use client::client::Client;
use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::Kind,
};
use go_text::{duration::GoDuration, error, size};

use crate::{
    global::FLAGS,
    log,
    progress::{Progress, Unit},
    session::{Session, say},
};

/// The store of a snapshot is whole disk sectors; a SHA-256 of it follows.
const SECTOR: u64 = 512;
const CHECKSUM: u64 = 32;

/// `snapshot`.
pub(crate) static COMMAND: Command = Command::parent(
    "snapshot <subcommand>",
    "Saves a snapshot of a member",
    &[
        &Command::new("save <filename>", "Saves a snapshot of a member's backend to a file", save),
        &STATUS,
        &RESTORE,
    ],
)
.example(
    "  etcdctl snapshot save /backup/etcd-snapshot.db\n  \
              etcdctl --endpoints=127.0.0.1:3000 snapshot save backup.db",
)
.group(Group::Maintenance);

static STATUS: Command = Command::named(
    "status <filename>",
    "[deprecated] Shows the status of a snapshot file; use `etcdutl snapshot status`",
)
.forwards(status);

static RESTORE: Command = Command::named(
    "restore <filename>",
    "[deprecated] Restores a snapshot file to a data directory; use `etcdutl snapshot restore`",
)
.forwards(restore);

/// The entry point of `etcdutl`, which the binary passes to [`crate::main`].
pub(crate) static ETCDUTL: OnceLock<crate::Main> = OnceLock::new();

fn status(words: Vec<Vec<u8>>) -> ExitCode {
    offline("status", words)
}

fn restore(words: Vec<Vec<u8>>) -> ExitCode {
    offline("restore", words)
}

/// Runs the tool that works on files, which has these commands since etcd 3.6.
fn offline(verb: &str, words: Vec<Vec<u8>>) -> ExitCode {
    eprintln!("Deprecated: Use `etcdutl snapshot {verb}` instead.\n");
    let mut args: Vec<OsString> = vec!["etcdutl".into(), "snapshot".into(), verb.into()];
    args.extend(without_cluster_flags(words).into_iter().map(OsString::from_vec));
    ETCDUTL.get().expect("`main` has set it")(args)
}

/// The words without flags that say how to reach a cluster: no cluster is asked here.
fn without_cluster_flags(words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut kept = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let text = String::from_utf8_lossy(&word).into_owned();
        let name = text.strip_prefix("--").map(|name| name.split('=').next().unwrap_or(name));
        let known =
            FLAGS.iter().find(|flag| Some(flag.name()) == name && flag.name() != "write-out");
        match known {
            None => kept.push(word),
            Some(flag) if flag.kind() != Kind::Bool && !text.contains('=') => drop(words.next()),
            Some(_) => {}
        }
    }
    kept
}

fn save(invocation: &Invocation) -> Outcome {
    let [path] = invocation.args() else {
        return Err(Failure::bad_args("snapshot save expects one argument <filename>"));
    };
    let path = PathBuf::from(OsStr::from_bytes(path));
    let session = Session::open(invocation)?;
    let failed = |text: String| Failure::new(Code::Interrupted, text);
    let endpoint = match &session.spec.endpoints[..] {
        [endpoint] => endpoint.clone(),
        all => {
            let text = "snapshot must be requested to one selected node, not multiple";
            return Err(failed(format!("{text} [{}]", all.join(" "))));
        }
    };
    let client = session.client().map_err(|failure| failure.with_code(5))?;
    // Without the flag a snapshot takes as long as it takes.
    let client = match session.flags.changed("command-timeout") {
        true => client.with_timeout(session.timeout()),
        false => client,
    };
    let target = Target::open(&path).map_err(failed)?;
    let to_stdout = matches!(&target, Target::Stream { is_stdout: true, .. });
    let version = session.run(fetch(&client, target, &path, &endpoint)).map_err(failed)?;
    // Standard output has the snapshot, and nothing else.
    let tell = |line: String| match to_stdout {
        true => writeln!(io::stderr(), "{line}").map_err(Failure::from),
        false => say(line),
    };
    tell(format!("Snapshot saved at {}", path.display()))?;
    if !version.is_empty() {
        tell(format!("Server version {version}"))?;
    }
    Ok(())
}

/// Where a snapshot goes.
enum Target {
    /// A file that gets its name when it is whole.
    Part(Part),
    /// What is no plain file, and stays what it is: a pipe, a device, standard output.
    Stream { file: File, is_stdout: bool },
}

impl Target {
    fn open(path: &Path) -> Result<Target, String> {
        let stdout = io::stdout().as_fd().try_clone_to_owned().map(File::from);
        let stdout = stdout.map_err(|error| format!("could not open standard output ({error})"))?;
        if path.as_os_str() == "-" {
            if stdout.is_terminal() {
                return Err(
                    "cannot write a snapshot to a terminal: give a file name, or redirect \
                     standard output"
                        .to_owned(),
                );
            }
            return Ok(Target::Stream { file: stdout, is_stdout: true });
        }
        // Neither `/dev/stdout` nor what it leads to may be replaced.
        let link = fs::read_link(path).unwrap_or_default();
        let is_descriptor =
            ["/proc", "/dev/fd"].iter().any(|dir| path.starts_with(dir) || link.starts_with(dir));
        let found = fs::metadata(path);
        let is_stream = found.as_ref().is_ok_and(|file| !file.is_file() && !file.is_dir());
        if !is_descriptor && !is_stream {
            return Part::create(path).map(Target::Part);
        }
        let id = |file: fs::Metadata| (file.dev(), file.ino());
        let own = stdout.metadata().map(id).ok();
        if own.is_some() && own == found.map(id).ok() {
            return Ok(Target::Stream { file: stdout, is_stdout: true });
        }
        let file = OpenOptions::new().write(true).open(path).map_err(|error| {
            format!("could not open {} ({})", path.display(), error::file("open", path, &error))
        })?;
        Ok(Target::Stream { file, is_stdout: false })
    }

    fn file(&mut self) -> &mut File {
        match self {
            Target::Part(part) => &mut part.file,
            Target::Stream { file, .. } => file,
        }
    }
}

/// The file under its temporary name; removed unless it became the snapshot.
struct Part {
    path: PathBuf,
    file: File,
}

impl Part {
    fn create(target: &Path) -> Result<Part, String> {
        let mut name = OsString::from(target);
        name.push(".part");
        let path = PathBuf::from(name);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(&path).map_err(|error| {
            format!("could not open {} ({})", path.display(), error::file("open", &path, &error))
        })?;
        log::line("info", "created temporary db file", &[("path", &path.to_string_lossy())]);
        Ok(Part { path, file })
    }

    /// Gives the file its name, durably.
    fn finish(self, path: &Path) -> Result<(), String> {
        fs::rename(&self.path, path).map_err(|error| {
            let (from, to) = (self.path.display(), path.display());
            format!("could not rename {from} to {to} ({error})")
        })?;
        sync_folder(path).map_err(|error| format!("could not fsync snapshot: {error}"))
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // Renamed already, or of no use to anybody.
        let _ = fs::remove_file(&self.path);
    }
}

/// Writes the snapshot; the version of the member that made it.
async fn fetch(
    client: &Client,
    mut target: Target,
    path: &Path,
    endpoint: &str,
) -> Result<String, String> {
    let start = Instant::now();
    let mut pieces = client.snapshot().await.map_err(|error| error.to_string())?;
    log::line("info", "fetching snapshot", &[("endpoint", endpoint)]);
    let mut version = String::new();
    let mut size = 0;
    let mut progress = Progress::new("saving", Unit::Bytes);
    let broken = |why: String| format!("could not write snapshot: {why}");
    while let Some(piece) = pieces.next().await.map_err(|error| broken(error.to_string()))? {
        if version.is_empty() {
            version = piece.version;
        }
        target.file().write_all(&piece.blob).map_err(|error| broken(error.to_string()))?;
        size += piece.blob.len() as u64;
        progress.show(size, Some(size.saturating_add(piece.remaining_bytes)));
    }
    drop(progress);
    log::line("info", "completed snapshot read; closing", &[]);
    if size % SECTOR != CHECKSUM {
        return Err(format!("sha256 checksum not found [bytes: {size}]"));
    }
    match target.file().sync_all() {
        // A pipe has nothing to sync.
        Err(error) if error.kind() != io::ErrorKind::InvalidInput => {
            return Err(format!("could not fsync snapshot: {error}"));
        }
        _ => {}
    }
    let took = GoDuration::from(start.elapsed()).to_string();
    log::line(
        "info",
        "fetched snapshot",
        &[
            ("endpoint", endpoint),
            ("size", &size::bytes(size)),
            ("took", &took),
            ("etcd-version", &version),
        ],
    );
    if let Target::Part(part) = target {
        part.finish(path)?;
    }
    log::line("info", "saved", &[("path", &path.to_string_lossy())]);
    Ok(version)
}

/// Makes the file's new name survive a crash.
fn sync_folder(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_flags_of_the_file_tool_are_forwarded() {
        let words = ["--endpoints", "a:1", "--debug", "-w", "json", "--cert=x", "f.db", "--name=y"];
        let words = words.map(|word| word.as_bytes().to_vec()).to_vec();
        let kept = without_cluster_flags(words);
        assert_eq!(kept, [&b"-w"[..], b"json", b"f.db", b"--name=y"]);
    }

    #[test]
    fn an_unfinished_file_is_removed() {
        let path = std::env::temp_dir().join(format!("ctl-part-{}", std::process::id()));
        let part = Part::create(&path).unwrap();
        let partial = part.path.clone();
        assert!(partial.exists() && partial.extension().is_some_and(|name| name == "part"));
        drop(part);
        assert!(!partial.exists() && !path.exists());
        let refused = Part::create(Path::new("/nonexistent/x")).err().unwrap();
        let expected = "could not open /nonexistent/x.part (open /nonexistent/x.part: no such \
                        file or directory)";
        assert_eq!(refused, expected);
    }
}
