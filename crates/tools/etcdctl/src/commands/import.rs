//! `import`: makes a cluster agree with a file of keys, or of users and roles.

mod accounts;

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::Path,
};

use api::{etcdserverpb::RangeRequest, kv::KeyValue};
use bytes::Bytes;
use client::kv::{get, range_answer, range_op, txn};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use go_text::size;
use key_copy::{
    comparison::{Rules, compare, keys},
    file::{self, BYTES_MAX, Content},
    list,
    pattern::{EXCLUDE, Exclusions, Pattern},
    services,
    source::Source,
};
use key_view::{
    decode::{
        print::{MANAGED_FIELDS, REVEAL},
        text,
    },
    keyspace::decoded,
};

use super::apply::{self, BRIEF, DRY_RUN, INCLUDE_LEASED, MAX_TXN_OPS, YES};
use crate::{session::Session, source};

pub(crate) static COMMAND: Command = Command::new(
    "import [options] <file>",
    "Writes the keys, or the users and roles, of a file from `etcdctl export`",
    run,
)
.long(
    "Makes the cluster agree with a file from `etcdctl export` or `etcdctl get -w json`, or with standard\n\
     input if the file is -. The command validates the whole file, shows the changes and asks for\n\
     confirmation. It writes only what differs and never overwrites a concurrent write of a key, so it\n\
     can be run again after an interruption. Missing keys that had a lease are left out unless\n\
     --include-leased is given.",
)
.example(
    "  etcdctl import app.yaml --dry-run\n  \
     etcdctl export /app/ | etcdctl import - --yes --endpoints other:2379",
)
.group(Group::Own)
.flags(&[
    Flag::new("prune", Kind::Bool, "delete the keys below the prefix, or the users and roles, that the file lacks"),
    PREFIX,
    EXCLUDE,
    INCLUDE_LEASED,
    BRIEF,
    DRY_RUN,
    YES,
    MAX_TXN_OPS,
    REVEAL,
    MANAGED_FIELDS,
]);

const PREFIX: Flag = Flag::new(
    "prefix",
    Kind::Text,
    "prefix that all keys of the file have and that --prune covers (default: the file's own)",
);

