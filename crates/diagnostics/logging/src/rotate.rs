//! `--enable-log-rotation`: rotates a log file when it is full, and removes or compresses old
//! files. Names, sizes and options follow lumberjack, which etcd uses: `etcd.log` is renamed to
//! `etcd-2026-01-02T15-04-05.000.log`.
//!
//! Invariants: a line is never split between files, an oversized line gets its own file, and only
//! files with names of this pattern are removed or compressed.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use flate2::{Compression, write::GzEncoder};

use super::line_file::LineFile;
use super::rotate_options::Options;
use super::timestamp::for_file_name;

const MEBIBYTE: u64 = 1 << 20;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const GZ: &str = ".gz";
/// The permissions of a newly created log file.
const MODE: u32 = 0o600;

/// A log file that is rotated by size.
pub struct Rotating {
    names: Arc<Names>,
    options: Options,
    bytes_max: u64,
    file: LineFile,
    bytes: u64,
    /// Held by the background thread that removes and compresses old files.
    tidying: Arc<Mutex<()>>,
    rotation_error: Option<io::Error>,
}

/// The parts of a rotated file's name: `dir/stem-TIME.extension`.
struct Names {
    path: PathBuf,
    dir: PathBuf,
    prefix: String,
    extension: String,
}

impl Names {
    fn new(path: &Path) -> Names {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (stem, extension) = match name.rfind('.') {
            Some(dot) => name.split_at(dot),
            None => (name.as_str(), ""),
        };
        let dir = match path.parent() {
            Some(dir) if !dir.as_os_str().is_empty() => dir.to_owned(),
            _ => PathBuf::from("."),
        };
        let prefix = format!("{stem}-");
        let extension = extension.to_owned();
        Names { path: path.to_owned(), dir, prefix, extension }
    }

    fn old(&self, now: SystemTime, local: bool) -> PathBuf {
        let stamp = for_file_name(now, local);
        self.dir.join(format!("{}{stamp}{}", self.prefix, self.extension))
    }

    /// If `name` is that of a rotated file, returns its timestamp and whether it is compressed.
    fn stamp<'a>(&self, name: &'a str) -> Option<(&'a str, bool)> {
        let rest = name.strip_prefix(&self.prefix)?;
        let (rest, compressed) = match rest.strip_suffix(GZ) {
            Some(rest) if rest.ends_with(&self.extension) => (rest, true),
            _ => (rest, false),
        };
        let stamp = rest.strip_suffix(&self.extension)?;
        is_stamp(stamp).then_some((stamp, compressed))
    }
}

fn is_stamp(text: &str) -> bool {
    let shape = b"0000-00-00T00-00-00.000";
    text.len() == shape.len()
        && text.bytes().zip(shape).all(|(byte, &wanted)| match wanted {
            b'0' => byte.is_ascii_digit(),
            wanted => byte == wanted,
        })
}

