//! Tests the backend quota from an operator's view: writes are rejected, space is freed, the alarm
//! is disarmed, and writes resume.

use std::time::{Duration, Instant};

use anyhow::Result;
use api::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use cluster::measure::noise;
use conformance::{PATIENCE, client::Client, member::Member, requests::delete_request};
use tonic::Code;

const FULL: &str = "etcdserver: mvcc: database space exceeded";
/// A write that does not fit waits this long for a compaction, and may be rejected if that is
/// slower.
const COMPACTION_WAIT: Duration = Duration::from_millis(500);

fn alarm(action: AlarmAction, member_id: u64) -> pb::AlarmRequest {
    let alarm =
        if action == AlarmAction::Get { pb::AlarmType::None } else { pb::AlarmType::Nospace };
    pb::AlarmRequest { action: action as i32, member_id, alarm: alarm as i32 }
}

async fn alarms(client: &mut Client) -> Result<Vec<pb::AlarmMember>> {
    let response = client.maintenance.alarm(alarm(AlarmAction::Get, 0)).await?;
    Ok(response.into_inner().alarms)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_member_rejects_writes_until_space_is_freed() -> Result<()> {
    let (_member, mut client) = Member::with_client(&["--quota-backend-bytes", "2000000"]).await;
    let mut count = 0;
    let refused = loop {
        match client.put(format!("k{count}"), vec![b'x'; 60_000]).await {
            Ok(_) => count += 1,
            Err(status) => break status,
        }
        assert!(count < 100, "the quota never bites");
        // A hash commits the backend, which updates its size.
        client.maintenance.hash(pb::HashRequest {}).await?;
    };
    assert_eq!((refused.code(), refused.message()), (Code::ResourceExhausted, FULL));
    assert!(count >= 20, "refused after only {count} puts");
    let raised = alarms(&mut client).await?;
    assert_eq!(raised.len(), 1);

    // Requests that need space are rejected, but reads, deletions and compactions work.
    assert_eq!(client.put("small", "x").await.unwrap_err().message(), FULL);
    assert_eq!(client.grant(0, 60).await.unwrap_err().message(), FULL);
    assert!(client.get("k1").await?.is_some());
    let deleted = client.kv.delete_range(delete_request("k", "l")).await?.into_inner();
    assert!(deleted.deleted >= count);
    let revision = deleted.header.expect("a header").revision;
    client.compact(revision).await?;

    client.maintenance.alarm(alarm(AlarmAction::Deactivate, raised[0].member_id)).await?;
    client.put("small", "x").await?;
    assert!(alarms(&mut client).await?.is_empty());
    Ok(())
}

/// Returns the size of the backend's file.
fn file_bytes(member: &Member) -> u64 {
    let path = member.data_dir().join("member/snap/db");
    std::fs::metadata(path).expect("the store").len()
}

/// Follows the procedure for etcd's alert "database running full": compact, defragment and disarm.
#[tokio::test(flavor = "multi_thread")]
async fn freed_space_is_available_immediately() -> Result<()> {
    // The first two quotas are the smallest in etcd's own tests.
    for (quota, bytes) in [(65_536, 4_000), (200_000, 20_000), (3_000_000, 100_000)] {
        let (member, mut client) =
            Member::with_client(&["--quota-backend-bytes", &quota.to_string()]).await;
        for defragment in [false, true] {
            while client.put("k", noise(bytes)).await.is_ok() {}
            let revision = client.revision().await?;
            // Neither this request nor the following ones wait for the compaction to finish.
            let request = pb::CompactionRequest { revision, physical: false };
            client.kv.compact(request).await?;
            if defragment {
                client.maintenance.defragment(pb::DefragmentRequest {}).await?;
            }
            let deadline = Instant::now() + PATIENCE;
            loop {
                let began = Instant::now();
                for raised in alarms(&mut client).await? {
                    let disarm = alarm(AlarmAction::Deactivate, raised.member_id);
                    client.maintenance.alarm(disarm).await?;
                }
                let Err(status) = client.put("k", noise(bytes)).await else { break };
                assert!(began.elapsed() >= COMPACTION_WAIT && began < deadline, "{status}");
            }
            assert!(alarms(&mut client).await?.is_empty(), "quota {quota}");
        }
        // This commits everything, so the sizes are stable afterwards.
        client.maintenance.defragment(pb::DefragmentRequest {}).await?;
        let used = member.metric::<f64>("etcd_mvcc_db_total_size_in_bytes").await?;
        let share = used / member.metric::<f64>("etcd_server_quota_backend_bytes").await?;
        assert!(share < 0.95, "the alert stays on: {share}");
        let file = member.metric::<f64>("oxetcd_store_file_size_bytes").await?;
        assert_eq!(file, file_bytes(&member) as f64);
        let status = client.status().await?;
        assert_eq!((status.db_size as f64, status.db_size_in_use as f64), (used, used));
    }
    Ok(())
}

#[tokio::test]
async fn an_almost_empty_store_counts_little() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[]).await;
    client.put("a", "b").await?;
    client.maintenance.defragment(pb::DefragmentRequest {}).await?;
    // etcd reports 20 to 25 kB.
    assert!(client.status().await?.db_size_in_use <= 25_000);
    Ok(())
}

