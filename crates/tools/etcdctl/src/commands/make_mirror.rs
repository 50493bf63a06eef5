//! `make-mirror`: copies keys to another cluster, and then keeps copying their changes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use api::{
    etcdserverpb::{
        DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    },
    mvccpb::{Event, event::EventType},
};
use bytes::Bytes;
use client::{client::Client, error::Error, kv};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use key_view::keyspace::range_of;

use crate::{
    global::{self, Secure, Spec},
    progress::{Progress, Unit},
    session::Session,
};

/// The number of keys in one read request.
const PAGE: i64 = 1000;
/// The maximum number of concurrent puts to the destination.
const IN_FLIGHT: usize = 16;
/// How often the number of copied changes is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) static COMMAND: Command = Command::new(
    "make-mirror [options] <destination>",
    "Continuously mirrors keys to another cluster",
    run,
)
.group(Group::Utility)
.flags(&[
    Flag::new("prefix", Kind::Text, "mirror only the keys with this prefix"),
    Flag::new(
        "rev",
        Kind::Int,
        "mirror changes starting at this revision, and skip the initial copy",
    ),
    Flag::new("max-txn-ops", Kind::Uint, "maximum number of operations in one transaction")
        .default("128"),
    Flag::new(
        "dest-prefix",
        Kind::Text,
        "prefix that replaces --prefix in the destination cluster",
    ),
    Flag::new(
        "no-dest-prefix",
        Kind::Bool,
        "remove --prefix from the keys in the destination cluster",
    ),
    Flag::new("dest-cert", Kind::Text, "TLS client certificate file for the destination cluster"),
    Flag::new("dest-key", Kind::Text, "TLS private key file for the destination cluster"),
    Flag::new(
        "dest-cacert",
        Kind::Text,
        "CA bundle used to verify the certificates of the destination cluster",
    ),
    Flag::new(
        "dest-insecure-transport",
        Kind::Bool,
        "allow connections to the destination without TLS",
    )
    .default("true"),
    Flag::new(
        "dest-user",
        Kind::Text,
        "username[:password] for the destination cluster (prompts if the password is omitted)",
    ),
    Flag::new(
        "dest-password",
        Kind::Text,
        "password for the destination cluster; --dest-user must then be only the username",
    ),
]);

fn run(invocation: &Invocation) -> Outcome {
    let [destination] = invocation.args.as_slice() else {
        return Err(Failure::bad_args("make-mirror takes one destination argument"));
    };
    let destination = String::from_utf8_lossy(destination).into_owned();
    let flags = &invocation.flags;
    let credentials = global::password(
        flags.text("dest-user"),
        flags.text("dest-password"),
        "Destination Password: ",
    )?;
    let session = Session::open(invocation)?;
    let spec = Spec {
        endpoints: vec![destination],
        secure: Secure {
            cert: flags.text("dest-cert").to_owned(),
            key: flags.text("dest-key").to_owned(),
            cacert: flags.text("dest-cacert").to_owned(),
            insecure_transport: flags.bool("dest-insecure-transport"),
            ..Secure::default()
        },
        credentials,
        ..session.spec.clone()
    };
    let to = session.client_of(&spec)?;
    let from = session.client()?;
    let mirror = Mirror::new(from, to, flags)?;
    let end = session.run(mirror.run(flags.int("rev")));
    let text = end.err().map_or_else(|| "<nil>".to_owned(), |error| error.to_string());
    Err(Failure::error(text))
}

struct Mirror {
    from: Client,
    to: Client,
    prefix: Vec<u8>,
    dest_prefix: Vec<u8>,
    max_txn_ops: usize,
    copied: Arc<AtomicI64>,
}

