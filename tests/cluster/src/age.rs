//! Gives a store the history of a cluster that has run for a long time without a compaction.
//!
//! Seven tenths of the versions belong to a few keys, such as heartbeats, and one tenth to a single
//! key. The rest are the puts and tombstones of keys that have existed for a moment.

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::task::JoinSet;

use crate::{
    cluster::patiently,
    connection::Connection,
    history::operations::{Compare, Relation, Request, Step, StepResult, Target},
    load::call,
};

/// The number of transactions that are in flight.
const WRITERS: usize = 32;
/// The keys that each writer overwrites in every transaction.
const KEYS_PER_WRITER: usize = 7;
/// A transaction also overwrites the common key, creates one key and deletes another.
const VERSIONS_PER_TXN: usize = KEYS_PER_WRITER + 3;

/// Returns the number of old versions with which a seed starts. Every fifth seed has enough for an
/// index checkpoint, and the others have none. This is independent of what else a seed draws.
pub fn draw(seed: u64) -> usize {
    let checkpoint = thresholds::CHECKPOINT_VERSIONS_MIN;
    match seed % 5 {
        4 => SmallRng::seed_from_u64(seed).random_range(checkpoint..checkpoint * 3 / 2),
        _ => 0,
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Age {
    /// The least number of versions to write.
    pub versions: usize,
    /// The prefix of the keys that still exist afterwards.
    pub kept: &'static str,
    /// The prefix of the keys that are deleted again.
    pub deleted: &'static str,
}

/// A transaction that has been applied.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    pub(crate) revision: i64,
    writer: usize,
    round: usize,
}

impl Age {
    /// Writes the versions, and returns the transactions in the order of their revisions.
    pub async fn write(self, connection: &Connection) -> Result<Vec<Written>> {
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            writers.spawn(self.write_rounds(connection.clone(), writer));
        }

        let mut all = Vec::new();
        while let Some(written) = writers.join_next().await {
            all.extend(written?.context("age the store")?);
        }
        all.sort_by_key(|it| it.revision);
        Ok(all)
    }

    /// Returns the request of a transaction.
    pub(crate) fn request_of(&self, written: Written) -> Request {
        self.request(written.writer, written.round)
    }

    fn rounds(&self) -> usize {
        match self.versions {
            0 => 0,
            // The first round deletes nothing, and the last one creates nothing.
            versions => versions.div_ceil(WRITERS * VERSIONS_PER_TXN) + 1,
        }
    }

    async fn write_rounds(self, connection: Connection, writer: usize) -> Result<Vec<Written>> {
        let mut all = Vec::new();
        for round in 0..self.rounds() {
            let request = self.request(writer, round);
            let connection = connection.clone();
            let send = async move || Ok(call(&connection, &request, false).await?);
            let response = patiently(send).await?;

            let revision = match &response.results[..] {
                [StepResult::Range(kvs)] => kvs.first().context("a key is missing")?.mod_revision,
                _ => response.revision,
            };
            all.push(Written { revision, writer, round });
        }
        Ok(all)
    }

    /// Returns a transaction that takes effect once. If it is repeated, as after an election, it
    /// reads a key that shows its revision.
    fn request(&self, writer: usize, round: usize) -> Request {
        let Age { kept, deleted, .. } = self;
        let own = |number: usize| format!("{kept}{writer:02}/{number}").into();
        let brief = |round: usize| format!("{deleted}{round:06}/{writer:02}").into();
        let value = bytes::Bytes::from(format!("old {writer}/{round}"));
        let put = |key| Step::Put { key, value: value.clone(), lease: 0 };

        let mut success = Vec::from_iter((0..KEYS_PER_WRITER).map(own).map(put));
        success.push(put(format!("{kept}common").into()));
        success.extend((round + 1 < self.rounds()).then(|| put(brief(round))));
        success.extend((round > 0).then(|| Step::Delete { key: brief(round - 1), end: "".into() }));

        let target = Target::Version(round as i64);
        let compares = vec![Compare { key: own(0), target, relation: Relation::Equal }];
        let failure = vec![Step::Range { key: own(0), end: "".into() }];
        Request { compares, success, failure, ..Request::default() }
    }

    /// Returns the transactions of a run in which the writers take turns.
    #[cfg(test)]
    pub(crate) fn in_turns(&self) -> Vec<Written> {
        let written = |number: usize| Written {
            revision: number as i64 + 2,
            writer: number % WRITERS,
            round: number / WRITERS,
        };
        (0..self.rounds() * WRITERS).map(written).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::store::Store;

    #[test]
    fn an_old_store_has_every_kind_of_history_even_if_requests_are_repeated() {
        let age = Age { versions: 3200, kept: "a/", deleted: "b/" };
        let mut store = Store::default();
        let mut events = Vec::new();
        for written in age.in_turns().into_iter().flat_map(|it| [it, it]) {
            let plan = store.plan(&age.request_of(written));
            store.commit(plan.response.revision, &plan.events);
            events.extend(plan.events);
        }

        assert_eq!(events.len(), 3456);
        assert_eq!(events.iter().filter(|it| it.deleted).count(), 320);
        assert_eq!(store.get(b"a/common").unwrap().version, 352);
        let exists = |key: &[u8]| store.get(key).is_some();
        assert!(events.iter().all(|it| exists(&it.kv.key) == it.kv.key.starts_with(b"a/")));
    }
}
