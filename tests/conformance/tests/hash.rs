//! Tests which revisions `HashKV` can hash, and the hashes that compactions store.
//!
//! The differential test checks that the values equal etcd's.

use anyhow::Result;
use api::etcdserverpb as pb;
use conformance::{client::Client, member::Member};
use tonic::{Code, Status};

/// Returns the hash and the compacted revision at a revision.
async fn hash(client: &mut Client, revision: i64) -> Result<(u32, i64), Status> {
    let request = pb::HashKvRequest { revision };
    let response = client.maintenance.hash_kv(request).await?.into_inner();
    Ok((response.hash, response.compact_revision))
}

async fn compact(client: &mut Client, revision: i64, physical: bool) -> Result<(), Status> {
    client.kv.compact(pb::CompactionRequest { revision, physical }).await?;
    Ok(())
}

#[tokio::test]
async fn the_hash_of_a_past_revision_does_not_change() -> Result<()> {
    let (mut member, mut client) = Member::with_client(&[]).await;
    for i in 0..20 {
        client.put(format!("k/{}", i % 3), i.to_string()).await?;
    }
    let at_ten = hash(&mut client, 10).await?;
    let at_end = hash(&mut client, 21).await?;
    assert_eq!(at_ten.1, -1);
    assert_ne!(at_ten.0, at_end.0);
    assert_eq!(hash(&mut client, 0).await?, at_end, "0 is the present");
    // A negative revision does not mean the current one. Its hash covers no revision at all.
    assert_eq!(hash(&mut client, -1).await?, hash(&mut client, -7).await?);
    assert_ne!(hash(&mut client, -1).await?, at_end);
    client.put("k/0", "later").await?;
    assert_eq!(hash(&mut client, 10).await?, at_ten);
    client = member.crash_and_restart().await?;
    assert_eq!(hash(&mut client, 10).await?, at_ten);
    assert_eq!(hash(&mut client, 21).await?, at_end);
    Ok(())
}

/// The hash at the revision of a compaction is stored, and is returned even after later
/// compactions.
#[tokio::test]
async fn compactions_leave_their_hashes() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[]).await;
    for i in 0..60 {
        client.put(format!("k/{}", i % 7), i.to_string()).await?;
    }
    let mut kept = Vec::new();
    for at in (4..60).step_by(4) {
        let before = hash(&mut client, at).await?;
        compact(&mut client, at, true).await?;
        let after = hash(&mut client, at).await?;
        assert_eq!(after, before, "a compaction hashes what was there before it");
        kept.push((at, after));
    }
    // The last ten are remembered.
    let (forgotten, remembered) = kept.split_at(kept.len() - 10);
    for (at, expected) in remembered {
        assert_eq!(hash(&mut client, *at).await?, *expected, "at {at}");
    }
    for (at, _) in forgotten {
        assert_eq!(hash(&mut client, *at).await.unwrap_err().code(), Code::OutOfRange, "at {at}");
    }
    Ok(())
}

/// A physical compaction of an already compacted revision is refused, but first waits for the
/// running compaction. The next one therefore starts on an idle backend, and both store their
/// hashes.
#[tokio::test]
async fn a_refused_physical_compaction_waits() -> Result<()> {
    let (_member, mut client) = Member::with_client(&[]).await;
    for round in 0..5 {
        let mut last = 0;
        for i in 0..40 {
            last = client.put(format!("k/{}", i % 5), format!("{round} {i}")).await?;
        }
        let first = last - 20;
        let expected = hash(&mut client, first).await?;
        compact(&mut client, first, false).await?;
        let refused = compact(&mut client, first, true).await.unwrap_err();
        let text = "etcdserver: mvcc: required revision has been compacted";
        assert_eq!((refused.code(), refused.message()), (Code::OutOfRange, text));
        compact(&mut client, last, true).await?;
        assert_eq!(hash(&mut client, first).await?, expected, "round {round}");
        assert_eq!(client.revision().await?, last);
    }
    Ok(())
}
