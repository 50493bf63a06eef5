//! Sends the requests of a case, and checks that their results are complete.

use std::{collections::HashSet, time::Duration};

use anyhow::{Context, Result, ensure};
use api::etcdserverpb::{
    self as pb,
    range_request::{SortOrder, SortTarget},
    request_op::Request as Op,
    response_op::Response as OpResponse,
};
use cluster::{
    age::Age,
    binary::Kind,
    cluster::READY_LIMIT,
    connection::{Connection, Server},
    dataset::{Dataset, Wrong, check_pair, next_response, verify, watch},
    http,
    measure::noise,
    requests::{op, put, put_request, range_request, success},
    throttle::{Pace, Throttle},
};
use tokio::task::JoinSet;

use super::loads::{Burst, Case, Change, Churn, Load, Reader};

pub(super) const CALL_LIMIT: Duration = READY_LIMIT.saturating_mul(5);
const LEASE: i64 = 1;
/// The size of the checksum that follows a snapshot.
const CHECKSUM_BYTES: u64 = 32;

/// What can fail within a case. Each part is compared with etcd separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Whole,
    /// The reader of a [`Churn`] with this index.
    Reader(usize),
    /// The burst of a [`Churn`].
    Burst,
}

pub(super) type Failure = (Part, anyhow::Error);

/// A member, and the data that it has before each case.
pub(super) struct Target {
    pub(super) server: Server,
    pub(super) kind: Kind,
    pub(super) data: Dataset,
}

impl Target {
    pub(super) fn connect(&self) -> Result<Connection> {
        Connection::to(&self.server, CALL_LIMIT)
    }

    pub(super) async fn fill(&self, load: &Load) -> Result<()> {
        let mut connection = self.connect()?;
        // The remaining keys lie next to the range of the data, and the tombstones inside it.
        Age { versions: load.old_versions, kept: "j/", deleted: "k/z/" }.write(&connection).await?;

        connection.lease.lease_grant(pb::LeaseGrantRequest { id: LEASE, ttl: 86_400 }).await?;
        let revokes = |it: &Case| matches!(it, Case::Churn(Churn { change: Change::Revoke, .. }));
        self.data.fill(&connection, if load.cases.iter().any(revokes) { LEASE } else { 0 }).await
    }

    /// Returns the parts that have failed, or an error if the case has failed as a whole.
    pub(super) async fn run(&self, case: &Case) -> Result<Vec<Failure>> {
        match *case {
            Case::List(clients) => {
                let mut tasks = JoinSet::new();
                for _ in 0..clients {
                    tasks.spawn(list(self.connect()?, self.data.clone()));
                }
                join(tasks).await?
            }
            Case::SortedList(target) => self.sorted_list(target).await?,
            Case::SortedLists(lists) => self.sorted_lists(lists).await?,
            Case::RangeStreams { streams, keys } => self.range_streams(streams, keys).await?,
            Case::PrefixQuota { bytes, value_bytes } => {
                self.prefix_quota(bytes, value_bytes).await?
            }
            Case::GatewayList => {
                let address = &self.server.address;
                let all = r#"{"key":"aw==","range_end":"bA=="}"#;
                let response = http::ask(address, "POST /v3/kv/range", &[], all).await?;
                ensure!(response.status == 200, "{}", response.body);
                let keys = memchr::memmem::find_iter(response.body.as_bytes(), "\"mod_revision\"");
                self.data.check_count(keys.count())?
            }
            Case::ReadOnlyTxn | Case::PutAndList => {
                let mut ops =
                    Vec::from_iter(matches!(case, Case::PutAndList).then(|| put("other")));
                ops.push(op(Op::RequestRange(Dataset::range())));
                self.data.check_list(&match self.last_response(ops).await? {
                    Some(OpResponse::ResponseRange(range)) => range.kvs,
                    _ => Vec::new(),
                })?
            }
            Case::Burst(burst) => self.burst(burst).await?,
            Case::Watch { streams, watchers, value_bytes } => {
                self.broadcast(streams, watchers, value_bytes).await?
            }
            Case::Churn(ref churn) => return self.churn(churn).await,
        }
        Ok(Vec::new())
    }

    async fn last_response(&self, ops: Vec<pb::RequestOp>) -> Result<Option<OpResponse>> {
        let mut response = self.connect()?.kv.txn(success(ops)).await?.into_inner();
        Ok(response.responses.pop().and_then(|op| op.response))
    }

