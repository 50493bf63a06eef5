//! Why a bucket with a valid URL cannot be opened. No request has been sent at that point.

/// The advice for operators who expect the instance's identity to be used.
const OF_MACHINE: &str =
    "to use the identity of a cloud instance, set credentials=instance in the URL";

/// Where a variant has `advice`, that lists the provider's settings for credentials.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error(transparent)]
    Prefix(#[from] object_store::path::Error),
    #[error(transparent)]
    Library(#[from] object_store::Error),
    #[error("the object storage library does not support the option {0}")]
    UnsupportedOption(&'static str),
    #[error(transparent)]
    Tls(#[from] tls::Error),
    #[error(transparent)]
    Proxy(#[from] tls::InvalidProxy),
    #[error("AWS_ENDPOINT_URL must be http://HOST:PORT or https://HOST:PORT")]
    EndpointVariable,
    #[error("the directory buckets of Amazon S3 are not supported; use a general purpose bucket")]
    DirectoryBucket,

    #[error("no credentials are configured; {advice}; {OF_MACHINE}")]
    NoCredentials { advice: &'static str },
    /// The URL names a profile, but there is no file to look for it in.
    #[error("{advice}")]
    NoProfileFile { advice: &'static str },
    #[error("the URL requests credentials from {origin}, but {obstacle}")]
    Unavailable { origin: &'static str, obstacle: &'static str },
    /// `credentials=` has a value that the provider with this scheme does not offer.
    #[error(
        "for {0}://, credentials= must be environment, file, web-identity, instance or anonymous"
    )]
    UnsupportedCredentials(&'static str),
    #[error("anonymous requests do not use credentials")]
    Anonymous,

    #[error(
        "no storage account is configured; set account=NAME in the URL, or AZURE_STORAGE_ACCOUNT"
    )]
    NoAccount,
    #[error(
        "the URL names the storage account {wanted}, but the connection string is for {named}; \
         correct one of them, or set endpoint= in the URL"
    )]
    OtherAccount { wanted: String, named: String },
}
