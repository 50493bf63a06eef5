//! `/metrics`: etcd's metrics have etcd's types and labels and change when they should, the
//! reference page matches a real scrape, and the queries of etcd's dashboard and alerts find their
//! series.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use api::etcdserverpb as pb;
use conformance::{
    member::Member,
    plain::{Exchange, ask, call, open},
    requests::{put, success},
};

const PAGE: &str = include_str!("../../../docs/reference/metrics.md");
const EXPECTED: &str = include_str!("../testdata/metrics.txt");

/// One metric family of a scrape.
#[derive(Clone, Debug, Default)]
struct Family {
    kind: String,
    /// The labels and the value of each sample.
    samples: Vec<(BTreeMap<String, String>, f64)>,
}

impl Family {
    fn sum(&self) -> f64 {
        self.samples.iter().map(|(_, value)| value).sum()
    }

    fn labels(&self) -> BTreeSet<&str> {
        let names = self.samples.iter().flat_map(|(labels, _)| labels.keys());
        names.map(String::as_str).filter(|name| *name != "le").collect()
    }
}

fn parse(text: &str) -> BTreeMap<String, Family> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    let mut current = String::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a name and a type");
            current = name.to_owned();
            let known = families
                .insert(current.clone(), Family { kind: kind.to_owned(), ..Family::default() });
            assert!(known.is_none(), "{current} twice");
        } else if !line.starts_with('#') {
            let (series, value) = line.rsplit_once(' ').expect("a series and a value");
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            assert!(name.starts_with(&current), "{line} belongs to {current}");
            let labels = labels.trim_end_matches('}').split("\",").filter_map(|pair| {
                let (name, value) = pair.split_once("=\"")?;
                Some((name.to_owned(), value.trim_end_matches('"').to_owned()))
            });
            let family = families.get_mut(&current).expect("types come first");
            family.samples.push((labels.collect(), value.parse().expect("a number")));
        }
    }
    families
}

async fn scrape(member: &Member) -> Result<BTreeMap<String, Family>> {
    let response = ask(member, "GET /metrics", &[], "").await?;
    let kind = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
    assert_eq!((response.status, response.header("content-type")), (200, Some(kind)));
    Ok(parse(&response.body))
}