    async fn sorted_list(&self, target: SortTarget) -> Result<()> {
        let sort_target = target.into();
        let sort_order = SortOrder::Descend.into();
        let request = pb::RangeRequest { sort_target, sort_order, ..Dataset::range() };
        let mut kvs = self.connect()?.kv.range(request).await?.into_inner().kvs;
        let decoded: Result<Vec<_>, _> = kvs.iter().map(|kv| kv.decode()).collect();
        let is_sorted = decoded.context(Wrong)?.is_sorted_by(|a, b| match target {
            SortTarget::Value => a.value >= b.value,
            _ => a.mod_revision >= b.mod_revision,
        });
        verify(is_sorted, || "the list is not sorted".to_owned())?;
        kvs.sort_by_cached_key(|kv| kv.leading_key().to_vec());
        self.data.check_list(&kvs)
    }

    async fn burst(&self, Burst { puts, value_bytes, connections }: Burst) -> Result<()> {
        let connections = (0..connections).map(|_| self.connect()).collect::<Result<Vec<_>>>()?;
        let value = noise(value_bytes);
        let mut tasks = JoinSet::new();
        let keys = Vec::from_iter((0..puts).map(|number| format!("burst/{number}")));
        for (key, connection) in keys.iter().zip(connections.iter().cycle()) {
            let mut kv = connection.kv.clone();
            let put = put_request(key, value.clone());
            tasks.spawn(async move { Ok(kv.put(put).await.map(drop)?) });
        }
        join(tasks).await?;
        for key in &keys {
            let response = connections[0].kv.clone().range(range_request(key, "")).await?;
            check_pair(response.get_ref().kvs.first(), key, &value)?;
        }
        Ok(())
    }

    async fn broadcast(&self, streams: usize, watchers: usize, value_bytes: usize) -> Result<()> {
        let mut connection = self.connect()?;
        let mut tasks = JoinSet::new();
        let put = put_request("other", noise(value_bytes));
        let create = pb::WatchCreateRequest { key: put.key.clone(), ..Default::default() };
        for number in 0..streams {
            let stream = watch(&connection, create.clone(), watchers).await;
            let mut stream = stream.with_context(|| format!("open stream {number}"))?;
            let value = put.value.clone();
            let mut served = HashSet::new();
            tasks.spawn(async move {
                while served.len() < watchers {
                    let pb::WatchResponse { watch_id, events, .. } =
                        next_response(&mut stream).await?;
                    for event in events {
                        check_pair(event.kv.as_ref(), "other", &value)?;
                        verify(served.insert(watch_id), || "an event came twice".to_owned())?;
                    }
                }
                Ok(stream)
            });
        }
        connection.kv.put(put).await?;
        join(tasks).await
    }