/// A snapshot that its client stops reading keeps freed pages from being reused. The member aborts
/// it with an error, so that writes continue and the file stays at about twice the quota.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_is_read_too_slowly_is_aborted() -> Result<()> {
    const QUOTA: u64 = 20_000_000;
    let (member, mut client) =
        Member::with_client(&["--quota-backend-bytes", &QUOTA.to_string()]).await;
    let fill = async |client: &mut Client, rounds: usize| -> Result<()> {
        for _ in 0..rounds {
            for key in 0..8 {
                client.put(format!("k{key}"), noise(1_000_000)).await?;
            }
            let revision = client.revision().await?;
            client.compact(revision).await?;
        }
        Ok(())
    };
    fill(&mut client, 1).await?;
    let mut other = member.client().await;
    let mut snapshot = other.maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    assert!(snapshot.message().await?.is_some());
    // More than the quota is pinned now. The member notices that in the background.
    fill(&mut client, 3).await?;
    member.log_with("aborted sending a database snapshot").await;
    // This writes five times the quota in total.
    fill(&mut client, 10).await?;
    assert!(file_bytes(&member) < 2 * QUOTA + 5_000_000, "{}", file_bytes(&member));
    assert!(alarms(&mut client).await?.is_empty());
    let refused = loop {
        match snapshot.message().await {
            Ok(piece) => assert!(piece.is_some(), "it ended as if it were whole"),
            Err(status) => break status,
        }
    };
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    // A new snapshot completes.
    let mut snapshot = other.maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    while snapshot.message().await?.is_some() {}
    Ok(())
}

/// Starts a member, writes `megabytes` values of 1 MB to `kept` keys, and starts a compaction.
async fn sparse(flags: &[&str], megabytes: u8, kept: u8) -> Result<(Member, Client)> {
    let (member, mut client) = Member::with_client(flags).await;
    let mut revision = 0;
    for number in 0..megabytes {
        revision = client.put(format!("k{}", number % kept), noise(1_000_000)).await?;
    }
    client.maintenance.hash(pb::HashRequest {}).await?;
    assert!(file_bytes(&member) > u64::from(megabytes) * 1_000_000);
    client.kv.compact(pb::CompactionRequest { revision, physical: false }).await?;
    Ok((member, client))
}

const DEFRAGMENTED: &str = "finished defragmenting directory";

