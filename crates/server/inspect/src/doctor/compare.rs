//! Compares the revisions and `HashKV` of the members while clients write and compact.
//!
//! A status contains a revision, and a commit index that was read after it. Any member that has
//! applied that index must therefore have reached that revision, and must have the same hash there.
//! Hashes are comparable only if they cover the history since the same compaction, so a compaction
//! causes another attempt. A difference is reported only when two consecutive attempts show it.

use std::{collections::BTreeMap, time::Duration};

use api::{
    error::Error as Etcd,
    etcdserverpb::{HashKvRequest, HashKvResponse, StatusRequest, StatusResponse},
    oxetcdpb::{InspectRequest, replication::State},
};
use client::{client::Client, error::Error};
use go_flags::exit::Failure;
use tokio::time::{Instant, sleep};

use super::{
    query::Querier,
    visit::{Visit, cause},
    visits::{Comparison, Skipped, Visits},
};

const ATTEMPTS: usize = 6;
/// The pause before the attempt that confirms a difference.
const CONFIRM_PAUSE: Duration = Duration::from_millis(500);
/// The pause between status requests to a member that is still applying entries.
const POLL: Duration = Duration::from_millis(20);

/// A point in the history: any member that has applied `index` is at `revision` or later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Mark {
    index: u64,
    revision: i64,
}

impl Mark {
    fn raised_by(self, status: &StatusResponse) -> Mark {
        Mark {
            index: self.index.max(status.raft_index).max(status.raft_applied_index),
            revision: self.revision.max(status.header.unwrap_or_default().revision),
        }
    }
}

/// The hash of the history between a compaction and a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Hash {
    revision: i64,
    compacted: i64,
    value: u32,
}

/// Why a member returned no hash.
#[derive(Clone, Debug, PartialEq, Eq)]
enum NoHash {
    Compacted,
    Skipped(Skipped),
}

/// One member's part of an attempt.
#[derive(Clone, Debug)]
struct Sample {
    id: u64,
    /// Its status after it had applied the mark's index. Empty if it did not apply that in time.
    status: StatusResponse,
    /// Its revision, if that is below the mark's.
    short: Option<i64>,
    hash: Result<Hash, NoHash>,
}

/// The result of one attempt.
#[derive(Debug, PartialEq, Eq)]
enum Judgement {
    Equal,
    /// The sets of members with equal data, each with a description.
    Different(Vec<(Vec<u64>, String)>),
    /// The members hashed different ranges of revisions.
    Incomparable,
}

/// Compares the members that respond and keep up with the leader. A single member is hashed
/// too, because that reads its rows and verifies their checksums.
pub(super) fn run(querier: &Querier, visits: &Visits, hashes: bool) -> Result<Comparison, Failure> {
    let keeps_up = |visit: &&Visit| {
        let in_sync = visits.replication(visit.id).is_none_or(|it| it.state() == State::InSync);
        visit.serves || visit.status.is_learner && in_sync && !visit.is_stalled()
    };
    let (members, others): (Vec<&Visit>, Vec<&Visit>) = visits.of_members().partition(keeps_up);
    if !visits.serves() {
        return Ok(Comparison::default());
    }
    let first = members.iter().fold(Mark::default(), |mark, visit| mark.raised_by(&visit.status));
    let compacted = members.iter().map(|visit| visit.inspection.compact_revision).max();
    let mut comparison = settle(first, |mark, revision, is_confirmation| {
        // For the revision of a compaction, a member returns a stored hash without reading any row.
        let revision = if members.len() == 1 || Some(revision) <= compacted { 0 } else { revision };
        let calls = members.iter().map(|&visit| {
            let client = querier.client(visit);
            let visit = visit.clone();
            let revision = hashes.then_some(revision);
            let limit = querier.access.timeout;
            let endpoint = visit.endpoint.clone();
            (endpoint, async move {
                if is_confirmation {
                    sleep(CONFIRM_PAUSE).await;
                }
                sample(&client, &visit, mark, revision, limit).await
            })
        });
        querier.wait_for("the hash of the data", calls.collect())
    })?;
    comparison.skipped.extend(others.iter().map(|visit| (visit.id, Skipped::Behind)));
    Ok(comparison)
}

