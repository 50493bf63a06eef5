//! Renders every series as text, and looks up those that are computed at a scrape.

use api::ids::MemberId;
use prometheus::{Encoder, TextEncoder};

use super::{Metrics, named, network, oversight, process};
use crate::handle::Handle;

/// The text exposition of every series of a member.
pub fn text(handle: &Handle) -> Vec<u8> {
    let metrics = handle.observers().metrics();
    metrics.scraping.inc();
    refresh_gauges(handle);
    refresh_state(handle, metrics);
    if handle.observers().v2_stats().is_enabled() {
        // Without, etcd has nothing to show either.
        metrics.v2.refresh(handle.shared().v2.read().counts());
    }
    let mut text = Vec::new();
    let mut families = metrics.registry.gather();
    families.extend(oversight::gather(handle.oversight(), &handle.shared().membership.read()));
    TextEncoder::new().encode(&families, &mut text).expect("a vector grows");
    text.extend_from_slice(of_network(handle).as_bytes());
    text.extend_from_slice(process::text(handle.tasks()).as_bytes());
    metrics.scrapes.with_label_values(&["200"]).inc();
    metrics.scraping.dec();
    text
}

fn refresh_gauges(handle: &Handle) {
    let (gauges, progress) = (&handle.observers().metrics().gauges, handle.progress());
    let (allocated, in_use) = progress.db_size();
    let store = &handle.shared().store;
    gauges.has_leader.set(i64::from(progress.leader().0 != 0));
    gauges.is_leader.set(i64::from(progress.leader() == handle.member()));
    gauges.committed.set(progress.committed().0 as i64);
    gauges.applied.set(progress.applied().0 as i64);
    gauges.db_size.set(in_use as i64);
    gauges.db_file.set(allocated as i64);
    gauges.db_in_use.set(in_use as i64);
    gauges.quota.set(handle.limits().quota_bytes);
    gauges.keys.set(store.stats().keys as i64);
    gauges.revision.set(store.revision());
    gauges.compact_revision.set(store.compact_revision());
    if let Some(watch) = *handle.watch_stats().lock() {
        gauges.watchers.set(watch.watchers as i64);
        gauges.watch_streams.set(watch.streams as i64);
        gauges.slow_watchers.set(watch.slow_watchers as i64);
    }
    gauges.auth_revision.set(handle.shared().auth.read().revision() as i64);
    gauges.version.with_label_values(&[api::version::SERVER]).set(1);
    gauges.server_id.with_label_values(&[handle.member().to_string()]).set(1);
}

fn refresh_state(handle: &Handle, metrics: &Metrics) {
    let state = &metrics.state;
    state.cluster_version.reset();
    if let Some(version) = handle.shared().membership.read().cluster_version() {
        let version = version.to_string();
        let short = version.rsplit_once('.').map_or(&*version, |(short, _)| short);
        state.cluster_version.with_label_values(&[short]).set(1);
    }
    state.is_learner.set(i64::from(handle.is_learner()));
    let streams = handle.limits().snapshot_streams_max;
    let reading = streams.saturating_sub(handle.snapshots().available_permits());
    metrics.store.readers.set(reading as i64);
    if let Some(watch) = *handle.watch_stats().lock() {
        let pending = watch.delivered_events.saturating_sub(metrics.events_taken.get());
        metrics.sends.pending.set(pending as i64);
    }
    let mut shown = metrics.alarms_shown.lock();
    for (member, alarm) in shown.iter() {
        state.alarms.with_label_values(&[member.as_str(), alarm]).set(0);
    }
    for alarm in handle.shared().alarms.read().list(0) {
        let (member, name) = named(&alarm);
        state.alarms.with_label_values(&[member.as_str(), name]).set(1);
        shown.insert((member, name));
    }
}

/// The series of the peer network; none for a member without one.
fn of_network(handle: &Handle) -> String {
    let Some(stats) = handle.network().stats() else { return String::new() };
    let known: Vec<MemberId> = {
        let membership = handle.shared().membership.read();
        // This one too, as in etcd.
        membership.members().map(|member| member.id).collect()
    };
    network::page(handle.member(), &known, &stats)
}
