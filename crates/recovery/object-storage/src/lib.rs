//! Object stores by URL, for backups: S3 and what speaks like it (`s3://`), Google Cloud Storage
//! (`gs://`), Azure Blob Storage (`az://`) and folders (`file:///`).
//!
//! [`Bucket`] lists, reads, writes and deletes objects. Nothing is ever overwritten, an object appears
//! whole or not at all, every operation has a time limit, and an [`Error`] is one sentence for operators:
//! what was tried, where, why it failed, what to do. [`envelope`] is what objects are wrapped in: zstd,
//! then encryption that the `age` tool reads.
//!
//! ```no_run
//! # async fn example() -> Result<(), object_storage::Error> {
//! let url = "s3://backups/etcd?region=eu-central-1";
//! let bucket = object_storage::Bucket::open(url, &object_storage::Options::of_process())?;
//! bucket.put("v1/one", bytes::Bytes::from_static(b"data")).await?;
//! # Ok(())
//! # }
//! ```
//!
//! | setting | of | meaning |
//! |---|---|---|
//! | `region` | `s3` | the region; else `AWS_REGION`, `AWS_DEFAULT_REGION`, `us-east-1` |
//! | `endpoint` | all servers | `http://HOST:PORT` or `https://HOST:PORT`; for `s3` else `AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL` |
//! | `path-style` | `s3` | `true`: the bucket stands in the path. The default with an endpoint |
//! | `ca` | all servers | the file of the authorities that sign the server's certificate, read again when it changes |
//! | `insecure-skip-verify` | all servers | `true`: any certificate will do |
//! | `sse`, `kms-key` | `s3` | encryption by the provider: `AES256`, `aws:kms`, `aws:kms:dsse`; its key |
//! | `timeout` | all | time for an operation without its bytes, such as `2m`; 30 s if left out. There is one second more for each 256 KiB |
//! | `credentials` | all servers | `environment`, `file`, `web-identity`, `container`, `instance` or `anonymous`; found out if left out, but for `instance` |
//! | `credentials-file` | all servers | Amazon's shared file, a service account's key, or an account's key or signature |
//! | `profile` | `s3` | the section of Amazon's file; else `AWS_PROFILE`, `default` |
//! | `account` | `az` | the storage account; else `AZURE_STORAGE_ACCOUNT` |

mod blocking;
mod bucket;
mod credentials;
pub mod envelope;
mod error;
mod options;
mod place;
mod reader;
mod requests;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub use blocking::Blocking;
pub use bucket::{Bucket, Deleted, Object, Put};
pub use error::{Error, Kind};
pub use options::Options;
pub use reader::Reader;
pub use writer::Writer;
