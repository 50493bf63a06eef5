//! Follows a plan through object storage that changes or is corrupt. A running cluster merges
//! segments while they are being read, and an older full backup or other segments may have what a
//! corrupt object had.

use std::{collections::VecDeque, fs::File, path::Path};

use api::ids::RaftIndex;
use backup::{
    catalog::Contents,
    info::Info,
    names::{self, Object},
    plan::{Nearest, Plan, Point},
    replay::{Change, Replay, ReplayError},
};

use crate::{
    Error,
    fetch::{Download, Fault, Fetch},
};

/// The most segments that are downloaded in parallel, which hides the latency of each request.
const PARALLEL: usize = 16;
/// Larger segments are streamed when their turn comes.
const DOWNLOAD_BYTES_MAX: u64 = 8 << 20;

/// A plan that is revised as objects turn out to be missing or corrupt.
pub(crate) struct Route<'a> {
    pub(crate) fetch: &'a Fetch,
    pub(crate) plan: Plan,
    /// The entry that the original plan led to. No revised plan may end before it.
    end: RaftIndex,
    /// Segments that could not be read.
    avoided: Vec<names::Segment>,
    /// Descriptions of the corrupt objects that others replaced.
    pub(crate) corrupt: Vec<String>,
}

/// The segments that remain to be applied.
struct Queue<'a> {
    fetch: &'a Fetch,
    timeline: names::Timeline,
    segments: VecDeque<(names::Segment, u64)>,
    /// The downloads of the first segments, or `None` for those that will be streamed.
    downloads: VecDeque<Option<Download>>,
    /// The total size of those downloads.
    bytes: u64,
}

