//! `etcdutl bbolt`: inspects a bbolt file, such as a snapshot or etcd's database.
//!
//! These are bbolt's read-only commands, with the output of etcd 3.8. None of them changes its
//! input. A member's backend is shown as the snapshot that it would give.

use std::{
    collections::BTreeMap,
    io::{BufWriter, Write},
    path::Path,
};

use aws_lc_rs::digest::{SHA256, digest};
use backend::bbolt::{Bucket, Db, Error};
use backend::engine::{DbFile, Share};
use go_flags::{
    exit::Failure,
    flag::{Flag, Kind},
};
use go_text::{
    hex,
    quote::{is_printable_text, quote},
};
use restore::{copy::Copy, snapshot};
use restore_cli::REPORTER;
use serde_json::json;

use crate::{
    cli::{Command, CommandError, Invocation, path, usage_error},
    exit::{io, printed},
    open,
};

/// The bbolt release whose file format and output are implemented.
const VERSION: &str = "1.5.0";
const FORMATS: &str = "Output format one of: auto|ascii-encoded|hex|bytes|redacted";

pub(crate) static COMMAND: Command = Command::parent(
    "bbolt",
    "A simple command line tool for inspecting bbolt databases",
    &[
        &BUCKETS,
        &CHECK,
        &COMPACT,
        &GET,
        &Command::new(
            "info <bbolt-file>",
            "prints basic information about the bbolt database.",
            |invocation| {
                run(invocation, 1, |file, _, out| {
                    line(out, &format!("Page Size: {}", file.meta.page_size))
                })
            },
        ),
        &INSPECT,
        &KEYS,
        &Command::new("version", "print the current version of bbolt", |_| {
            Ok(format!("bbolt Version: {VERSION}\n"))
        }),
    ],
);

static BUCKETS: Command = Command::new(
    "buckets <bbolt-file>",
    "print a list of buckets in bbolt database",
    |invocation| run(invocation, 1, buckets),
);

static CHECK: Command =
    Command::new("check <bbolt-file>", "verify integrity of bbolt database data", |invocation| {
        run(invocation, 1, check)
    });

static COMPACT: Command = Command::new(
    "compact [options] -o <dst-bbolt-file> <src-bbolt-file>",
    "creates a compacted copy of the database from source path to the destination path, \
            preserving the original.",
    |invocation| run(invocation, 1, compact),
)
.flags(&[
    Flag::new("output", Kind::Text, "path of the output file, which must not exist").short('o')
]);

static GET: Command = Command::new(
    "get PATH [BUCKET..] KEY",
    "get the value of a key from a (sub)bucket in a bbolt database",
    |invocation| run(invocation, 3, get),
)
.flags(&[
    Flag::new("format", Kind::Text, FORMATS).default("auto"),
    Flag::new("parse-format", Kind::Text, "Input format one of: ascii-encoded|hex")
        .default("ascii-encoded"),
]);

static INSPECT: Command =
    Command::new("inspect <bbolt-file>", "inspect the structure of the database", |invocation| {
        run(invocation, 1, inspect)
    });

static KEYS: Command = Command::new(
    "keys <bbolt-file> <buckets>",
    "print a list of keys in the given (sub)bucket in bbolt database",
    |invocation| run(invocation, 2, keys),
)
.flags(&[Flag::new("format", Kind::Text, FORMATS).short('f').default("auto")]);

type File = Db<DbFile>;
type Work = fn(&File, &Invocation, &mut dyn Write) -> Result<(), Failure>;

/// Opens the file in the first argument, and runs `work` on it. As in bbolt, every error is
/// followed by the usage.
fn run(invocation: &Invocation, least: usize, work: Work) -> Result<String, CommandError> {
    let with_usage = |failure: Failure| usage_error(&invocation.path, failure.to_string());
    let count = invocation.args.len();
    if least == 1 && count != 1 {
        return Err(usage_error(&invocation.path, format!("accepts 1 arg(s), received {count}")));
    }
    if count < least {
        let why = format!("requires at least {least} arg(s), only received {count}");
        return Err(usage_error(&invocation.path, why));
    }
    let file = open_file(&path(&invocation.args[0])).map_err(with_usage)?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    work(&file, invocation, &mut out).map_err(with_usage)?;
    out.flush().map_err(printed).map_err(with_usage)?;
    Ok(String::new())
}

