//! The backend as requests see it: free space, the quota, defragmentation and corrupt rows.

pub(crate) mod corrupt_rows;
pub(crate) mod mounts;
pub mod reversible;
pub mod space;
mod store_handle;

pub use self::store_handle::StoreHandle;
pub(crate) use self::store_handle::StoreParts;
