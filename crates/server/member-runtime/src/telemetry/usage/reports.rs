//! Builds the responses of the `Usage` service. The caller checks permissions.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use api::{
    etcdserverpb::AlarmType,
    ids::LeaseId,
    oxetcdpb::{
        BusyClient, InspectResponse, Load, PrefixSize, QuotasResponse, Sizes, TopResponse,
        WatcherStatus, WatchersResponse, Writer, WritersResponse,
    },
    prefix,
};
use bytes::Bytes;
use tokio::{sync::oneshot, time::sleep};

use super::{
    meter::Window,
    monitor::LEASES_AT_ONCE,
    sketch::{Counts, shortened},
    tally::{Usage, shortened_key},
};
use crate::{
    admission::checks::rules,
    common::clock::unix_ms,
    handle::Handle,
    threads::{Surveyed, WatchCommand},
};

/// How long a report waits for a count of sizes, which is enough for a small backend.
const COUNT_PATIENCE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);
/// The prefixes that are listed with their sizes. Those that are left out have less than 0.5 % each.
const SIZES_MAX: usize = 200;
const WATCHERS_DEFAULT: u32 = 1000;
/// The client of a watcher that the member has created itself.
const INTERNAL: &str = "(lock or election)";

/// The port that reports on the usage of a member.
#[derive(Clone)]
pub struct Reports(Handle);

impl From<&Handle> for Reports {
    fn from(handle: &Handle) -> Reports {
        Reports(handle.clone())
    }
}

fn load(name: &[u8], Counts { requests, bytes, cost, errors }: Counts) -> Load {
    let name = Bytes::copy_from_slice(name);
    Load { name, requests, bytes, cost, errors, watchers: 0, leases: 0 }
}

/// The loads of one dimension, by name.
struct Loads(HashMap<Box<[u8]>, Load>);

impl Loads {
    fn new(counts: HashMap<Box<[u8]>, Counts>) -> Loads {
        Loads(counts.into_iter().map(|(name, it)| (name.clone(), load(&name, it))).collect())
    }

    fn of(&mut self, name: &[u8]) -> &mut Load {
        let name = shortened(name);
        self.0.entry(name.into()).or_insert_with(|| load(name, Counts::default()))
    }

    /// Returns those that have recent load, or at least 0.01 % of the watchers or leases.
    fn notable(self, total: &Load) -> Vec<Load> {
        let is_notable = |it: &Load| {
            it.cost > 0
                || it.watchers > total.watchers / 10_000
                || it.leases > total.leases / 10_000
        };
        let mut loads: Vec<_> = self.0.into_values().filter(is_notable).collect();
        loads.sort_unstable_by_key(|it| (Reverse(it.cost), it.name.clone()));
        loads
    }
}

impl Reports {
    fn usage(&self) -> &Usage {
        &self.0.observers().usage
    }

    /// Reports the recent load, the sizes and the slow requests. The first call makes the member track
    /// sizes from then on.
    pub async fn top(&self) -> TopResponse {
        self.0.admission.quotas.want_sizes();
        self.wait_for(|sizes| sizes.is_complete(None)).await;
        let (watchers, own) = (self.survey().await, self.clone());
        executor::blocking(move || own.assemble(&watchers)).await.unwrap_or_default()
    }

    /// Lists up to `limit` watchers, starting with those that are furthest behind.
    pub async fn watchers(&self, limit: u32) -> WatchersResponse {
        let mut all = self.survey().await;
        let (total, revision) = (all.len() as u64, self.0.shared().store.revision());
        let limit = if limit == 0 { WATCHERS_DEFAULT } else { limit } as usize;
        let order = |it: &Surveyed| (Reverse((it.behind, it.backlog_bytes)), it.key);
        if all.len() > limit {
            all.select_nth_unstable_by_key(limit, order);
            all.truncate(limit);
        }
        all.sort_unstable_by_key(order);
        let streams = self.usage().streams.lock();
        let status = |it: Surveyed| WatcherStatus {
            client: streams.get(&it.key.stream).map_or(INTERNAL, |name| name).to_owned(),
            stream: it.key.stream.0,
            watch_id: it.key.watch_id,
            key: shortened_key(it.range.start()),
            range_end: shortened_key(&it.range.end()),
            revisions_behind: it.behind,
            stream_backlog_bytes: it.backlog_bytes as u64,
        };
        let watchers = all.into_iter().map(status).collect();
        WatchersResponse { header: Some(self.0.status.header(revision)), watchers, total }
    }

