//! The shell commands that write keys: `put`, `rm`, `cp` and `mv`.

use std::io::Write;

use api::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp,
        compare::{CompareResult, CompareTarget, TargetUnion},
        response_op::Response,
    },
    kv::KeyValue,
};
use bytes::Bytes;
use client::kv::{created_at, delete_op, put_op, txn, written_at};
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
};
use key_view::{
    children::{SEPARATOR, prefix_of},
    decode::text,
    keyspace::{Content, Keyspace, Pages, Read, count, get as get_key, range_of},
};

use super::{
    place::{Place, last_part},
    verbs::Step,
};
use crate::{
    browser::tree::{ls::keys_text, nothing_at},
    commands::put,
};
use printer::Output;

/// The number of keys in one transaction. With two comparisons and two operations each, that
/// reaches etcd's default limit of 128.
const BATCH: usize = 64;
/// The maximum size of one transaction, well below etcd's request limit.
const BATCH_BYTES: usize = 1 << 20;

pub(super) async fn put(place: &Place, invocation: &Invocation, out: &mut dyn Write) -> Outcome {
    let Invocation { flags, args, .. } = invocation;
    place.writable()?;
    let wanted = if flags.bool("ignore-value") { 1 } else { 2 };
    if args.len() != wanted {
        return Err(Failure::bad_args("put expects a key and a value"));
    }
    let mut args = args.to_vec();
    args[0] = place.resolve(&args[0]);
    let request = put::request(flags, &args, || None)?;
    let response = place.view.keys.call()?.put(request).await?;
    place.display.write(&Output::Put(&response), out)
}

#[derive(Debug)]
pub(super) struct Deletion {
    ranges: Vec<(Bytes, Bytes)>,
    /// The revision at which the keys were counted. A range with newer keys is not deleted. 0 with
    /// `--force`.
    revision: i64,
    pub(super) question: String,
}

/// Deletes keys at once with `--force`, and otherwise returns the deletion for confirmation.
pub(super) async fn rm(
    place: &Place,
    invocation: &Invocation,
    out: &mut dyn Write,
) -> Result<Step, Failure> {
    let Invocation { flags, args, .. } = invocation;
    place.writable()?;
    if args.is_empty() {
        return Err(Failure::bad_args("rm expects at least one key"));
    }
    let keys = &place.view.keys;
    let mut ranges = Vec::new();
    let mut lines = Vec::new();
    // Use the revision of the first count, because later writes may not have been counted.
    let mut revision = 0;
    for word in args {
        let path = place.resolve(word);
        let prefix = prefix_of(&path);
        let (below, counted_at) = count_at(keys, &prefix).await?;
        revision = if revision == 0 { counted_at } else { revision };
        let itself = match path.is_empty() {
            true => None,
            false => get_key(keys, &path, 0).await?,
        };
        if itself.is_none() && below == 0 {
            return Err(nothing_at(&path));
        }
        if let Some(kv) = itself
            && path != prefix
        {
            lines.push(format!("  {}", text::key(&kv.key)));
            ranges.push((kv.key, Bytes::new()));
        } else if !flags.bool("recursive") {
            let shown = text::key(&prefix);
            let below = keys_text(below);
            return Err(Failure::bad_args(format!(
                "{shown} is a prefix of {below}; use rm -r to delete recursively"
            )));
        }
        if flags.bool("recursive") && below > 0 {
            lines.push(format!("  {} ({})", text::key(&prefix), keys_text(below)));
            ranges.push(range_of(&prefix));
        }
    }
    let question = format!("{}\ndelete? [y/N] ", lines.join("\n"));
    let mut deletion = Deletion { ranges, revision: 0, question };
    if !flags.bool("force") {
        deletion.revision = revision;
        return Ok(Step::Confirm(deletion));
    }
    delete(place, deletion, out).await?;
    Ok(Step::Done)
}

pub(super) async fn delete(place: &Place, deletion: Deletion, out: &mut dyn Write) -> Outcome {
    let mut deleted = 0;
    for (key, range_end) in deletion.ranges {
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        if deletion.revision == 0 {
            deleted += place.view.keys.call()?.delete_range(request).await?.deleted;
            continue;
        }
        let compare = not_newer(&request, deletion.revision);
        let delete = vec![delete_op(request)];
        let response = place.view.keys.call()?.txn(txn(vec![compare], delete, Vec::new())).await?;
        if !response.succeeded {
            let text = format!(
                "stopped because another client modified the keys after they were counted; \
                 {} deleted",
                keys_text(deleted)
            );
            return Err(Failure::error(text));
        }
        deleted += response.responses.iter().map(deleted_by).sum::<i64>();
    }
    Ok(writeln!(out, "{} deleted", keys_text(deleted))?)
}

/// Returns the number of keys with this prefix, and the revision of that count.
async fn count_at(keys: &Keyspace, prefix: &[u8]) -> Result<(i64, i64), Failure> {
    let (key, range_end) = range_of(prefix);
    let request = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    let response = keys.range(request).await?;
    Ok((response.count, response.header.unwrap_or_default().revision))
}

fn deleted_by(response: &ResponseOp) -> i64 {
    match &response.response {
        Some(Response::ResponseDeleteRange(response)) => response.deleted,
        _ => 0,
    }
}

/// A key to copy or move, and its destination.
type Transfer = (KeyValue, Vec<u8>);