/// Makes attempts until one is conclusive. `attempt` gets a mark, the revision to hash (0 for the
/// current one), and whether it is to confirm a difference.
fn settle(
    mut mark: Mark,
    mut attempt: impl FnMut(Mark, i64, bool) -> Result<Vec<Sample>, Failure>,
) -> Result<Comparison, Failure> {
    let mut revision = mark.revision;
    let mut previous = Vec::new();
    let mut suspected: Option<Vec<Vec<u64>>> = None;
    for _ in 0..ATTEMPTS {
        let samples = attempt(mark, revision, suspected.is_some())?;
        let judgement = judge(&samples, &previous);
        let skipped = samples.iter().filter_map(|sample| match &sample.hash {
            Err(NoHash::Skipped(why)) => Some((sample.id, why.clone())),
            _ => None,
        });
        let skipped = skipped.collect();
        suspected = match judgement {
            Judgement::Equal => {
                let second = samples.iter().filter_map(|sample| sample.hash.as_ref().ok()).nth(1);
                let equal_at = second.map(|hash| hash.revision);
                return Ok(Comparison { groups: Vec::new(), equal_at, skipped });
            }
            Judgement::Different(groups) => {
                let sets = Some(groups.iter().map(|(ids, _)| ids.clone()).collect());
                if sets == suspected {
                    return Ok(Comparison { groups, equal_at: None, skipped });
                }
                sets
            }
            Judgement::Incomparable => None,
        };
        let raised = samples.iter().fold(mark, |mark, sample| mark.raised_by(&sample.status));
        // An idle cluster may be compacted up to its current revision. Depending on its version, a
        // member then rejects that revision or returns the compaction's hash, but all accept 0.
        revision = if raised.revision == mark.revision { 0 } else { raised.revision };
        mark = raised;
        previous = samples;
    }
    let why = Skipped::Failed("the key space was compacted during every attempt".to_owned());
    let skipped = previous.iter().map(|sample| (sample.id, why.clone())).collect();
    Ok(Comparison { skipped, ..Comparison::default() })
}

fn judge(samples: &[Sample], previous: &[Sample]) -> Judgement {
    let hashes = || samples.iter().filter_map(|sample| sample.hash.as_ref().ok());
    let differ = |of: fn(&Hash) -> i64| hashes().map(of).min() != hashes().map(of).max();
    let compactions = |samples: &[Sample]| -> Vec<_> {
        samples.iter().map(|sample| sample.hash.as_ref().ok().map(|it| it.compacted)).collect()
    };
    let has_short = samples.iter().any(|sample| sample.short.is_some());
    // Each member has by now applied every compaction that any other reported in the previous
    // attempt.
    let is_compacting =
        differ(|hash| hash.compacted) && compactions(samples) != compactions(previous);
    let is_compacted = samples.iter().any(|sample| sample.hash == Err(NoHash::Compacted));
    if !has_short && (is_compacted || is_compacting || differ(|hash| hash.revision)) {
        return Judgement::Incomparable;
    }
    let mut groups: BTreeMap<_, Vec<u64>> = BTreeMap::new();
    for sample in samples {
        let hash = sample.hash.as_ref().ok().copied();
        if hash.is_some() || has_short && sample.status.header.is_some() {
            groups.entry((sample.short, hash)).or_default().push(sample.id);
        }
    }
    if groups.len() < 2 {
        return Judgement::Equal;
    }
    let shows_compaction = differ(|hash| hash.compacted);
    let describe = |(short, hash): (Option<i64>, Option<Hash>)| match (short, hash) {
        (Some(revision), _) => format!("only revision {revision}"),
        (None, Some(Hash { revision, compacted, value })) if shows_compaction => {
            format!("hash {value} at revision {revision}, compacted to {compacted}")
        }
        (None, Some(Hash { revision, value, .. })) => {
            format!("hash {value} at revision {revision}")
        }
        (None, None) => "a higher revision".to_owned(),
    };
    let mut groups: Vec<_> = groups.into_iter().map(|(key, ids)| (ids, describe(key))).collect();
    groups.sort();
    Judgement::Different(groups)
}

