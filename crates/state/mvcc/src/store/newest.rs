//! The revision of a view of the store, without reading all of it.

use std::ops::ControlFlow;

use api::ids::Revision;
use backend::{
    Bucket, Error, ReadTx,
    schema::{
        key::{self, RevisionKey},
        meta,
    },
};

/// How far back the first look is.
const BACK: i64 = 1000;

/// The main revision of the store in a view, as [`super::Store::open`] would find it. The search begins a
/// little before `near`, which the store had shortly before the view.
pub fn revision_of(view: &dyn ReadTx, near: i64) -> Result<i64, Error> {
    let scheduled = meta::read_scheduled_compact(view)?.unwrap_or(-1);
    let compacted = meta::read_finished_compact(view)?.unwrap_or(-1).max(scheduled);
    let (mut newest, mut back) = (None, BACK);
    while newest.is_none() {
        let main = near.saturating_sub(back).max(0);
        let from = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
        view.scan(Bucket::Revision, &from, &mut |stored, _| {
            newest = key::decode(stored).map(|(revision, _)| revision.main).or(newest);
            ControlFlow::Continue(())
        })?;
        if main == 0 {
            break;
        }
        back = back.saturating_mul(16);
    }
    Ok(newest.unwrap_or(1).max(compacted).max(1))
}