impl<'a> Queue<'a> {
    /// Takes the segments out of a plan.
    fn new(fetch: &'a Fetch, plan: &mut Plan) -> Queue<'a> {
        let segments = std::mem::take(&mut plan.segments).into();
        Queue { fetch, timeline: plan.timeline, segments, downloads: VecDeque::new(), bytes: 0 }
    }

    /// Starts the downloads that fit into the buffer, and returns the next segment.
    fn pop(&mut self) -> Option<(names::Segment, Option<Download>)> {
        let bytes_max = self.fetch.buffers.download_bytes;
        for &(name, bytes) in self.segments.iter().take(PARALLEL).skip(self.downloads.len()) {
            if bytes > bytes_max.min(DOWNLOAD_BYTES_MAX) {
                self.downloads.push_back(None);
            } else if self.bytes + bytes <= bytes_max {
                let download = self.fetch.download(Object::Segment(self.timeline, name));
                self.downloads.push_back(Some(download));
                self.bytes += bytes;
            } else {
                break;
            }
        }

        let (name, bytes) = self.segments.pop_front()?;
        let download = self.downloads.pop_front().flatten();
        self.bytes -= if download.is_some() { bytes } else { 0 };
        Some((name, download))
    }
}

impl Fetch {
    /// Returns the metadata of the plan's full backup or, if that is corrupt, of the one that
    /// replaces it.
    pub fn metadata(&self, plan: &Plan) -> Result<Info, Error> {
        Route::new(self, plan).read_full_backup(Fetch::info)
    }
}

impl<'a> Route<'a> {
    pub(crate) fn new(fetch: &'a Fetch, plan: &Plan) -> Route<'a> {
        let end = plan.end();
        let plan = plan.clone();
        Route { fetch, plan, end, avoided: Vec::new(), corrupt: Vec::new() }
    }

    /// Writes the snapshot of the newest intact full backup to a file.
    pub(crate) fn snapshot(&mut self, file: &File, path: &Path) -> Result<Info, Error> {
        self.read_full_backup(|fetch, plan| fetch.snapshot(plan, file, path))
    }

    /// Reads the plan's full backup, or else the newest older one that leads to the same state.
    pub(crate) fn read_full_backup<T>(
        &mut self,
        read: impl Fn(&Fetch, &Plan) -> Result<T, Fault>,
    ) -> Result<T, Error> {
        loop {
            let (why, contents) = match read(self.fetch, &self.plan) {
                Ok(read) => return Ok(read),
                Err(fault) => self.list_again(fault)?,
            };

            match contents.full_backups.range(..self.plan.full_backup).next_back() {
                Some((full_backup, bytes)) if self.revise(&contents, full_backup.index) => {
                    self.plan.full_backup = *full_backup;
                    self.plan.snapshot_bytes = *bytes;
                }
                older => {
                    let before = older.map(|(full_backup, _)| {
                        let plan =
                            contents.plan_from(self.plan.timeline, *full_backup, self.plan.target);
                        plan.end_point()
                    });
                    let why = format!("{why}; no older full backup leads to this state");
                    return Err(self.failure(&why, &contents, before, self.plan.full_backup.index));
                }
            }
        }
    }

    pub(crate) fn apply(
        &mut self,
        replay: &mut Replay,
        observe: &mut dyn FnMut(&Change<'_>),
    ) -> Result<(), Error> {
        let timeline = self.plan.timeline;
        let entries = self.end.0 - self.plan.full_backup.index.0;
        let mut progress = (self.fetch.reporter.begin)("replaying entries", entries);

        let mut queue = Queue::new(self.fetch, &mut self.plan);
        while !replay.progress.is_reached
            && let Some((name, download)) = queue.pop()
        {
            let after = replay.progress.index;
            let applied = self.fetch.segment((timeline, name), download, after, |part| {
                let before = replay.progress.entries;
                let now = replay.apply(part, observe);
                self.fetch.note_corruption(now.as_ref().is_err_and(ReplayError::is_corruption));
                let now = now.map_err(|error| match error {
                    ReplayError::Target(error) => self.fetch.missed_target(&error),
                    error => Error::other(format!("segment {name}: {error}")),
                })?;
                progress(now.entries - before);
                Ok(!now.is_reached)
            });

            // The segment is gone or corrupt, but others may have the same entries.
            let Err(fault) = applied else { continue };
            drop(queue);
            self.avoided.push(name);
            let (why, contents) = self.list_again(fault)?;
            let here = replay.point();
            if !self.revise(&contents, here.index) {
                return Err(self.failure(&why, &contents, Some(here), here.index));
            }
            queue = Queue::new(self.fetch, &mut self.plan);
        }
        Ok(())
    }

    /// Describes a fault that cannot be avoided, with the restore points on either side of it.
    fn failure(
        &self,
        why: &str,
        contents: &Contents,
        before: Option<Point>,
        at: RaftIndex,
    ) -> Error {
        self.fetch.note_corruption(true);
        let later = contents.full_backups.keys().find(|full_backup| full_backup.index > at);
        let nearest = Nearest {
            before,
            after: later.map(|of| Point::of_full_backup(self.plan.timeline, of)),
        };

        let why = format!("cannot restore {}: {why}", self.plan.target);
        let remedy = match self.corrupt.is_empty() {
            true => "",
            false => {
                "\nIf the cluster is still running, run `etcdctl backup now` to take a new full \
                 backup."
            }
        };
        if nearest == Nearest::default() {
            return Error::Other(why + remedy);
        }
        Error::Unreachable { why, advice: self.fetch.advise(&nearest) + remedy }
    }

    /// Lists the timeline again if another object may help. Also returns a description of the
    /// fault.
    fn list_again(&mut self, fault: Fault) -> Result<(String, Contents), Error> {
        let why = match fault {
            Fault::Fatal(failure) => return Err(failure),
            Fault::Gone(why) => why,
            Fault::Corrupt(why) => {
                self.fetch.note_corruption(true);
                self.corrupt.push(why.clone());
                why
            }
        };
        let mut contents =
            self.fetch.catalog()?.timelines.remove(&self.plan.timeline).unwrap_or_default();
        contents.segments.retain(|segment, _| !self.avoided.contains(segment));
        Ok((why, contents))
    }

    /// Plans the segments after an entry. Returns false if they do not lead far enough.
    fn revise(&mut self, contents: &Contents, from: RaftIndex) -> bool {
        if from >= self.end {
            self.plan.segments.clear();
            return true;
        }
        let (chain, is_enough) = contents.chain(from, |segment| segment.last >= self.end);
        self.plan.segments = chain;
        is_enough
    }
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, Term};
    use backup::{
        info,
        names::{FullBackup, Timeline},
        plan::Target,
    };

    use super::*;

    #[test]
    fn corrupt_metadata_is_replaced_by_that_of_an_older_full_backup() {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("file://{}", directory.path().display());
        let fetch = Fetch::open(&url, None, crate::Reporter::SILENT).unwrap();
        let put = |object: Object, body: Vec<u8>| {
            fetch.put(&object.to_string(), body.into()).unwrap();
        };
        let timeline = Timeline { start_ms: 1, cluster: ClusterId(7) };
        let term = Term(1);
        let put_full_backup = |index: u64, metadata: Vec<u8>| {
            let full_backup =
                FullBackup { index: RaftIndex(index), term, revision: 1, time_ms: index };
            put(Object::Snapshot(timeline, full_backup), b"snapshot".to_vec());
            put(Object::Info(timeline, full_backup), metadata);
        };
        let read = || {
            let plan = fetch.catalog().unwrap().plan(Target::Latest, None).unwrap();
            fetch.metadata(&plan)
        };
        put_full_backup(20, b"corrupt".to_vec());
        let error = read().unwrap_err().to_string();
        assert!(error.contains("cannot parse info.json"), "{error}");

        let members = vec![info::Member { name: "m1".to_owned(), ..info::Member::default() }];
        let older = Info { version: info::VERSION, members, ..Info::default() };
        put_full_backup(10, older.write());
        let first = RaftIndex(11);
        let last = RaftIndex(20);
        let segment = names::Segment { first, last, term, crc: 0, revision: 1, time_ms: 20 };
        put(Object::Segment(timeline, segment), b"segment".to_vec());
        assert_eq!(read().unwrap(), older);
    }
}
