//! Errors for operators, each with the operation, the cause and advice.

use std::{error::Error as _, iter::successors, time::Duration};

use http::StatusCode;

use crate::{
    place::{Place, Provider},
    requests::{Refusal, SendError},
};

/// The clock difference that Amazon and most other servers tolerate in signatures.
const SKEW_MAX_S: i64 = 15 * 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The URL, a file that it names, or an object name is not valid.
    Settings,
    NotFound,
    NoBucket,
    /// The credentials or the decryption key are missing or wrong.
    Keys,
    Denied,
    /// Object lock, a hold or a retention policy keeps the object.
    Locked,
    /// The clocks of this machine and of the provider differ too much.
    Clock,
    /// The server cannot be reached, or the TLS handshake failed.
    Unreachable,
    Timeout,
    /// The provider cannot serve the request now.
    Busy,
    Full,
    Corrupt,
    TooLarge,
    Other,
}

/// A failed operation. Its text is meant for operators and contains no secrets.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    pub kind: Kind,
    text: String,
}

impl Error {
    pub(crate) fn new(kind: Kind, text: String) -> Error {
        Error { kind, text }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    /// Such as `read`.
    pub(crate) verb: &'static str,
    /// The name of the object, or a prefix.
    pub(crate) name: &'a str,
    pub(crate) place: &'a Place,
}

impl Attempt<'_> {
    pub(crate) fn failed(&self, kind: Kind, why: impl std::fmt::Display) -> Error {
        let Attempt { verb, name, place } = self;
        let slash = if name.is_empty() { "" } else { "/" };
        Error::new(kind, format!("cannot {verb} {place}{slash}{name}: {why}"))
    }

    pub(crate) fn timed_out(&self, limit: Duration) -> Error {
        let (kind, why) = self.explain(&SendError::Stalled(limit));
        self.failed(kind, why)
    }

    /// Explains an error of the library.
    pub(crate) fn of(&self, error: &object_store::Error) -> Error {
        let (kind, why) = match failure(error) {
            Some(failure) => self.explain(failure),
            None => of_library(error),
        };
        self.failed(kind, why)
    }

    fn explain(&self, failure: &SendError) -> (Kind, String) {
        match failure {
            SendError::Refused(refusal) => self.explain_refusal(refusal),
            SendError::Stalled(_) => (
                Kind::Timeout,
                format!("{failure}; check the network, or increase timeout= in the URL"),
            ),
            SendError::Keys(text) => (Kind::Keys, text.clone()),
            SendError::Invalid(text) => (
                Kind::Other,
                format!("{text}; check endpoint= and any proxy in front of the server"),
            ),
            SendError::Cut(text) => {
                let endpoint = self.place.endpoint.as_deref().unwrap_or_default();
                let hint = match endpoint.starts_with("http:") {
                    true => "; if the server uses TLS, set endpoint=https://",
                    false => "",
                };
                (Kind::Unreachable, format!("{text}{hint}"))
            }
            SendError::Unreached(text) => {
                (Kind::Unreachable, format!("{text}; check endpoint=, region= and the network"))
            }
            SendError::Certificate(text) => {
                let advice = "specify the server's CA certificate with ca=FILE, or set endpoint=http:// \
                     if the server does not use TLS";
                (Kind::Unreachable, format!("{text}; {advice}"))
            }
        }
    }

    fn explain_refusal(&self, refusal: &Refusal) -> (Kind, String) {
        let bucket = &self.place.bucket;
        let details = refusal.to_string();
        let keys = match self.place.provider {
            Provider::Google => "the service account key file",
            Provider::Azure => "the account key or SAS token",
            _ => "the access key ID and secret access key",
        };

        match refusal.code.as_str() {
            _ if refusal.is_locked() => (Kind::Locked, format!("the object is locked ({details})")),
            _ if refusal.has_expired_sas => {
                (Kind::Keys, format!("the SAS token has expired; replace it ({details})"))
            }
            "RequestTimeTooSkewed" | "RequestExpired" => (Kind::Clock, clock(refusal)),
            "NoSuchBucket" | "ContainerNotFound" => {
                let why = format!("bucket {bucket} does not exist; create it, or correct the URL");
                (Kind::NoBucket, why)
            }
            "InvalidAccessKeyId"
            | "SignatureDoesNotMatch"
            | "AuthenticationFailed"
            | "InvalidAuthenticationInfo"
            | "InvalidToken"
            | "InvalidSecurity" => {
                let skewed = refusal.ahead_s.is_some_and(|ahead| ahead.abs() > SKEW_MAX_S);
                if skewed {
                    return (Kind::Clock, clock(refusal));
                }
                (Kind::Keys, format!("the credentials are invalid; check {keys} ({details})"))
            }
            "AuthorizationFailure" => {
                let advice = "check that the storage account's firewall admits this machine, and \
                              that the credentials have the permission";
                (Kind::Denied, format!("access denied; {advice} ({details})"))
            }
            "ExpiredToken" | "TokenRefreshRequired" => {
                (Kind::Keys, format!("the credentials have expired; renew {keys} ({details})"))
            }
            "PermanentRedirect"
            | "AuthorizationHeaderMalformed"
            | "IllegalLocationConstraint"
            | "IncorrectEndpoint" => (Kind::Settings, self.elsewhere(refusal)),
            "QuotaExceeded" | "XMinioStorageFull" | "InsufficientStorage" => (
                Kind::Full,
                format!(
                    "the object storage is full; free some space, or raise the quota ({details})"
                ),
            ),
            _ => self.explain_status(refusal, keys),
        }
    }