impl Rotating {
    /// Opens a file that rotates according to `json`, which has the format of
    /// `--log-rotation-config-json`. A new file is readable only by its owner. A link, pipe or
    /// device, such as `/dev/stdout`, is never rotated.
    pub fn with_settings(path: &Path, json: &str) -> io::Result<Rotating> {
        let mut options = Options::parse(json).map_err(io::Error::other)?;
        if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
            options.megabytes = u64::MAX;
        }
        Rotating::open(path, options)
    }

    /// Opens the file for appending, and rotates it if it is already full.
    pub(crate) fn open(path: &Path, options: Options) -> io::Result<Rotating> {
        let names = Names::new(path);
        let file = append_to(&names)?;
        let bytes = file.metadata()?.len();
        let file = LineFile::new(file);
        let bytes_max = options.megabytes.saturating_mul(MEBIBYTE);
        let tidying = Arc::new(Mutex::new(()));
        let mut log = Rotating {
            names: Arc::new(names),
            options,
            bytes_max,
            file,
            bytes,
            tidying,
            rotation_error: None,
        };
        // If the rotation fails, the first write tries again and reports why.
        if bytes < bytes_max || log.rotate().is_err() {
            log.tidy();
        }
        Ok(log)
    }

    /// Writes lines, after rotating the file if they would not fit. Returns the number of bytes
    /// written even if there was an error.
    pub fn write(&mut self, lines: &[u8]) -> (usize, io::Result<()>) {
        let length = lines.len() as u64;
        if self.bytes > 0 && self.bytes.saturating_add(length) > self.bytes_max {
            // If the rotation fails, the current file keeps growing.
            self.rotation_error = self.rotate().err();
        }
        let (taken, result) = self.file.write(lines);
        self.bytes = self.bytes.saturating_add(taken as u64);
        (taken, result)
    }

    /// Reopens the path if another program has moved or deleted the open file. Returns whether it
    /// did.
    pub fn reopen_if_moved(&mut self) -> io::Result<bool> {
        let own = self.file.stat()?;
        let is_own = |found: fs::Metadata| (found.dev(), found.ino()) == (own.st_dev, own.st_ino);
        if fs::metadata(&self.names.path).is_ok_and(is_own) {
            // Another program may have truncated it.
            self.bytes = own.st_size as u64;
            return Ok(false);
        }
        let file = append_to(&self.names)?;
        self.bytes = file.metadata()?.len();
        self.file = LineFile::new(file);
        self.rotation_error = None;
        Ok(true)
    }

    /// Returns why the latest rotation failed, if it did.
    pub fn rotation_error(&self) -> Option<&io::Error> {
        self.rotation_error.as_ref()
    }

    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.names.path;
        let before = fs::metadata(path)?;
        let old = self.names.old(SystemTime::now(), self.options.local_time);
        // A second rotation within a millisecond would overwrite the first.
        if old.exists() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if fs::rename(path, &old).is_err() {
            // Some file systems do not rename an open file. It is closed only if it can be opened
            // again.
            drop(append_to(&self.names)?);
            self.file = LineFile::new(File::open("/dev/null")?);
            let renamed = fs::rename(path, &old);
            let now = if renamed.is_ok() { &old } else { path };
            self.file = LineFile::new(OpenOptions::new().append(true).open(now)?);
            renamed?;
        }
        let mode = before.mode() & 0o7777;
        let options = OpenOptions::new().append(true).create(true).mode(mode).clone();
        let new = options.open(path).inspect_err(|_| {
            let _as_before = fs::rename(&old, path);
        })?;
        copy_owner(&before, &new);
        self.file = LineFile::new(new);
        self.bytes = 0;
        self.tidy();
        Ok(())
    }

    /// Removes and compresses old files on a background thread.
    fn tidy(&self) {
        if !self.options.tidies() {
            return;
        }
        let names = Arc::clone(&self.names);
        let options = self.options.clone();
        let tidying = Arc::clone(&self.tidying);
        let work = move || {
            let _one = tidying.lock().unwrap_or_else(PoisonError::into_inner);
            // The error cannot be logged from here. The next rotation tries again.
            let _again = tidy(&names, &options, SystemTime::now());
        };
        let _next_time = std::thread::Builder::new().name("log-rotation".into()).spawn(work);
    }
}

fn append_to(names: &Names) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o755).create(&names.dir)?;
    OpenOptions::new().append(true).create(true).mode(MODE).open(&names.path)
}

fn tidy(names: &Names, options: &Options, now: SystemTime) -> io::Result<()> {
    let mut old = Vec::new();
    for entry in fs::read_dir(&names.dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((stamp, compressed)) = names.stamp(&name) else { continue };
        if entry.file_type()?.is_file() {
            old.push((stamp.to_owned(), compressed, entry.path()));
        }
    }
    // Newest first. The timestamps sort lexicographically.
    old.sort_by(|a, b| b.0.cmp(&a.0));
    let mut times: Vec<String> = old.iter().map(|(stamp, ..)| stamp.clone()).collect();
    times.dedup();
    let kept_from = match options.backups {
        0 => None,
        backups => times.get(backups - 1).cloned(),
    };
    let young_from = match options.days {
        0 => None,
        days => now.checked_sub(DAY.saturating_mul(days)).map(|time| for_file_name(time, false)),
    };
    let mut result = Ok(());
    for (stamp, compressed, path) in old {
        let gone = [&kept_from, &young_from].into_iter().flatten().any(|from| stamp < *from);
        let done = match (gone, compressed) {
            (true, _) => fs::remove_file(&path),
            (false, false) if options.compress => compress(&path),
            _ => Ok(()),
        };
        result = result.and(done);
    }
    result
}

