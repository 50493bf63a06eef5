//! Requests that take more than one proposal or read: lease renewals, membership changes,
//! downgrades and the v2 API.

pub mod downgrade;
pub mod learners;
pub mod leases;
pub mod members;
pub mod storage_version;
pub mod v2;