    /// Explains a refusal whose error code is unknown. `keys` names the provider's credentials.
    fn explain_status(&self, refusal: &Refusal, keys: &str) -> (Kind, String) {
        let bucket = &self.place.bucket;
        let details = refusal.to_string();

        match refusal.status {
            status if status.is_redirection() => (Kind::Settings, self.elsewhere(refusal)),
            // A listing of an empty prefix succeeds, so the server does not know the bucket.
            StatusCode::NOT_FOUND if self.verb == "list" => {
                let why = format!(
                    "the server does not know bucket {bucket}; check its name, and that \
                         endpoint= does not include it ({details})"
                );
                (Kind::NoBucket, why)
            }
            StatusCode::NOT_FOUND if self.verb == "write" => {
                (Kind::Other, format!("the server does not know the bucket or upload ({details})"))
            }
            StatusCode::NOT_FOUND => (Kind::NotFound, "the object does not exist".to_owned()),
            StatusCode::UNAUTHORIZED => {
                (Kind::Keys, format!("the credentials are invalid; check {keys} ({details})"))
            }
            StatusCode::FORBIDDEN => {
                let why = format!(
                    "access denied; grant the credentials permission to {} objects ({details})",
                    self.verb
                );
                (Kind::Denied, why)
            }
            StatusCode::INSUFFICIENT_STORAGE => {
                (Kind::Full, format!("the object storage is full ({details})"))
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => (
                Kind::Busy,
                format!(
                    "the server is throttling requests or unavailable; try again later \
                         ({details})"
                ),
            ),
            status if status.is_server_error() => (
                Kind::Busy,
                format!("the server reported an internal error; try again later ({details})"),
            ),
            _ if refusal.is_transient() => (
                Kind::Busy,
                format!("the server cannot serve the request now; try again later ({details})"),
            ),
            _ => (Kind::Other, format!("the server rejected the request ({details})")),
        }
    }

    fn elsewhere(&self, refusal: &Refusal) -> String {
        match &refusal.region {
            Some(region) => format!("the bucket is in another region; set region={region}"),
            None => format!(
                "the bucket is not served at this endpoint; check region= and endpoint= \
                 ({refusal})"
            ),
        }
    }
}

fn clock(refusal: &Refusal) -> String {
    let by = match refusal.ahead_s {
        Some(ahead) if ahead.abs() > 1 => {
            let size = go_text::duration::format(Duration::from_secs(ahead.unsigned_abs()));
            format!("is {size} {} the server's", if ahead > 0 { "ahead of" } else { "behind" })
        }
        _ => "differs too much from the server's".to_owned(),
    };
    format!("this machine's clock {by}; correct it, and keep it synchronized with NTP")
}

/// Finds this crate's failure among the sources of an error.
pub(crate) fn failure(error: &object_store::Error) -> Option<&SendError> {
    successors(error.source(), |&error| error.source()).find_map(|error| error.downcast_ref())
}

/// Finds the server's error response among the sources of an error.
pub(crate) fn refusal(error: &object_store::Error) -> Option<&Refusal> {
    match failure(error)? {
        SendError::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

/// Explains file system errors and malformed responses.
fn of_library(error: &object_store::Error) -> (Kind, String) {
    let inner = successors(error.source(), |&error| error.source()).last().unwrap_or(error);
    if let object_store::Error::NotFound { .. } = error {
        return (Kind::NotFound, "the object does not exist".to_owned());
    }
    let Some(io) = inner.downcast_ref::<std::io::Error>() else {
        return (Kind::Other, inner.to_string());
    };
    let text = go_text::error::system(io);
    match io.kind() {
        std::io::ErrorKind::NotFound => (Kind::NotFound, "the object does not exist".to_owned()),
        std::io::ErrorKind::PermissionDenied => {
            (Kind::Denied, format!("{text}; check that this user has access to the directory"))
        }
        std::io::ErrorKind::ReadOnlyFilesystem => {
            let advice = "add the directory to ReadWritePaths= if the systemd unit has \
                          ProtectSystem=, or mount the volume for writing";
            (Kind::Other, format!("{text}; {advice}"))
        }
        std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
            (Kind::Full, format!("{text}; free some disk space"))
        }
        _ => (Kind::Other, text),
    }
}