/// Replaces a file by its gzip archive, overwriting any partial archive from an earlier attempt.
fn compress(path: &Path) -> io::Result<()> {
    let mut compressed = path.as_os_str().to_owned();
    compressed.push(GZ);
    let compressed = PathBuf::from(compressed);
    let written = write_compressed(path, &compressed);
    if written.is_err() {
        let _gone_or_next_time = fs::remove_file(&compressed);
        return written;
    }
    fs::remove_file(path)
}

fn write_compressed(path: &Path, compressed: &Path) -> io::Result<()> {
    let mut from = File::open(path)?;
    let before = from.metadata()?;
    let options = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(before.mode() & 0o7777)
        .clone();
    let to = options.open(compressed)?;
    copy_owner(&before, &to);
    let mut encoder = GzEncoder::new(to, Compression::default());
    io::copy(&mut from, &mut encoder)?;
    encoder.finish()?.flush()
}

/// Changes the owner only if it differs, because a seccomp filter may forbid the call.
fn copy_owner(from: &fs::Metadata, to: &fs::File) {
    if to.metadata().is_ok_and(|now| (now.uid(), now.gid()) != (from.uid(), from.gid())) {
        // Only root may do this. A failure is no reason to stop logging.
        let _own = std::os::unix::fs::fchown(to, Some(from.uid()), Some(from.gid()));
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::time::UNIX_EPOCH;

    use super::*;

    fn options(json: &str) -> Options {
        Options::parse(json).expect("good options")
    }

    fn names_in(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("a directory");
        let name = |entry: io::Result<fs::DirEntry>| entry.expect("an entry").file_name();
        let mut names: Vec<String> =
            entries.map(|entry| name(entry).to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_full_file_is_rotated() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("new/etcd.log");
        let mut log = Rotating::open(&path, options("{\"maxsize\": 1}")).expect("a log");
        let mut line = vec![b'x'; 400 * 1024];
        line.push(b'\n');
        for _ in 0..3 {
            log.write(&line).1.expect("free space");
        }
        let names = names_in(&dir.path().join("new"));
        assert_eq!(names.len(), 2, "{names:?}");
        assert!(Names::new(&path).stamp(&names[0]).is_some(), "{names:?}");
        assert_eq!(names[1], "etcd.log");
        assert_eq!(fs::metadata(&path).expect("the log").len(), line.len() as u64);
        assert_eq!(fs::metadata(&path).expect("the log").mode() & 0o777, MODE);
        let old = dir.path().join("new").join(&names[0]);
        assert_eq!(fs::metadata(old).expect("the old log").len(), 2 * line.len() as u64);
    }

    #[test]
    fn opening_appends_to_the_file_unless_it_is_full() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        fs::write(&path, "before\n").expect("a file");
        let mut log = Rotating::open(&path, options("{}")).expect("a log");
        log.write(b"after\n").1.expect("free space");
        assert_eq!(fs::read_to_string(&path).expect("the log"), "before\nafter\n");
        fs::write(&path, vec![b'x'; MEBIBYTE as usize]).expect("a file");
        Rotating::open(&path, options("{\"maxsize\": 1}")).expect("a log");
        assert_eq!(names_in(dir.path()).len(), 2);
        assert_eq!(fs::metadata(&path).expect("the log").len(), 0);
    }

    #[test]
    fn a_file_that_was_moved_or_deleted_is_opened_again() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        let moved = dir.path().join("moved");
        let mut log = Rotating::open(&path, options("{}")).expect("a log");
        assert!(!log.reopen_if_moved().expect("the same file"));
        fs::rename(&path, &moved).expect("a move");
        fs::write(&path, "new\n").expect("a file");
        assert!(log.reopen_if_moved().expect("the new file"));
        log.write(b"line\n").1.expect("free space");
        assert_eq!(fs::read_to_string(&path).expect("the log"), "new\nline\n");
        fs::remove_file(&path).expect("a removal");
        fs::create_dir(&path).expect("an obstacle");
        assert!(log.reopen_if_moved().is_err());
        fs::remove_dir(&path).expect("a removal");
        assert!(log.reopen_if_moved().expect("a new file"));
        assert_eq!(fs::metadata(&path).expect("the log").mode() & 0o777, MODE);
    }

    #[test]
    fn a_failed_rotation_is_reported_and_loses_no_line() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        let moved = dir.path().join("moved");
        let mut log = Rotating::open(&path, options("{\"maxsize\": 1}")).expect("a log");
        log.write(&vec![b'\n'; MEBIBYTE as usize]).1.expect("free space");
        fs::rename(&path, &moved).expect("a move");
        log.write(b"\n").1.expect("free space");
        assert!(log.rotation_error().is_some());
        assert_eq!(fs::metadata(&moved).expect("the log").len(), MEBIBYTE + 1);
        fs::rename(&moved, &path).expect("a move");
        log.write(b"\n").1.expect("free space");
        assert!(log.rotation_error().is_none());
    }

    #[test]
    fn old_files_are_counted_aged_and_compressed() {
        let now = UNIX_EPOCH + DAY * 100;
        let make = |ages: &[u32]| {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let names = Names::new(&dir.path().join("a.log"));
            for age in ages {
                fs::write(names.old(now - DAY * *age, false), "text").expect("a file");
            }
            fs::write(dir.path().join("a-2020.log"), "of others").expect("a file");
            (dir, names)
        };
        let (dir, names) = make(&[1, 2, 3]);
        tidy(&names, &options("{\"maxbackups\": 2}"), now).expect("files are removed");
        assert_eq!(
            names_in(dir.path()),
            ["a-1970-04-09T00-00-00.000.log", "a-1970-04-10T00-00-00.000.log", "a-2020.log"]
        );
        let (dir, names) = make(&[1, 3]);
        tidy(&names, &options("{\"maxage\": 2, \"compress\": true}"), now).expect("tidied");
        assert_eq!(names_in(dir.path()), ["a-1970-04-10T00-00-00.000.log.gz", "a-2020.log"]);
        let file =
            File::open(dir.path().join("a-1970-04-10T00-00-00.000.log.gz")).expect("the archive");
        let mut text = String::new();
        flate2::read::GzDecoder::new(file).read_to_string(&mut text).expect("gzip");
        assert_eq!(text, "text");
    }

    #[test]
    fn names_without_an_extension() {
        let names = Names::new(Path::new("log"));
        let old = names.old(UNIX_EPOCH, false);
        assert_eq!(old, Path::new("./log-1970-01-01T00-00-00.000"));
        assert!(names.stamp("log-1970-01-01T00-00-00.000.gz").is_some_and(|(_, gz)| gz));
        assert!(names.stamp("log-1970-01-01T00-00-00,000").is_none());
    }

    #[test]
    fn a_full_file_that_cannot_be_rotated_still_opens() {
        let directory = tempfile::tempdir().unwrap();
        // The name of a rotated file would be too long.
        let path = directory.path().join("a".repeat(250));
        fs::write(&path, vec![b'\n'; 2 << 20]).unwrap();
        let mut log = Rotating::open(&path, Options::parse(r#"{"maxsize": 1}"#).unwrap()).unwrap();
        log.write(b"line\n").1.unwrap();
        assert!(log.rotation_error().is_some());
    }
}
