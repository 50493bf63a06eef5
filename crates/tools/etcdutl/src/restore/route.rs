//! Follows a plan through a bucket that changes or is damaged: a running cluster merges segments while they
//! are read, and an older base or other segments may have what a broken object had.

use std::path::Path;

use api::ids::RaftIndex;
use backup::{
    catalog::Contents,
    info::Info,
    names,
    plan::{Moment, Plan},
    replay::Replay,
};
use go_flags::exit::Failure;

use super::fetch::{Fault, Fetch};
use crate::progress::Progress;

/// A plan, as it is mended on the way.
pub(super) struct Route<'a> {
    fetch: &'a Fetch,
    pub(super) plan: Plan,
    /// The entry that the first plan led to: no other way may end before it.
    end: RaftIndex,
    /// Segments that were of no use.
    avoided: Vec<names::Segment>,
    /// Damage that a way around was found for.
    pub(super) damage: Vec<String>,
}

impl<'a> Route<'a> {
    pub(super) fn new(fetch: &'a Fetch, plan: &Plan) -> Route<'a> {
        Route {
            fetch,
            plan: plan.clone(),
            end: plan.end(),
            avoided: Vec::new(),
            damage: Vec::new(),
        }
    }

    /// Writes the image of the newest base that is whole to a file.
    pub(super) fn image(&mut self, path: &Path) -> Result<Info, Failure> {
        loop {
            let (why, contents) = match self.fetch.image(&self.plan, path) {
                Ok(info) => return Ok(info),
                Err(fault) => self.look_again(fault)?,
            };
            match contents.bases.range(..self.plan.base).next_back() {
                Some((base, bytes)) if self.go_on(&contents, base.index) => {
                    (self.plan.base, self.plan.base_bytes) = (*base, *bytes);
                }
                _ => {
                    return Err(Failure::error(format!(
                        "{why}; no older full backup can be used to restore this state"
                    )));
                }
            }
        }
    }

    /// Applies segments, as far as the target.
    pub(super) fn apply(&mut self, replay: &mut Replay) -> Result<(), Failure> {
        let mut progress =
            Progress::new("replaying entries", self.end.0.saturating_sub(self.plan.base.index.0));
        while !self.plan.segments.is_empty() && !replay.progress().is_reached {
            let (name, _) = self.plan.segments.remove(0);
            let applied = self.fetch.segment(self.plan.history, name, |part| {
                let before = replay.progress().entries;
                let now = replay.apply(part, &mut |_| {});
                let now =
                    now.map_err(|error| Failure::error(format!("segment {name}: {error}")))?;
                progress.add(now.entries - before);
                Ok(!now.is_reached)
            });
            let Err(fault) = applied else { continue };
            self.avoided.push(name);
            let (why, contents) = self.look_again(fault)?;
            let at = replay.progress();
            if !self.go_on(&contents, at.index) {
                let (revision, time) = (at.revision, Moment(at.time_ms));
                return Err(Failure::error(format!(
                    "{why}; the last restorable state before it is --revision {revision}, as \
                     of {time}"
                )));
            }
        }
        Ok(())
    }

    /// Lists the history anew, if another object may help. Returns the fault in words, too.
    fn look_again(&mut self, fault: Fault) -> Result<(String, Contents), Failure> {
        let why = match fault {
            Fault::Fatal(failure) => return Err(failure),
            Fault::Gone(why) => why,
            Fault::Damaged(why) => {
                self.damage.push(why.clone());
                why
            }
        };
        let mut contents =
            self.fetch.catalog()?.histories.remove(&self.plan.history).unwrap_or_default();
        contents.segments.retain(|segment, _| !self.avoided.contains(segment));
        Ok((why, contents))
    }

    /// Plans the segments after an entry; false if they do not lead far enough.
    fn go_on(&mut self, contents: &Contents, from: RaftIndex) -> bool {
        let (chain, is_enough) = contents.chain(from, |segment| segment.last >= self.end);
        self.plan.segments = chain;
        is_enough || from >= self.end
    }
}
