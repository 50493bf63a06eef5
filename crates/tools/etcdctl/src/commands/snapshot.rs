//! `snapshot`: saves a member's backend to a file, and forwards `status` and `restore` to etcdutl.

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
    time::{Duration, Instant},
};

use api::error::Error as Etcd;
use client::client::Client;
use go_flags::{
    Command, Group, Invocation,
    exit::{Code, Failure, Outcome},
    flag::Kind,
};
use go_text::{duration::GoDuration, error, size};
use inspect::doctor::confirm_read;
use logging::Notice;
use tokio::time::timeout;
use tracing::{instrument::WithSubscriber, subscriber::NoSubscriber};
use vfs::{
    Fs,
    os::{OsFs, WriteBehind},
};

use crate::{
    global::FLAGS,
    progress::{Progress, Unit},
    session::{Session, print_line},
};

/// A snapshot is a whole number of sectors, followed by their SHA-256 hash.
const SECTOR: u64 = 512;
const CHECKSUM: u64 = 32;
/// How long a member has to confirm a read during the download. A later confirmation would say
/// little about the time of the snapshot.
const CONFIRMATION: Duration = Duration::from_secs(5);
/// How much of that time the command waits after the download.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(2);

pub(crate) static COMMAND: Command = Command::parent(
    "snapshot <subcommand>",
    "Saves a snapshot of a member",
    &[
        &Command::new("save <filename>", "Saves a snapshot of a member's backend to a file", save)
            .example("  etcdctl snapshot save backup.db"),
        &STATUS,
        &RESTORE,
    ],
)
.group(Group::Maintenance);

static STATUS: Command = Command::named(
    "status <filename>",
    "[deprecated] Shows the status of a snapshot file; use `etcdutl snapshot status`",
)
.forwards(|words| offline("status", words));

static RESTORE: Command = Command::named(
    "restore <filename>",
    "[deprecated] Restores a snapshot file to a data directory; use `etcdutl snapshot restore`",
)
.forwards(|words| offline("restore", words));

/// The entry point of `etcdutl`, which the binary passes to [`crate::main`].
pub(crate) static ETCDUTL: OnceLock<crate::Main> = OnceLock::new();

/// Runs the command in etcdutl, where it has been since etcd 3.6.
fn offline(verb: &str, words: Vec<Vec<u8>>) -> ExitCode {
    eprintln!("Deprecated: Use `etcdutl snapshot {verb}` instead.\n");
    let mut args: Vec<OsString> = vec!["etcdutl".into(), "snapshot".into(), verb.into()];
    args.extend(without_cluster_flags(words).into_iter().map(OsString::from_vec));
    ETCDUTL.get().expect("`main` has set it")(args)
}

/// Removes etcdctl's connection flags, which etcdutl does not accept.
fn without_cluster_flags(words: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut kept = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let text = String::from_utf8_lossy(&word).into_owned();
        let name = text.strip_prefix("--").map(|name| name.split('=').next().unwrap_or(name));
        let known = FLAGS.iter().find(|flag| Some(flag.name) == name && flag.name != "write-out");
        match known {
            None => kept.push(word),
            Some(flag) if flag.kind != Kind::Bool && !text.contains('=') => drop(words.next()),
            Some(_) => {}
        }
    }
    kept
}

fn save(invocation: &Invocation) -> Outcome {
    let [path] = invocation.args.as_slice() else {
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
    let client = session.patient_client().map_err(|failure| failure.with_code(5))?;
    let target = Target::open(&path).map_err(failed)?;
    let to_stdout = matches!(&target, Target::Stream { is_stdout: true, .. });
    let version = session.run(fetch(&client, target, &path, &endpoint)).map_err(failed)?;
    // If the snapshot goes to standard output, messages go to standard error.
    let report = |line: String| match to_stdout {
        true => writeln!(io::stderr(), "{line}").map_err(Failure::from),
        false => print_line(line),
    };
    report(format!("Snapshot saved at {}", path.display()))?;
    if !version.is_empty() {
        report(format!("Server version {version}"))?;
    }
    Ok(())
}

/// The destination of a snapshot.
enum Target {
    /// A temporary file that is renamed when it is complete.
    Part(File, Part),
    /// A pipe, a device or standard output, which is written in place.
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
        // A rename must not replace `/dev/stdout` or the file that it links to.
        let link = fs::read_link(path).unwrap_or_default();
        let is_descriptor =
            ["/proc", "/dev/fd"].iter().any(|dir| path.starts_with(dir) || link.starts_with(dir));
        let found = fs::metadata(path);
        let is_stream = found.as_ref().is_ok_and(|file| !file.is_file() && !file.is_dir());
        if !is_descriptor && !is_stream {
            return Part::create(path).map(|(file, part)| Target::Part(file, part));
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
            Target::Part(file, _) | Target::Stream { file, .. } => file,
        }
    }
}