/// Runs `cp` or `mv`.
pub(super) async fn copy(place: &Place, invocation: &Invocation, out: &mut dyn Write) -> Outcome {
    let Invocation { flags, args, .. } = invocation;
    let remove = invocation.command().name() == "mv";
    place.writable()?;
    let [from, to] = args.as_slice() else {
        return Err(Failure::bad_args("expected two paths: a source and a destination"));
    };
    let from = place.resolve(from);
    let to = place.resolve(to);
    let copier = Copier { place, force: flags.bool("force"), remove };
    let done = if flags.bool("recursive") {
        let from = prefix_of(&from);
        let to = prefix_of(&to);
        if to.starts_with(&from) {
            let text = "cannot copy or move a prefix into itself";
            return Err(Failure::bad_args(text));
        }
        copier.check_overlap(&from, &to).await?;
        copier.prefix(&from, &to).await?
    } else {
        let Some(kv) = get_key(&place.view.keys, &from, 0).await? else {
            let below = count(&place.view.keys, &prefix_of(&from), 0).await?;
            return Err(match below {
                0 => nothing_at(&from),
                below => {
                    let shown = text::key(&from);
                    let below = keys_text(below);
                    Failure::bad_args(format!(
                        "{shown} is a prefix of {below}; use -r to copy or move recursively"
                    ))
                }
            });
        };
        // If the destination is a prefix, the key keeps its last segment.
        let to = match to.last() {
            None | Some(&SEPARATOR) => [&to[..], last_part(&from)].concat(),
            Some(_) => to,
        };
        if to == from {
            return Err(Failure::bad_args("the source and the destination are the same"));
        }
        copier.batch(vec![(kv, to)]).await?;
        1
    };
    let verb = if remove { "moved" } else { "copied" };
    Ok(writeln!(out, "{} {verb}", keys_text(done))?)
}

struct Copier<'a> {
    place: &'a Place,
    force: bool,
    remove: bool,
}

impl Copier<'_> {
    /// Fails if a key would overwrite a source that has not been read yet: moving `/a/b/` to `/a/`
    /// turns `/a/b/b/x` into `/a/b/x`.
    async fn check_overlap(&self, from: &[u8], to: &[u8]) -> Outcome {
        let Some(inner) = from.strip_prefix(to) else { return Ok(()) };
        let inner = [from, inner].concat();
        match count(&self.place.view.keys, &inner, 0).await? {
            0 => Ok(()),
            keys => {
                let shown = text::key(&inner);
                let keys = keys_text(keys);
                let text = format!(
                    "{shown} contains {keys} whose destination is inside the source; use \
                     another destination"
                );
                Err(Failure::bad_args(text))
            }
        }
    }

    /// Transfers the keys below a prefix as of one revision, in atomic batches. Returns their
    /// number.
    async fn prefix(&self, from: &[u8], to: &[u8]) -> Result<i64, Failure> {
        let mut pages = Pages::new(&self.place.view.keys, from, 0);
        let mut done = 0;
        let mut batch: Vec<Transfer> = Vec::new();
        let mut bytes = 0;
        loop {
            let page = pages.next(BATCH as i64, Content::Values).await?;
            let end = page.is_empty();
            for kv in page {
                let to = [to, &kv.key[from.len()..]].concat();
                let size = kv.value.len() + kv.key.len() + to.len();
                if batch.len() == BATCH || (bytes + size > BATCH_BYTES && !batch.is_empty()) {
                    done += batch.len() as i64;
                    self.batch(std::mem::take(&mut batch)).await?;
                    bytes = 0;
                }
                bytes += size;
                batch.push((kv, to));
            }
            if end {
                break;
            }
        }
        if batch.is_empty() && done == 0 {
            return Err(nothing_at(from));
        }
        if !batch.is_empty() {
            done += batch.len() as i64;
            self.batch(batch).await?;
        }
        Ok(done)
    }

    /// Transfers keys in one transaction. It fails if a source has changed or, without `--force`,
    /// if a destination exists.
    async fn batch(&self, batch: Vec<Transfer>) -> Outcome {
        let mut compare = Vec::new();
        let mut ops = Vec::new();
        for (kv, to) in &batch {
            compare.push(written_at(kv.key.clone(), kv.mod_revision));
            if !self.force {
                compare.push(created_at(to.clone(), 0));
            }
            ops.push(self.put(kv, to));
            if self.remove {
                let key = kv.key.clone();
                ops.push(delete_op(DeleteRangeRequest { key, ..Default::default() }));
            }
        }
        let response = self.place.view.keys.call()?.txn(txn(compare, ops, Vec::new())).await?;
        if response.succeeded {
            return Ok(());
        }
        if !self.force {
            for (_, to) in &batch {
                if get_key(&self.place.view.keys, to, 0).await?.is_some() {
                    let text = format!("{} already exists; use -f to overwrite it", text::key(to));
                    return Err(Failure::error(text));
                }
            }
        }
        Err(Failure::error(
            "stopped because another client modified a source key; the remaining keys were \
             not changed",
        ))
    }

    /// A moved key keeps its lease, but a copy has none.
    fn put(&self, kv: &KeyValue, to: &[u8]) -> RequestOp {
        let lease = if self.remove { kv.lease } else { 0 };
        let key = to.to_vec().into();
        let value = kv.value.clone();
        put_op(PutRequest { key, value, lease, ..PutRequest::default() })
    }
}

/// Returns a comparison that holds if no key in the range was written after `revision`.
fn not_newer(range: &DeleteRangeRequest, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: range.key.clone(),
        range_end: range.range_end.clone(),
        target_union: Some(TargetUnion::ModRevision(revision.saturating_add(1))),
    }
}