    async fn churn(&self, churn: &Churn) -> Result<Vec<Failure>> {
        let after = match churn.change {
            Change::Overwrite(keys) => Some(Dataset::new(keys, self.data.value_bytes())),
            Change::Delete { .. } | Change::Revoke => None,
        };
        let mut readers = Vec::new();
        for &(reader, pace) in &churn.readers {
            let throttle = Throttle::new(pace);
            let connection = Connection::throttled(&self.server, CALL_LIMIT, &throttle)?;
            let data = self.data.clone();
            let after = after.clone();
            let task = match reader {
                Reader::RangeStream if self.kind == Kind::Oxetcd => tokio::spawn(async move {
                    data.check_list(&connection.range_stream(Dataset::range()).await?.kvs)
                }),
                // A list judges a `RangeStream`, which etcd lacks before 3.7.
                Reader::List | Reader::RangeStream => tokio::spawn(list(connection, data)),
                Reader::Snapshot => tokio::spawn(snapshot(connection, data)),
                Reader::Watcher { prev_kv, fragment } => {
                    let create = pb::WatchCreateRequest { fragment, ..Dataset::watcher(prev_kv) };
                    let stream = watch(&connection, create, 1).await;
                    // etcd omits compacted previous values, which must not excuse a lost event.
                    let prev_kv = prev_kv && !(self.kind == Kind::Etcd && churn.compacts);
                    tokio::spawn(
                        async move { data.receive(stream?, after.as_ref(), prev_kv).await },
                    )
                }
            };
            let is_watcher = matches!(reader, Reader::Watcher { .. });
            while !(is_watcher || throttle.has_begun() || task.is_finished()) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            readers.push((throttle, task));
        }

        let mut connection = self.connect()?;
        match &after {
            Some(after) => after.put(&connection, 0..after.keys, 0).await.context("overwrite")?,
            None => self.delete(churn.change).await.context("delete")?,
        }
        if churn.compacts {
            let revision = connection.put("other", "").await.context("put")?;
            let compaction = pb::CompactionRequest { revision, physical: false };
            connection.kv.compact(compaction).await.context("compact")?;
            let old = pb::RangeRequest { revision: revision - 1, ..range_request("other", "") };
            let is_refused = connection.kv.range(old).await.is_err();
            verify(is_refused, || "a new request has read a compacted revision".to_owned())?;
        }
        let mut failures = Vec::new();
        if let Some(burst) = churn.burst {
            failures.extend(self.burst(burst).await.err().map(|error| (Part::Burst, error)));
        }
        if churn.readers.iter().any(|(_, pace)| *pace != Pace::Prompt) {
            tokio::time::sleep(Duration::from_secs(churn.seconds)).await;
        }

        let missed = Vec::from_iter(readers.iter().map(|it| it.0.release().is_err()));
        for (index, (_, task)) in readers.into_iter().enumerate() {
            let mut result = task.await.expect("a reader does not panic");
            if missed[index] {
                // A reader may have been refused, and a watcher may get only small events.
                println!("slow reader {index} had nothing to strike");
                let is_watcher = matches!(churn.readers[index].0, Reader::Watcher { .. });
                let complaint = || "a slow reader has received all data unhindered".to_owned();
                result = result.and_then(|()| verify(is_watcher, complaint));
            }
            failures.extend(result.err().map(|error| (Part::Reader(index), error)));
        }
        Ok(failures)
    }

    /// Deletes all data, by its prefix or its lease.
    async fn delete(&self, change: Change) -> Result<()> {
        let mut connection = self.connect()?;
        if let Change::Delete { prev_kv, in_txn } = change {
            let request = Dataset::deletion(prev_kv);
            let response = match in_txn {
                false => connection.kv.delete_range(request).await?.into_inner(),
                true => {
                    match self.last_response(vec![op(Op::RequestDeleteRange(request))]).await? {
                        Some(OpResponse::ResponseDeleteRange(response)) => response,
                        _ => Default::default(),
                    }
                }
            };
            self.data.check_count(response.deleted as usize)?;
            if prev_kv {
                self.data.check_list(&response.prev_kvs)?;
            }
        } else {
            connection.lease.lease_revoke(pb::LeaseRevokeRequest { id: LEASE }).await?;
        }
        let count = pb::RangeRequest { count_only: true, ..Dataset::range() };
        let left = connection.kv.range(count).await?.get_ref().count;
        verify(left == 0, || format!("{left} keys are left"))
    }
}

async fn list(mut connection: Connection, data: Dataset) -> Result<()> {
    let page = pb::RangeRequest { limit: data.keys.max(10_000) as i64, ..Dataset::range() };
    data.check_list(&connection.kv.range(page).await?.get_ref().kvs)
}

/// Checks that a snapshot has the size that it announces, which must suffice for the values.
async fn snapshot(mut connection: Connection, data: Dataset) -> Result<()> {
    let mut stream = connection.maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    let mut announced = None;
    let mut bytes = 0;
    while let Some(part) = stream.message().await? {
        bytes += part.blob.len() as u64;
        announced.get_or_insert(bytes + part.remaining_bytes + CHECKSUM_BYTES);
    }
    let is_whole = announced == Some(bytes) && bytes > (data.keys * data.value_bytes()) as u64;
    verify(is_whole, || format!("the snapshot has {bytes} bytes of {announced:?}"))
}

/// Waits for all tasks, and returns the gravest error.
pub(super) async fn join<T: 'static>(tasks: JoinSet<Result<T>>) -> Result<()> {
    let all = tasks.len();
    let errors = Vec::from_iter(tasks.join_all().await.into_iter().filter_map(Result::err));
    let summary = format!("{} of {all} calls", errors.len());
    let gravest = errors.into_iter().max_by_key(|error| error.is::<Wrong>());
    gravest.map_or(Ok(()), |error| Err(error.context(summary)))
}