    /// Returns the clients that created these revisions, if this member served the writes and still
    /// remembers them.
    pub fn writers(&self, revisions: &[i64]) -> WritersResponse {
        let wanted: BTreeSet<_> = revisions.iter().collect();
        let known = self.usage().writers.lock();
        let writers = known.iter().filter(|it| wanted.contains(&it.revision)).map(|it| Writer {
            revision: it.revision,
            client: it.client.to_string(),
            method: it.method.to_owned(),
            unix_ms: it.unix_ms,
        });
        WritersResponse { header: Some(self.0.status.header(0)), writers: writers.collect() }
    }

    /// Lists the quotas and how full they are.
    pub fn quotas(&self) -> QuotasResponse {
        let quotas = self.0.admission.quotas.uses();
        QuotasResponse { header: Some(self.0.status.header(0)), quotas }
    }

    /// Like [`Reports::quotas`], but waits briefly if a new quota is still being counted.
    pub async fn counted_quotas(&self) -> QuotasResponse {
        let response = self.quotas();
        if !response.quotas.iter().any(|used| used.counting) {
            return response;
        }
        self.wait_for(|sizes| !sizes.is_counting()).await;
        self.quotas()
    }

    /// Adds the facts about clients and prefixes from which the doctor derives its findings.
    pub async fn inspect(&self, response: &mut InspectResponse) {
        let shared = self.0.shared();
        response.audit_error = self.0.observers().audit.error().unwrap_or_default();
        response.full_quotas = self.0.admission.quotas.uses();
        response.full_quotas.retain(rules::is_nearly_full);
        let quota = u64::try_from(self.0.limits().quota_bytes).unwrap_or(u64::MAX);
        let is_alarmed = shared.alarms().has(AlarmType::Nospace);
        if is_alarmed || self.0.progress().db_counted() >= quota / 5 * 4 {
            self.0.admission.quotas.want_sizes();
            self.wait_for(|sizes| sizes.is_complete(None)).await;
        }
        let sizes = self.sizes(1);
        response.largest_prefix =
            sizes.prefixes.into_iter().find(|it| !it.others && !sizes.counting);
        response.busy_client = self.busy_client();
        response.refusals = self.0.clients.recent_refusals();
    }

    fn busy_client(&self) -> Option<BusyClient> {
        let usage = self.usage();
        let newest = usage.slow.lock().front()?.unix_ms;
        if unix_ms().saturating_sub(newest) > 15_000 {
            return None;
        }
        let Window { ms, total, loads: [clients, ..] } = usage.meter.window(usage.clock.now_ms());
        let since = unix_ms().saturating_sub(ms);
        let slow_requests =
            usage.slow.lock().iter().filter(|it| it.unix_ms >= since).count() as u64;
        let (name, counts) = clients.into_iter().max_by_key(|(_, counts)| counts.cost)?;
        let load = Some(load(&name, counts));
        Some(BusyClient { load, total_cost: total.cost, slow_requests, window_ms: ms })
    }

    async fn wait_for(&self, is_done: impl Fn(&mvcc::Sizes) -> bool) {
        let began = Instant::now();
        while !is_done(&self.0.shared().store.sizes()) && began.elapsed() < COUNT_PATIENCE {
            sleep(POLL).await;
        }
    }