/// The temporary `.part` file. Dropping it removes the file unless it has been renamed.
struct Part {
    path: PathBuf,
}

impl Part {
    fn create(target: &Path) -> Result<(File, Part), String> {
        let mut name = OsString::from(target);
        name.push(".part");
        let path = PathBuf::from(name);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(&path).map_err(|error| {
            format!("could not open {} ({})", path.display(), error::file("open", &path, &error))
        })?;
        Notice::info("created temporary db file").text("path", path.to_string_lossy()).print_json();
        Ok((file, Part { path }))
    }

    /// Renames the file, and syncs its directory.
    fn finish(self, path: &Path) -> Result<(), String> {
        OsFs.rename(&self.path, path).map_err(|error| {
            let from = self.path.display();
            let to = path.display();
            format!("could not rename {from} to {to} ({error})")
        })?;
        sync_parent(path).map_err(|error| format!("could not fsync snapshot: {error}"))
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // This fails harmlessly after the rename.
        let _ = fs::remove_file(&self.path);
    }
}

/// Downloads the snapshot to `target`, and returns the version of the member.
async fn fetch(
    client: &Client,
    mut target: Target,
    path: &Path,
    endpoint: &str,
) -> Result<String, String> {
    let start = Instant::now();
    let mut chunks = client.snapshot().await.map_err(|error| error.to_string())?;
    Notice::info("fetching snapshot").text("endpoint", endpoint).print_json();
    let check = has_contact(client.without_deadline()).with_subscriber(NoSubscriber::new());
    let check = tokio::spawn(timeout(CONFIRMATION, check));

    let mut version = String::new();
    let mut size = 0;
    let mut behind = None;
    let mut progress = Progress::new("saving", Unit::Bytes);
    let broken = |why: String| format!("could not write snapshot: {why}");
    while let Some(chunk) = chunks.next().await.map_err(|error| broken(error.to_string()))? {
        if version.is_empty() {
            version = chunk.version;
        }
        target.file().write_all(&chunk.blob).map_err(|error| broken(error.to_string()))?;
        size += chunk.blob.len() as u64;
        let behind = behind.get_or_insert_with(|| WriteBehind::paced(chunk.remaining_bytes));
        behind.wrote(target.file(), size).map_err(|error| broken(error.to_string()))?;
        progress.show(size, Some(size.saturating_add(chunk.remaining_bytes)));
    }
    drop(progress);
    Notice::info("completed snapshot read; closing").print_json();
    if size % SECTOR != CHECKSUM {
        return Err(format!("sha256 checksum not found [bytes: {size}]"));
    }
    match target.file().sync_all() {
        // Pipes cannot be synced.
        Err(error) if error.kind() != io::ErrorKind::InvalidInput => {
            return Err(format!("could not fsync snapshot: {error}"));
        }
        _ => {}
    }
    let took = GoDuration::from(start.elapsed()).to_string();
    Notice::info("fetched snapshot")
        .text("endpoint", endpoint)
        .text("size", size::bytes(size))
        .text("took", took)
        .text("etcd-version", &version)
        .print_json();
    if let Target::Part(file, part) = target {
        drop(file);
        part.finish(path)?;
    }
    Notice::info("saved").text("path", path.to_string_lossy()).print_json();

    if !matches!(timeout(CONFIRMATION_WAIT, check).await, Ok(Ok(Ok(true)))) {
        logging::to_stderr(&format!(
            "Warning: {endpoint} could not confirm its data with a leader, so the snapshot may be \
             old. If other members have a quorum, save it from one of them.\n"
        ));
    }
    Ok(version)
}

/// Returns whether the member is in contact with a leader. It does not return while that is open.
async fn has_contact(client: Client) -> bool {
    let Err(error) = confirm_read(&client).await else { return true };

    match error.etcd() {
        // A learner confirms no read, so only its own report is left, which etcd does not give.
        Some(Etcd::NotSupportedForLearner) => client.inspect().await.is_ok_and(|report| {
            report.status.is_some_and(|status| status.leader != 0)
                && !report.lateness.is_some_and(|lateness| lateness.is_cut_off)
        }),
        _ => false,
    }
}

/// Syncs the directory that contains `path`, so that a rename survives a crash.
fn sync_parent(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_flags_are_not_forwarded_to_etcdutl() {
        let words = ["--endpoints", "a:1", "--debug", "-w", "json", "--cert=x", "f.db", "--name=y"];
        let words = words.map(|word| word.as_bytes().to_vec()).to_vec();
        let kept = without_cluster_flags(words);
        assert_eq!(kept, [&b"-w"[..], b"json", b"f.db", b"--name=y"]);
    }

    #[test]
    fn an_unfinished_file_is_removed() {
        let path = std::env::temp_dir().join(format!("ctl-part-{}", std::process::id()));
        let (_, part) = Part::create(&path).unwrap();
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
