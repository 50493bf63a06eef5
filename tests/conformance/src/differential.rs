//! The differential test, which sends one random sequence of requests to two servers and compares
//! every response.
//!
//! [`generate::Generator`] draws the requests from a seed. [`target::Target`] sends them, and
//! normalizes IDs and terms in the responses. [`known`] lists the intentional differences between
//! versions of etcd. Any other difference is a bug in one of the servers.
//!
//! The sequence depends only on the seed, the options and the revisions in the responses, so the
//! same command line reproduces a difference.

pub mod generate;
pub mod known;
pub mod normalise;
pub mod op;
pub mod report;
pub mod run;
pub mod target;
