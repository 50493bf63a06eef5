//! Reads the events of a large revision from history (see [`watch::large`]).

use std::sync::Arc;

use api::{
    error::{Code, Error},
    mvccpb::Event,
};
use member_core::history::StoreHistory;
use mvcc::{Meter, ReadError, Store};
use prost::Message as _;
use watch::{
    history::HistoryError,
    large::{Large, Pieces},
};

use super::{
    pages::{PAGE_BYTES, Pages, Source},
    payer::Payer,
    pool::RangeReaders,
};
use crate::{
    common::{RpcError, fatal},
    status::MemberStatus,
};

/// Returns the key space as watchers read it.
pub(crate) fn history(store: &Store) -> StoreHistory<'_> {
    StoreHistory::new(store, |error| fatal("failed to read a previous value for watchers", error))
}

impl RangeReaders {
    /// Reads the events of a large revision. The flag marks the last page.
    pub fn events(
        self: &Arc<Self>,
        member: &MemberStatus,
        payer: Option<Payer>,
        large: &Arc<Large>,
    ) -> Pages<(Vec<Event>, bool)> {
        let paid = payer.map(|payer| payer.respond(large.first.main - 1));
        self.pages(&member.shared.store, paid, Pieces::new(large))
    }
}

impl Source for Pieces {
    type Page = (Vec<Event>, bool);

    /// Clients resume their watchers after this code.
    const WITHOUT_MEMORY: Code = Code::Unavailable;

    fn is_done(&self) -> bool {
        Pieces::is_done(self)
    }

    fn plan_page(&mut self, _is_scarce: bool) -> usize {
        // A page with a larger value is counted once it has been read.
        4 * PAGE_BYTES
    }

    fn read(
        &mut self,
        store: &Store,
        meter: &mut Meter,
    ) -> Result<Option<(Self::Page, usize)>, RpcError> {
        self.fill(&history(store)).map_err(failure)?;
        let next = Vec::from_iter(self.next_values().take(250));
        if !next.is_empty() && store.prepare(next.into_iter(), meter) == 0 {
            return Ok(None);
        }

        let events = Pieces::read(self, &history(store), 2 * PAGE_BYTES).map_err(failure)?;
        let bytes = events.iter().map(|event| size_of::<Event>() + event.encoded_len()).sum();
        Ok(Some(((events, Pieces::is_done(self)), bytes)))
    }
}

fn failure(error: HistoryError) -> RpcError {
    match error {
        HistoryError::Compacted { .. } => Error::Compacted.into(),
        HistoryError::Diverged => Error::Corrupt.into(),
        HistoryError::Failed(error) => {
            error.downcast::<ReadError>().map_or(Error::Corrupt.into(), |it| (*it).into())
        }
    }
}