#[tokio::test(flavor = "multi_thread")]
async fn a_defragmentation_waits_for_the_compaction_and_shrinks_the_file() -> Result<()> {
    let slowly = ["--compaction-batch-limit=1", "--compaction-sleep-interval=300ms"];
    let (mut member, mut client) = sparse(&slowly, 12, 3).await?;
    client.maintenance.defragment(pb::DefragmentRequest {}).await?;
    assert!(file_bytes(&member) < 4_000_000, "{}", file_bytes(&member));
    assert_eq!(member.metric::<f64>("etcd_disk_defrag_inflight").await?, 0.0);
    client.put("k", "afterwards").await?;
    let keys = client.list("k").await?;
    let mut client = member.crash_and_restart().await?;
    assert!(keys.len() == 4 && client.list("k").await? == keys);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_defragmentation_blocked_by_a_snapshot_responds_before_the_deadline() -> Result<()> {
    let (member, mut client) = sparse(&[], 16, 8).await?;
    let mut other = member.client().await;
    let mut snapshot = other.maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    assert!(snapshot.message().await?.is_some());

    // The member leaves a fifth of the time for its response, and a busy machine may need more.
    let mut timeout = Duration::from_secs(5);
    loop {
        let mut request = tonic::Request::new(pb::DefragmentRequest {});
        request.set_timeout(timeout);
        let Err(status) = client.maintenance.defragment(request).await else { break };
        let is_late = matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded);
        assert!(is_late && timeout < PATIENCE / 4, "within {timeout:?}: {status}");
        timeout *= 2;
    }

    // The defragmentation begins only after the compaction, which may outlast the request.
    let began = Instant::now();
    while member.metric::<f64>("etcd_disk_defrag_inflight").await? != 1.0 {
        assert!(began.elapsed() < PATIENCE, "no defragmentation is running");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(!member.log().contains(DEFRAGMENTED), "the snapshot has not blocked it");

    while snapshot.message().await?.is_some() {}
    member.log_with(DEFRAGMENTED).await;
    assert!(file_bytes(&member) < 9_000_000, "{}", file_bytes(&member));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mostly_free_file_shrinks_automatically() -> Result<()> {
    let (member, _) = sparse(&["--auto-defrag-delay=0s"], 70, 1).await?;
    // A conversion of the page size may come first.
    let began = Instant::now();
    while file_bytes(&member) >= 2_000_000 {
        assert!(began.elapsed() < PATIENCE, "{}", file_bytes(&member));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_backend_gets_large_pages_automatically() -> Result<()> {
    let (mut member, _) = sparse(&["--auto-defrag-delay=0s"], 70, 70).await?;
    member.log_with(r#""page-bytes":16384"#).await;
    let mut client = member.crash_and_restart().await?;
    client.maintenance.hash(pb::HashRequest {}).await?;
    assert!(file_bytes(&member) > 70_000_000);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_defragments_above_its_threshold() -> Result<()> {
    let flags = ["--bootstrap-defrag-threshold-megabytes=3"];
    let (mut member, _) = sparse(&flags, 6, 1).await?;
    assert!(!member.log_with("finished scheduled compaction").await.contains(DEFRAGMENTED));
    member.kill();
    member.restart().await?;
    member.log_with(DEFRAGMENTED).await;
    assert!(file_bytes(&member) < 2_000_000, "{}", file_bytes(&member));
    Ok(())
}

/// Compactions arrive faster than the member takes steps, so its queue is never empty.
#[tokio::test(flavor = "multi_thread")]
async fn later_compactions_do_not_starve_a_physical_compaction_or_a_defragmentation() -> Result<()>
{
    let slowly = ["--compaction-batch-limit=1", "--compaction-sleep-interval=100ms"];
    let member = Member::under_test(&slowly).await;
    let mut client = member.client().await;
    let mut other = member.client().await;
    client.put("k", "old").await?;
    let revision = client.put("k", "new").await?;
    let waiting = async {
        // A later compaction may overtake this one. It is then rejected, but still waits for its
        // turn.
        let compacted = client.kv.compact(pb::CompactionRequest { revision, physical: true }).await;
        anyhow::ensure!(
            compacted.is_ok() || compacted.is_err_and(|e| e.code() == Code::OutOfRange)
        );
        client.maintenance.defragment(pb::DefragmentRequest {}).await?;
        Ok(())
    };
    let later = async {
        for _ in 0..2000 {
            let revision = other.put("k", "later").await?;
            other.kv.compact(pb::CompactionRequest { revision, physical: false }).await?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::bail!("no response after 2,000 later compactions")
    };
    tokio::select! {
        result = waiting => result,
        result = later => result,
    }
}
