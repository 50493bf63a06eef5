//! The backend as requests see it: free space, the quota, defragmentation and corrupt rows.

mod commit;
mod compaction;
mod corrupt_rows;
pub mod reversible;
pub mod space;
pub(crate) mod storage_version;
mod store_handle;

pub use self::{
    commit::flush,
    store_handle::{StoreHandle, StoreParts},
};
pub(crate) use self::{
    commit::{flush_in_background, hurrying, parts},
    compaction::CompactionProgress,
    corrupt_rows::CorruptRows,
    space::keeper::{measure, refresh_size},
};