fn open_file(path: &Path) -> Result<File, Failure> {
    if !path.exists() {
        let path = path.display().to_string();
        return Err(Failure::error(format!("source database file {path:?} doesn't exist")));
    }
    if path.is_dir() {
        return Err(io("read", path, &std::io::ErrorKind::IsADirectory.into()));
    }
    if snapshot::is_backend(path) {
        let backend = snapshot::open_backend(path, REPORTER)?;
        return Ok(snapshot::of_backend(&backend, &std::env::temp_dir())?);
    }
    open::open_db(path, Share::Readers, None)
}

fn line(out: &mut dyn Write, text: &str) -> Result<(), Failure> {
    writeln!(out, "{text}").map_err(printed)
}

fn buckets(file: &File, _: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    each(&file.root(), &mut |name, _| {
        out.write_all(name).and_then(|()| out.write_all(b"\n")).map_err(printed)
    })
}

fn check(file: &File, _: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    let mut faults = Vec::new();
    file.check(&mut |fault| faults.push(fault))?;
    faults.iter().try_for_each(|fault| line(out, fault))?;
    if faults.is_empty() {
        return line(out, "OK");
    }
    line(out, &format!("{} errors found", faults.len()))?;
    Err(Failure::error("invalid value"))
}

fn compact(file: &File, invocation: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    let target = invocation.flags.text("output");
    if target.is_empty() {
        return Err(Failure::error("required flag(s) \"output\" not set"));
    }
    let copy = Copy::plan(Some(file), BTreeMap::new())?;
    copy.write(Path::new(target), REPORTER)?;
    let before = file.size();
    let after = copy.bytes();
    let gain = before as f64 / after as f64;
    line(out, &format!("{before} -> {after} bytes (gain={gain:.2}x)"))
}

fn get(file: &File, invocation: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    let [_, buckets @ .., key] = invocation.args.as_slice() else {
        return Err(Failure::error("key is required"));
    };
    let key = match invocation.flags.text("parse-format") {
        "ascii-encoded" => key.clone(),
        "hex" => {
            hex::decode(key).map_err(|_| Failure::error("the key is not valid hexadecimal"))?
        }
        other => return Err(Failure::error(format!("parseBytes: unsupported format: {other}"))),
    };
    let value = bucket_at(file, buckets)?.get(&key)?;
    let missing = || {
        let hex = hex::encode(&key);
        Failure::error(format!("Error key not found for key: {} hex: \"{hex}\"", quote(&key)))
    };
    let text = shown(&value.ok_or_else(missing)?, invocation.flags.text("format"))?;
    out.write_all(&text).and_then(|()| out.write_all(b"\n")).map_err(printed)
}

fn keys(file: &File, invocation: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    let format = invocation.flags.text("format");
    each(&bucket_at(file, &invocation.args[1..])?, &mut |key, _| {
        let text = shown(key, format)?;
        out.write_all(&text).and_then(|()| out.write_all(b"\n")).map_err(printed)
    })
}

fn inspect(file: &File, _: &Invocation, out: &mut dyn Write) -> Result<(), Failure> {
    let mut buckets = Vec::new();
    each(&file.root(), &mut |name, is_bucket| {
        if is_bucket {
            let bucket = bucket_at(file, &[name.to_vec()])?;
            let mut count = 0_u64;
            each(&bucket, &mut |_, _| {
                count += 1;
                Ok(())
            })?;
            buckets.push(format!(
                "        {{\n            \"name\": {},\n            \"keyN\": {count}\n        }}",
                json!(String::from_utf8_lossy(name)),
            ));
        }
        Ok(())
    })?;
    let buckets = buckets.join(",\n");
    line(
        out,
        &format!(
            "{{\n    \"name\": \"root\",\n    \"keyN\": 0,\n    \"buckets\": [\n{buckets}\n    ]\n}}"
        ),
    )
}

/// Receives a key, and whether it is a nested bucket.
type Visit<'a> = dyn FnMut(&[u8], bool) -> Result<(), Failure> + 'a;

/// Visits the keys of a bucket in order.
fn each(bucket: &Bucket<'_>, visit: &mut Visit<'_>) -> Result<(), Failure> {
    let mut cursor = bucket.cursor();
    while let Some(entry) = cursor.next()? {
        visit(entry.key, entry.is_bucket)?;
    }
    Ok(())
}

fn bucket_at<'f>(file: &'f File, names: &[Vec<u8>]) -> Result<Bucket<'f>, Failure> {
    let found: Result<Option<_>, Error> = names
        .iter()
        .try_fold(Some(file.root()), |bucket, name| bucket.map_or(Ok(None), |b| b.bucket(name)));
    found?.ok_or_else(|| Failure::error("bucket not found"))
}