impl Mirror {
    fn new(from: Client, to: Client, flags: &Flags) -> Result<Mirror, Failure> {
        let no_dest_prefix = flags.bool("no-dest-prefix");
        let dest_prefix = flags.text("dest-prefix").as_bytes().to_vec();
        if no_dest_prefix && !dest_prefix.is_empty() {
            return Err(Failure::bad_args(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }

        let prefix = flags.text("prefix").as_bytes().to_vec();
        let keeps_prefix = !no_dest_prefix && dest_prefix.is_empty();
        let dest_prefix = if keeps_prefix { prefix.clone() } else { dest_prefix };
        Ok(Mirror {
            from,
            to,
            prefix,
            dest_prefix,
            max_txn_ops: usize::try_from(flags.uint("max-txn-ops")).unwrap_or(usize::MAX).max(1),
            copied: Arc::default(),
        })
    }

    /// Mirrors keys until a request fails, or the source closes the watch.
    async fn run(self, rev: i64) -> Result<(), Error> {
        let copied = self.copied.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REPORT_INTERVAL).await;
                println!("{}", copied.load(Ordering::Relaxed));
            }
        });
        let start = if rev > 1 { rev } else { self.copy().await? + 1 };
        self.follow(start).await
    }

    /// Copies all keys as of the current revision, and returns that revision.
    async fn copy(&self) -> Result<i64, Error> {
        let probe = if self.prefix.is_empty() { b"foo".to_vec() } else { self.prefix.clone() };
        let response = self.from.range(kv::get(probe)).await?;
        let revision = response.header.unwrap_or_default().revision;
        let (mut key, range_end) = range_of(&self.prefix);
        let mut progress = Progress::new("copying", Unit::Items("keys"));
        let mut total = None;
        loop {
            let page = self
                .from
                .range(RangeRequest {
                    range_end: range_end.clone(),
                    limit: PAGE,
                    revision,
                    ..kv::get(key)
                })
                .await?;
            // Only the count of the first page covers all keys.
            let total = *total.get_or_insert(u64::try_from(page.count).unwrap_or(0));
            let mut last = Bytes::new();
            for chunk in page.kvs.chunks(IN_FLIGHT) {
                let mut puts = tokio::task::JoinSet::new();
                for raw in chunk {
                    let kv = raw.decode().map_err(|_| Error::Recipe("malformed key-value"))?;
                    last = kv.key.clone();
                    let to = self.to.clone();
                    let put = self.put(&kv.key, kv.value);
                    puts.spawn(async move { to.put(put).await });
                }
                while let Some(done) = puts.join_next().await {
                    done.expect("a put does not panic")?;
                    self.copied.fetch_add(1, Ordering::Relaxed);
                }
                let copied = u64::try_from(self.copied.load(Ordering::Relaxed)).unwrap_or(0);
                progress.show(copied, Some(total));
            }
            if !page.more {
                return Ok(revision);
            }
            key = [&last[..], &[0]].concat().into();
        }
    }

    /// Copies changes in one transaction per revision, unless a revision exceeds `--max-txn-ops`.
    async fn follow(&self, from: i64) -> Result<(), Error> {
        let (key, range_end) = range_of(&self.prefix);
        let request =
            WatchCreateRequest { key, range_end, start_revision: from, ..Default::default() };
        let mut watcher = self.from.watch(request).await;
        while let Some(response) = watcher.next().await {
            if let Some(error) = response.error() {
                return Err(error);
            }
            let mut last = 0;
            let mut ops = Vec::new();
            for event in &response.events {
                let (revision, op) = self.change(event)?;
                if (revision > last && last != 0) || ops.len() == self.max_txn_ops {
                    self.commit(&mut ops).await?;
                }
                last = revision;
                ops.push(op);
            }
            self.commit(&mut ops).await?;
        }
        Ok(())
    }

    async fn commit(&self, ops: &mut Vec<RequestOp>) -> Result<(), Error> {
        if ops.is_empty() {
            return Ok(());
        }
        let count = ops.len();
        let txn = TxnRequest { success: std::mem::take(ops), ..TxnRequest::default() };
        self.to.txn(txn).await?;
        self.copied.fetch_add(i64::try_from(count).unwrap_or(i64::MAX), Ordering::Relaxed);
        Ok(())
    }

    /// Returns the revision of an event, and the operation that repeats it at the destination.
    fn change(&self, event: &Event) -> Result<(i64, RequestOp), Error> {
        let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok());
        let kv = kv.ok_or(Error::Recipe("malformed event"))?;
        let op = match event.r#type() {
            EventType::Put => kv::put_op(self.put(&kv.key, kv.value)),
            EventType::Delete => kv::delete_op(DeleteRangeRequest {
                key: self.destination_key(&kv.key),
                ..DeleteRangeRequest::default()
            }),
        };
        Ok((kv.mod_revision, op))
    }

    fn put(&self, key: &[u8], value: Bytes) -> PutRequest {
        PutRequest { key: self.destination_key(key), value, ..PutRequest::default() }
    }

    fn destination_key(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(&self.prefix[..]).unwrap_or(key);
        [&self.dest_prefix[..], rest].concat().into()
    }
}