async fn sample(
    client: &Client,
    visit: &Visit,
    mark: Mark,
    revision: Option<i64>,
    limit: Duration,
) -> Sample {
    let status = match status_after(client, visit, mark.index, limit).await {
        Ok(status) => status,
        Err(why) => {
            let hash = Err(NoHash::Skipped(Skipped::Failed(why)));
            return Sample { id: visit.id, status: StatusResponse::default(), short: None, hash };
        }
    };
    let short = Some(status.header.unwrap_or_default().revision).filter(|own| *own < mark.revision);
    let hash = match revision {
        Some(revision) => hash(client, visit, short.map_or(revision, |_| 0), limit).await,
        None => Err(NoHash::Skipped(Skipped::OnRequest)),
    };
    Sample { id: visit.id, status, short, hash }
}

/// Returns a status that was requested after the member had applied `index`.
async fn status_after(
    client: &Client,
    visit: &Visit,
    index: u64,
    limit: Duration,
) -> Result<StatusResponse, String> {
    let deadline = Instant::now() + limit;
    let mut has_applied = visit.status.raft_applied_index >= index;
    loop {
        let status = client.with_timeout(limit).status(StatusRequest {}).await;
        let status = status.map_err(|error| cause(&error))?;
        if status.header.unwrap_or_default().member_id != visit.id {
            return Err(format!("{} leads to several members", visit.endpoint));
        }
        if has_applied {
            return Ok(status);
        }
        has_applied = status.raft_applied_index >= index;
        if !has_applied {
            if Instant::now() >= deadline {
                return Err(format!("entry {index} was not applied in time"));
            }
            sleep(POLL).await;
        }
    }
}

async fn hash(
    client: &Client,
    visit: &Visit,
    revision: i64,
    limit: Duration,
) -> Result<Hash, NoHash> {
    let client = client.with_timeout(limit);
    // Learners reject `HashKV`, as in etcd, but those that run oxetcd include the hash in
    // `Inspect`.
    let response: Result<Option<HashKvResponse>, Error> = match visit.status.is_learner {
        false => client.hash_kv(HashKvRequest { revision }).await.map(Some),
        true if visit.is_inspected() => {
            let request = InspectRequest { hash_revision: Some(revision), ..Default::default() };
            client.inspect_with(request).await.map(|response| response.hash)
        }
        true => Ok(None),
    };
    let response = response.map_err(|error| no_hash(&error, visit.inspection.members.len()))?;
    let response = response.ok_or(NoHash::Skipped(Skipped::Learner))?;
    let header = response.header.unwrap_or_default();
    // Before 3.6 there is no `hash_revision`, and the header has the revision that 0 stood for.
    let known = [revision, response.hash_revision].into_iter().find(|revision| *revision != 0);
    let revision = known.unwrap_or(header.revision);
    // A member that has never compacted reports -1, or 0 after some restarts.
    Ok(Hash { revision, compacted: response.compact_revision.max(0), value: response.hash })
}