/// Formats bytes as `--format` selects.
fn shown(bytes: &[u8], format: &str) -> Result<Vec<u8>, Failure> {
    Ok(match format {
        "ascii-encoded" => quote(bytes).into_bytes(),
        "auto" if is_printable_text(bytes) => bytes.to_vec(),
        "hex" | "auto" => hex::encode(bytes).into_bytes(),
        "bytes" => bytes.to_vec(),
        "redacted" => {
            let hash = hex::encode(digest(&SHA256, bytes).as_ref());
            format!("<redacted len:{} sha256:{hash}>", bytes.len()).into_bytes()
        }
        other => return Err(Failure::error(format!("formatBytes: unsupported format: {other}"))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ETCD_3_7: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../storage/backend/src/bbolt/testdata/etcd-3.7.snap"
    );

    /// Returns the output of a command, or its error message.
    fn output(work: Work, command: &'static Command, words: &[&str]) -> Result<String, String> {
        let words: Vec<_> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let invocation = ::go_flags::parse(vec![command], &words).unwrap();
        let file = open_file(&path(&invocation.args[0])).map_err(|failure| failure.to_string())?;
        let mut out = Vec::new();
        work(&file, &invocation, &mut out).map_err(|failure| failure.to_string())?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn buckets_keys_and_values_are_shown() {
        let names = output(buckets, &BUCKETS, &[ETCD_3_7]).unwrap();
        assert!(names.starts_with("alarm\nauth\n") && names.ends_with("meta\n"), "{names}");
        let found = output(keys, &KEYS, &[ETCD_3_7, "meta"]).unwrap();
        assert!(found.contains("consistent_index\n") && found.contains("term\n"), "{found}");
        let found = output(keys, &KEYS, &[ETCD_3_7, "meta", "-f", "hex"]).unwrap();
        assert!(found.contains("\n7465726d\n"), "{found}");
        for (words, expected) in [
            (&["meta", "storageVersion"][..], "3.7.0\n"),
            (&["meta", "storageVersion", "--format=hex"], "332e372e30\n"),
            (&["meta", "73746f7261676556657273696f6e", "--parse-format=hex"], "3.7.0\n"),
            (&["meta", "storageVersion", "--format=ascii-encoded"], "\"3.7.0\"\n"),
        ] {
            let words = [&[ETCD_3_7], words].concat();
            assert_eq!(output(get, &GET, &words).as_deref(), Ok(expected));
        }
        let words = [ETCD_3_7, "meta", "storageVersion", "--format=redacted"];
        assert!(output(get, &GET, &words).unwrap().starts_with("<redacted len:5 sha256:"));
        assert_eq!(output(check, &CHECK, &[ETCD_3_7]).as_deref(), Ok("OK\n"));
        let structure = output(inspect, &INSPECT, &[ETCD_3_7]).unwrap();
        let structure: serde_json::Value = serde_json::from_str(&structure).unwrap();
        assert_eq!(structure["buckets"][0], json!({ "name": "alarm", "keyN": 0 }));
    }

    #[test]
    fn missing_files_buckets_keys_and_formats_are_errors() {
        for (words, expected) in [
            (&["nope", "k"][..], "bucket not found"),
            (&["meta", "no"], "Error key not found for key: \"no\" hex: \"6e6f\""),
            (&["meta", "term", "--format=x"], "formatBytes: unsupported format: x"),
            (&["meta", "abc", "--parse-format=hex"], "the key is not valid hexadecimal"),
        ] {
            let words = [&[ETCD_3_7], words].concat();
            assert_eq!(output(get, &GET, &words).unwrap_err(), expected);
        }
        let message = output(buckets, &BUCKETS, &["/no/f"]).unwrap_err();
        assert_eq!(message, "source database file \"/no/f\" doesn't exist");
    }

    #[test]
    fn a_compacted_copy_has_the_same_entries() {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("copy");
        let copy = copy.to_str().unwrap();
        let message = output(compact, &COMPACT, &[ETCD_3_7, "-o", copy]).unwrap();
        assert!(message.contains(" bytes (gain="), "{message}");
        for name in ["key", "meta", "members"] {
            let of = |file| output(keys, &KEYS, &[file, name]).unwrap();
            assert_eq!(of(ETCD_3_7), of(copy));
        }
        assert!(output(compact, &COMPACT, &[ETCD_3_7, "-o", copy]).is_err());
    }
}