fn run(invocation: &Invocation) -> Outcome {
    let [path] = invocation.args.as_slice() else {
        return Err(Failure::bad_args("import expects one file, or - for standard input"));
    };
    let path = Path::new(OsStr::from_bytes(path));
    let asks = apply::will_ask(&invocation.flags)?;
    let session = Session::open(invocation)?;
    apply::is_json(&session)?;

    let name = if path == "-" { "standard input".into() } else { path.to_string_lossy() };
    let invalid = |why: String| Failure::error(format!("{name}: {why}; nothing was written"));
    let bytes = read(path).map_err(|error| invalid(go_text::error::file("read", path, &error)))?;
    match file::read(bytes).map_err(invalid)? {
        Content::Keys(mut file) => {
            let exclusions = Exclusions::from_flags(&session.flags)?;
            file.kvs.retain(|kv| !exclusions.contain(&kv.key));
            let prefix = prefix(&session.flags, &file).map_err(invalid)?;
            import_keys(invocation, &session, asks, &prefix, exclusions, file.kvs)
        }
        Content::Accounts(wanted) => accounts::import(&session, asks, path, &wanted, &invalid),
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let (input, length): (Box<dyn Read>, _) = match path == "-" {
        true => (Box::new(io::stdin()), 0),
        false => (Box::new(File::open(path)?), path.metadata()?.len()),
    };
    let mut bytes = Vec::new();
    if length <= BYTES_MAX {
        bytes.reserve_exact(length as usize + 1);
        if input.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 <= BYTES_MAX {
            return Ok(bytes);
        }
    }
    let limit = size::bytes(BYTES_MAX);
    Err(io::Error::other(format!("it exceeds {limit}, so export longer prefixes one at a time")))
}

/// Returns the prefix that all keys have. Fails if `--prune` could delete more than was meant.
fn prefix(flags: &Flags, file: &file::Keys) -> Result<Bytes, String> {
    let prefix = match flags.text(PREFIX.name) {
        // An unset variable must not select all keys.
        "" if flags.changed(PREFIX.name) => return Err("--prefix is empty".to_owned()),
        "" => file.prefix.clone(),
        prefix => Some(Bytes::copy_from_slice(prefix.as_bytes())),
    };
    let refusal = match &prefix {
        _ if !flags.bool("prune") => None,
        _ if file.kvs.is_empty() => Some("the file has no keys to import"),
        _ if file.is_partial => Some("the file has only some keys of its range, as after --limit"),
        None => Some("the file has no `prefix`, and --prefix is not given"),
        Some(prefix) if file.prefix.as_ref().is_some_and(|own| !prefix.starts_with(own)) => {
            Some("--prefix covers keys that the file's `prefix` does not")
        }
        Some(_) => None,
    };
    if let Some(why) = refusal {
        return Err(format!("--prune is refused, because {why}"));
    }

    let prefix = prefix.unwrap_or_default();
    match file.kvs.iter().find(|kv| !kv.key.starts_with(&prefix)) {
        None => Ok(prefix),
        Some(kv) => Err(format!(
            "the key {} does not have the prefix {}",
            text::key(&kv.key),
            text::key(&prefix)
        )),
    }
}

fn import_keys(
    invocation: &Invocation,
    session: &Session,
    asks: bool,
    prefix: &[u8],
    exclusions: Exclusions,
    kvs: Vec<KeyValue>,
) -> Outcome {
    let flags = &session.flags;
    let rules = Rules {
        exclusions,
        missing_only: false,
        delete_newer: flags.bool("prune"),
        include_leased: flags.bool(INCLUDE_LEASED.name),
    };
    let Some(first) = kvs.first() else {
        eprintln!("The file has no keys to import");
        return Ok(());
    };

    let (cluster, revision) = source::cluster(session, &first.key)?;
    // The user may be unable to read the other keys of the prefix, and they may be many.
    let listed = (!rules.delete_newer).then(|| look_up(session, &kvs, revision)).transpose()?;
    let pattern = Pattern { text: prefix, is_prefix: true, is_glob: false };
    let comparison =
        compare(listed.as_ref().unwrap_or(&cluster), &Source::of(kvs), &[pattern], &rules)?;
    drop(listed);
    if !comparison.marked.is_empty() {
        return Err(Failure::error(format!(
            "some objects are marked for deletion, so Kubernetes would delete them again. Nothing \
             was written. Leave them out with --exclude:{}",
            list(&Vec::from_iter(comparison.marked.iter().map(|kv| &kv.key)))
        )));
    }

    let changes = &comparison.changes;
    services::check(&cluster, changes)?;
    apply::show(session, changes)?;
    let deleted = changes.iter().filter(|change| change.then.is_none()).count();
    eprintln!(
        "{} to be written and {deleted} to be deleted; the current revision is {revision}",
        keys(changes.len() - deleted)
    );
    if apply::confirm_and_write(invocation, session, asks, changes, &comparison.notes(&rules))? {
        eprintln!("Keys changed: {}", changes.len());
    }
    Ok(())
}

/// Returns the current versions of some keys.
fn look_up(session: &Session, kvs: &[KeyValue], revision: i64) -> Result<Source<'static>, Failure> {
    let client = session.client()?;
    let read = |kv: &KeyValue| range_op(RangeRequest { revision, ..get(kv.key.clone()) });
    let mut found = Vec::new();
    for batch in kvs.chunks(apply::ops_max(session)) {
        let request = txn(Vec::new(), batch.iter().map(read).collect(), Vec::new());
        let responses = session.run(client.with_timeout(session.timeout()).txn(request))?.responses;
        for response in (0..batch.len()).filter_map(|at| range_answer(&responses, at)) {
            found.extend(decoded(response)?);
        }
    }
    Ok(Source::of(found))
}