/// Classifies a failed request for a hash in a cluster with this many members.
fn no_hash(error: &Error, members: usize) -> NoHash {
    match error.etcd() {
        Some(Etcd::Compacted) => NoHash::Compacted,
        Some(Etcd::Corrupt) => NoHash::Skipped(Skipped::Corrupt),
        Some(Etcd::PermissionDenied | Etcd::UserEmpty | Etcd::UserNotFound) => {
            NoHash::Skipped(Skipped::Denied)
        }
        _ if members == 1 && matches!(error, Error::DeadlineExceeded { connecting: None }) => {
            NoHash::Skipped(Skipped::Slow)
        }
        _ => NoHash::Skipped(Skipped::Failed(cause(error))),
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::ResponseHeader;

    use super::*;

    #[test]
    fn an_unknown_user_or_a_large_single_member_is_not_a_failure() {
        let late = Error::DeadlineExceeded { connecting: None };
        assert_eq!(no_hash(&late, 1), NoHash::Skipped(Skipped::Slow));
        assert!(matches!(no_hash(&late, 3), NoHash::Skipped(Skipped::Failed(_))));
        let message = Etcd::UserNotFound.message().to_owned();
        let unknown = Error::Status { code: (Etcd::UserNotFound.code() as i32).into(), message };
        assert_eq!(no_hash(&unknown, 1), NoHash::Skipped(Skipped::Denied));
    }

    /// A member's revision, and its compacted revision and hash, or `None` for the error
    /// "compacted".
    type Reply = (i64, Option<(i64, u32)>);

    /// Runs the attempts on scripted replies, of which the last repeat. Returns the result, and the
    /// revisions that were requested.
    fn play(script: &[[Reply; 3]]) -> (Comparison, Vec<i64>) {
        let mut requested = Vec::new();
        let attempt = |mark: Mark, at: i64, _| {
            let replies = script[requested.len().min(script.len() - 1)];
            requested.push(at);
            let sample = |(id, (own, hash)): (u64, Reply)| {
                let header = Some(ResponseHeader { revision: own, ..Default::default() });
                let short = (own < mark.revision).then_some(own);
                let revision = if at == 0 || short.is_some() { own } else { at };
                let hash = hash.map(|(compacted, value)| Hash { revision, compacted, value });
                let status = StatusResponse { header, ..Default::default() };
                Sample { id, status, short, hash: hash.ok_or(NoHash::Compacted) }
            };
            Ok((1..).zip(replies).map(sample).collect())
        };
        let comparison = settle(Mark { index: 1, revision: 10 }, attempt).ok().unwrap();
        (comparison, requested)
    }

    fn sets(script: &[[Reply; 3]]) -> Vec<Vec<u64>> {
        play(script).0.groups.into_iter().map(|(ids, _)| ids).collect()
    }

    #[test]
    fn writes_and_compactions_cause_no_false_alarm() {
        let (busy, _) = play(&[[(12, Some((5, 7))), (15, Some((5, 7))), (10, Some((5, 7)))]]);
        assert_eq!(busy.equal_at, Some(10));
        let (compacting, requested) = play(&[
            [(12, Some((5, 7))), (15, Some((9, 8))), (10, Some((5, 7)))],
            [(20, Some((9, 1))), (20, None), (20, Some((9, 1)))],
            [(21, Some((18, 2))); 3],
        ]);
        assert_eq!((compacting.equal_at, requested), (Some(20), vec![10, 15, 20]));
        let once = [(10, Some((5, 7))), (10, Some((5, 8))), (10, Some((5, 7)))];
        assert_eq!(play(&[once, [(10, Some((5, 7))); 3]]).0.equal_at, Some(10));
    }

    #[test]
    fn an_idle_cluster_that_is_fully_compacted_is_compared_at_its_current_revision() {
        let mixed = [(10, None), (10, Some((5, 7))), (10, Some((10, 3)))];
        let (comparison, requested) = play(&[mixed, [(10, Some((10, 3))); 3]]);
        assert_eq!((comparison.equal_at, requested), (Some(10), vec![10, 0]));
    }

    #[test]
    fn lasting_differences_in_hash_revision_or_compaction_are_found() {
        let same = (10, Some((5, 7)));
        for other in [(10, Some((5, 8))), (9, Some((5, 7))), (10, Some((6, 7)))] {
            assert_eq!(sets(&[[same, other, same]]), [vec![1, 3], vec![2]], "{other:?}");
        }
    }

    #[test]
    fn a_comparison_that_never_succeeds_is_not_reported_as_equal() {
        let (comparison, _) = play(&[[(10, None); 3]]);
        assert_eq!((comparison.equal_at, comparison.skipped.len()), (None, 3));
    }
}