/// Exercises every feature of a single member. Returns a watch that is still open.
async fn load(member: &Member) -> Result<Exchange> {
    let mut client = member.client().await;
    let create = r#"{"create_request":{"key":"aw==","range_end":"bA=="}}"#;
    let mut stream = open(member, "POST /v3/watch", &[], Some(create)).await?;
    stream.head().await?;
    stream.chunk().await?;
    for i in 0..30 {
        client.put(format!("k{}", i % 7), "some value").await?;
    }
    stream.chunk().await?;
    client.get("k1").await?;
    client.delete("k1").await?;

    client.txn(success(vec![put("ka"), put("kb")])).await?;
    client.grant(7, 60).await?;
    client.keep_alive(7).await?;
    client.revoke(7).await?;
    client.maintenance.hash(pb::HashRequest {}).await?;
    client.maintenance.hash_kv(pb::HashKvRequest { revision: 0 }).await?;
    client.maintenance.defragment(pb::DefragmentRequest {}).await?;
    let snapshot = client.maintenance.snapshot(pb::SnapshotRequest {}).await?;
    let mut snapshot = snapshot.into_inner();
    while snapshot.message().await?.is_some() {}
    for action in ["ACTIVATE", "DEACTIVATE"] {
        let alarm = format!(r#"{{"action":"{action}","memberID":"1","alarm":"CORRUPT"}}"#);
        call(member, "/v3/maintenance/alarm", &alarm).await?;
    }
    call(member, "/v3/auth/role/add", r#"{"name":"r"}"#).await?;
    let compaction = pb::CompactionRequest { revision: 20, physical: true };
    client.kv.compact(compaction).await?;
    for path in ["/health", "/livez", "/readyz"] {
        assert_eq!(ask(member, &format!("GET {path}"), &[], "").await?.status, 200, "{path}");
    }
    Ok(stream)
}

/// Returns the expectations for etcd's metrics: name, type, labels, when it appears, when it
/// changes.
fn rows() -> Vec<[&'static str; 5]> {
    let row = |line: &'static str| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        cells.try_into().expect("five cells")
    };
    EXPECTED.lines().filter(|line| !line.starts_with('#')).map(row).collect()
}

/// Returns the type and the labels that the reference page lists for a metric.
fn documented(name: &str) -> Option<(&'static str, BTreeSet<&'static str>)> {
    let start = format!("| `{name}` |");
    let mut cells = PAGE.lines().find_map(|line| line.strip_prefix(&start))?.split('|');
    Some((cells.next()?.trim(), cells.next()?.split('`').skip(1).step_by(2).collect()))
}

#[tokio::test]
async fn the_reference_lists_every_metric_of_a_member_with_a_backup() -> Result<()> {
    let backup = tempfile::tempdir()?;
    let url = format!("--backup-url=file://{}", backup.path().display());
    let member = Member::under_test(&[&url, "--metrics=extensive"]).await;
    let _watching = load(&member).await?;
    let found = scrape(&member).await?;
    assert!(found.contains_key("oxetcd_backup_lag_seconds"));
    for (name, family) in &found {
        assert_eq!(documented(name), Some((&*family.kind, family.labels())), "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn every_series_exists_and_changes_as_documented() -> Result<()> {
    let member = Member::under_test(&["--snapshot-count=20", "--metrics=extensive"]).await;
    let before = scrape(&member).await?;
    let _watching = load(&member).await?;
    // Snapshots and commits are counted in the background.
    let deadline = tokio::time::Instant::now() + conformance::PATIENCE;
    loop {
        let wrong = unexpected(&before, &scrape(&member).await?);
        if wrong.is_empty() {
            return Ok(());
        }
        assert!(tokio::time::Instant::now() < deadline, "{wrong:#?}");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

/// Returns the series that do not appear or change as expected between two scrapes.
fn unexpected(before: &BTreeMap<String, Family>, after: &BTreeMap<String, Family>) -> Vec<String> {
    let rows = rows();
    assert_eq!(rows.len(), 112);
    let mut wrong = Vec::new();
    for [name, kind, labels, shown, moves] in rows {
        let expected: BTreeSet<&str> =
            labels.split(", ").filter(|label| !label.is_empty()).collect();
        assert_eq!(documented(name), Some((kind, expected.clone())), "{name} on the page");
        let early = before.contains_key(name);
        if (shown == "start" && !early) || (shown == "peers" && early) {
            wrong.push(format!("{name} is not shown as expected: {shown}"));
        }
        let Some(family) = after.get(name) else {
            let absent =
                shown == "peers" || moves.starts_with("upon") || moves.starts_with("never");
            if !absent {
                wrong.push(format!("no {name} after the load"));
            }
            continue;
        };
        assert_eq!(family.kind, kind, "{name}");
        assert_eq!(family.labels(), expected, "{name}");
        let then = before.get(name).map_or(0.0, Family::sum);
        let fits = match moves {
            "load" => family.sum() != then,
            "set" => family.sum() != 0.0,
            _ if moves.starts_with("never") => family.sum() == 0.0,
            _ => true,
        };
        if !fits {
            wrong.push(format!("{name} does not move as expected: {moves}"));
        }
    }
    wrong
}

/// The metrics that the alerts and panels of etcd's mixin read, with the labels that they select or
/// group by. Peer metrics are tested in clusters.
const MIXIN: &[(&str, &[&str])] = &[
    ("etcd_server_has_leader", &[]),
    ("etcd_server_leader_changes_seen_total", &[]),
    ("grpc_server_handled_total", &["grpc_code", "grpc_method", "grpc_service", "grpc_type"]),
    ("grpc_server_started_total", &["grpc_type", "grpc_service"]),
    ("grpc_server_handling_seconds", &["grpc_type", "grpc_method", "grpc_service"]),
    ("etcd_server_proposals_failed_total", &[]),
    ("etcd_server_proposals_pending", &[]),
    ("etcd_server_proposals_committed_total", &[]),
    ("etcd_server_proposals_applied_total", &[]),
    ("etcd_disk_wal_fsync_duration_seconds", &[]),
    ("etcd_disk_backend_commit_duration_seconds", &[]),
    ("etcd_mvcc_db_total_size_in_bytes", &[]),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", &[]),
    ("etcd_server_quota_backend_bytes", &[]),
    ("etcd_network_client_grpc_received_bytes_total", &[]),
    ("etcd_network_client_grpc_sent_bytes_total", &[]),
    ("etcd_debugging_mvcc_db_compaction_keys_total", &[]),
    ("process_resident_memory_bytes", &[]),
    ("process_start_time_seconds", &[]),
    ("process_cpu_seconds_total", &[]),
    ("process_open_fds", &[]),
    ("process_max_fds", &[]),
    ("go_goroutines", &[]),
    ("go_info", &["version"]),
];

#[tokio::test]
async fn the_metrics_of_dashboards_and_alerts_exist() -> Result<()> {
    let member = Member::under_test(&["--metrics=extensive"]).await;
    member.client().await.put("a", "b").await?;
    let refused = call(&member, "/v3/kv/range", "{}").await?;
    assert_eq!(refused.status, 400);
    // A call is counted a moment after its response.
    let deadline = tokio::time::Instant::now() + conformance::PATIENCE;
    let found = loop {
        let found = scrape(&member).await?;
        let handled = found["grpc_server_handled_total"].samples.iter();
        let ours =
            handled.filter(|(labels, _)| ["Put", "Range"].contains(&&*labels["grpc_method"]));
        if ours.map(|(_, value)| value).sum::<f64>() >= 2.0
            || deadline < tokio::time::Instant::now()
        {
            break found;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    };
    for (name, labels) in MIXIN {
        let family = found.get(*name).unwrap_or_else(|| panic!("no {name}"));
        assert!(!family.samples.is_empty(), "{name}");
        for label in *labels {
            assert!(family.labels().contains(label), "{name} has no {label}");
        }
    }
    let count = |name: &str, method: &str, code: Option<&str>| -> f64 {
        let samples = found[name].samples.iter().filter(|(labels, _)| {
            let is =
                |label: &str, value: &str| labels.get(label).is_some_and(|found| found == value);
            is("grpc_method", method) && code.is_none_or(|code| is("grpc_code", code))
        });
        samples.map(|(_, value)| value).sum()
    };
    assert_eq!(count("grpc_server_handled_total", "Put", Some("OK")), 1.0);
    assert_eq!(count("grpc_server_handled_total", "Range", Some("InvalidArgument")), 1.0);
    assert_eq!(count("grpc_server_handled_total", "Campaign", Some("Unavailable")), 0.0);
    assert_eq!(count("grpc_server_msg_sent_total", "Put", None), 1.0);
    assert_eq!(count("grpc_server_msg_received_total", "Range", None), 1.0);
    // The panels and alerts select calls by these values.
    for (service, kind) in [("KV", "unary"), ("Watch", "bidi_stream"), ("Lease", "bidi_stream")] {
        let service = format!("etcdserverpb.{service}");
        for name in ["grpc_server_started_total", "grpc_server_handled_total"] {
            let mut labels = found[name].samples.iter().map(|(labels, _)| labels);
            let is_found =
                labels.any(|it| it["grpc_service"] == service && it["grpc_type"] == kind);
            assert!(is_found, "{name} has no {kind} call of {service}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_heap_metric_reflects_the_memory_in_use() -> Result<()> {
    const MIB: usize = 1 << 20;
    let (member, mut client) = Member::with_client(&[]).await;
    let allocated = async || scrape(&member).await.map(|all| all["go_memstats_alloc_bytes"].sum());
    let before = allocated().await?;
    // The latest entries of the Raft log stay in memory.
    for key in 0..32 {
        client.put(format!("{key}"), "x".repeat(MIB)).await?;
    }
    let grown = allocated().await? - before;
    assert!(grown > 16.0 * MIB as f64, "{before} bytes, then {grown} more");
    assert!(grown < 256.0 * MIB as f64, "{before} bytes, then {grown} more");
    Ok(())
}

#[tokio::test]
async fn a_scrape_is_compressed_on_request() -> Result<()> {
    let member = Member::under_test(&[]).await;
    let mut exchange =
        open(&member, "GET /metrics", &[("Accept-Encoding", "deflate, gzip;q=1.0")], Some(""))
            .await?;
    let head = exchange.head().await?;
    assert_eq!(head.header("content-encoding"), Some("gzip"));
    let plain = ask(&member, "GET /metrics", &[("Accept-Encoding", "gzip;q=0")], "").await?;
    assert_eq!(plain.header("content-encoding"), None);
    let length: usize = head.header("content-length").expect("a length").parse()?;
    assert!(length * 5 < plain.body.len(), "{length} of {}", plain.body.len());
    Ok(())
}