    /// Asks the watch thread for its watchers. There are none once the member is stopping.
    async fn survey(&self) -> Vec<Surveyed> {
        let (reply, watchers) = oneshot::channel();
        self.0.watch.push_always(WatchCommand::Survey(reply));
        tokio::select! {
            watchers = watchers => watchers.unwrap_or_default(),
            () = self.0.progress().wait_stopping() => Vec::new(),
        }
    }

    fn assemble(&self, watchers: &[Surveyed]) -> TopResponse {
        let usage = self.usage();
        let window = usage.meter.window(usage.clock.now_ms());
        let [mut clients, mut prefixes, mut methods] = window.loads.map(Loads::new);
        let mut total = Load { watchers: watchers.len() as u64, ..load(b"", window.total) };
        let streams = usage.streams.lock().clone();
        for watcher in watchers {
            let client = streams.get(&watcher.key.stream).map_or(INTERNAL, |name| name);
            clients.of(client.as_bytes()).watchers += 1;
            prefixes.of(prefix::group(watcher.range.start())).watchers += 1;
        }
        if total.watchers > 0 {
            methods.of(b"Watch/Watch").watchers = total.watchers;
        }
        total.leases = self.count_leases(&mut clients, &mut prefixes);
        let slow = usage.slow.lock().iter().cloned().collect();
        TopResponse {
            header: Some(self.0.status.header(0)),
            unix_ms: unix_ms(),
            window_ms: window.ms,
            clients: clients.notable(&total),
            prefixes: prefixes.notable(&total),
            methods: methods.notable(&total),
            total: Some(total),
            sizes: Some(self.sizes(SIZES_MAX)),
            quotas: self.0.admission.quotas.uses(),
            slow,
            refusals: self.0.clients.recent_refusals(),
        }
    }

    /// Attributes the leases to clients and prefixes, and returns their number.
    fn count_leases(&self, clients: &mut Loads, prefixes: &mut Loads) -> u64 {
        let (mut from, mut count) = (Some(LeaseId(i64::MIN)), 0);
        while let Some(first) = from {
            let lessor = self.0.shared().lessor.lock();
            let leases = lessor.first_keys(first).take(LEASES_AT_ONCE + 1);
            let mut leases: Vec<_> = leases.map(|(id, key)| (id, key.cloned())).collect();
            drop(lessor);
            from = if leases.len() > LEASES_AT_ONCE { leases.pop().map(|it| it.0) } else { None };
            let grants = self.usage().grants.lock();
            for (id, key) in leases {
                count += 1;
                if let Some(client) = grants.get(&id) {
                    clients.of(client.as_bytes()).leases += 1;
                }
                if let Some(key) = key {
                    prefixes.of(prefix::group(&key)).leases += 1;
                }
            }
        }
        count
    }

    fn sizes(&self, limit: usize) -> Sizes {
        let samples = self.usage().samples.lock();
        let sizes = self.0.shared().store.sizes();
        let (listing, counting) = (sizes.groups(limit), !sizes.is_complete(None));
        drop(sizes);
        let now_ms = self.usage().clock.now_ms();
        let oldest = samples.front().filter(|it| !counting && now_ms >= it.at_ms + 1000);
        let row = |(prefix, size): (Bytes, mvcc::Size)| {
            let before = oldest.map_or(size.bytes, |sample| {
                sample.sizes.get(&prefix).copied().unwrap_or(sample.floor.min(size.bytes))
            });
            let growth = size.bytes as i64 - before as i64;
            PrefixSize { prefix, bytes: size.bytes, versions: size.versions, growth, others: false }
        };
        let mut prefixes: Vec<_> = listing.rows.into_iter().map(row).collect();
        let bytes = listing.unlisted.bytes + listing.others.bytes;
        let versions = listing.unlisted.versions + listing.others.versions;
        if versions > 0 {
            prefixes.push(PrefixSize { bytes, versions, others: true, ..PrefixSize::default() });
        }
        Sizes { prefixes, growth_ms: oldest.map_or(0, |it| now_ms - it.at_ms), counting }
    }
}
