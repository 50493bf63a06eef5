//! The failures of a request, and the parsing of error responses.

use std::{borrow::Cow, error::Error as _, time::Duration};

use go_text::moment;
use http::{HeaderMap, StatusCode, Uri, response::Parts};
use http_body_util::BodyExt as _;
use jiff::Timestamp;
use object_store::client::{HttpError, HttpErrorKind};

use super::{clock::ServerClock, pool::ResponseBody};

/// How much of an error response is read.
const TEXT_MAX_BYTES: usize = 64 << 10;

/// Why a request failed. It is the innermost source of the library's error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) enum SendError {
    /// The server responded with an error.
    Refused(Refusal),
    /// There was no connection.
    Unreached(String),
    /// The TLS handshake failed.
    Certificate(String),
    /// The connection ended too early.
    Cut(String),
    /// The request made no progress for this long.
    #[error("no response within {}", go_text::duration::format(*.0))]
    Stalled(Duration),
    /// The server reported success, but its response cannot be used.
    Invalid(String),
    /// Credentials are not available. The text includes advice.
    Keys(String),
}

impl From<hyper::Error> for SendError {
    fn from(error: hyper::Error) -> SendError {
        let reason = error.source().unwrap_or(&error);
        SendError::Cut(format!("the connection was interrupted: {reason}"))
    }
}

impl SendError {
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            SendError::Refused(refusal) => refusal.is_transient(),
            SendError::Cut(_) | SendError::Unreached(_) | SendError::Stalled(_) => true,
            SendError::Certificate(_) | SendError::Invalid(_) | SendError::Keys(_) => false,
        }
    }
}

impl From<SendError> for HttpError {
    fn from(failure: SendError) -> HttpError {
        HttpError::new(HttpErrorKind::Unknown, failure)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{status}{}{code}{}{message}", if code.is_empty() { "" } else { ", " }, if message.is_empty() { "" } else { ": " })]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    /// The error code, such as `NoSuchBucket`; may be empty.
    pub(crate) code: String,
    pub(crate) message: String,
    /// The bucket's region, if the response names it.
    pub(crate) region: Option<String>,
    /// By how many seconds this machine's clock is ahead of the server's.
    pub(crate) ahead_s: Option<i64>,
    /// Whether the request was forbidden after its SAS token had expired by the server's clock.
    pub(crate) has_expired_sas: bool,
}

/// Returns the Unix time at which the SAS token in a URI expires. It may omit the seconds, or the
/// whole time of day.
fn sas_expiry(uri: &Uri) -> Option<i64> {
    let mut parameters = url::form_urlencoded::parse(uri.query()?.as_bytes());
    let (_, end) = parameters.find(|(name, _)| name == "se")?;
    let forms = [end.to_string(), end.replace('Z', ":00Z"), format!("{end}T00:00:00Z")];
    let nanos = forms.iter().find_map(|form| moment::parse(form))?;
    Some(Timestamp::from_nanosecond(nanos).ok()?.as_second())
}

impl Refusal {
    pub(super) async fn read(uri: &Uri, head: &Parts, mut body: ResponseBody) -> Refusal {
        let mut text = Vec::new();
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else { continue };
            text.extend_from_slice(&data[..data.len().min(TEXT_MAX_BYTES - text.len())]);
            if text.len() == TEXT_MAX_BYTES {
                break;
            }
        }
        let refusal = Refusal::new(head.status, &head.headers, &String::from_utf8_lossy(&text));

        let now = Timestamp::now().as_second() - refusal.ahead_s.unwrap_or(0);
        let has_expired_sas =
            head.status == StatusCode::FORBIDDEN && sas_expiry(uri).is_some_and(|end| end <= now);
        Refusal { has_expired_sas, ..refusal }
    }

    pub(crate) fn new(status: StatusCode, headers: &HeaderMap, text: &str) -> Refusal {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let code = element(text, "Code").or_else(|| header("x-ms-error-code").map(Cow::from));
        let region = header("x-amz-bucket-region").map(Cow::from);
        let region = region.or_else(|| element(text, "Region"));
        // Proxies send plain text. HTML pages are not worth showing.
        let plain = || Some(Cow::from(text)).filter(|text| !text.trim_start().starts_with('<'));
        let message = element(text, "Message").or_else(plain);
        Refusal {
            status,
            code: printable(&code.unwrap_or_default()),
            message: printable(&message.unwrap_or_default()),
            region: region.map(|region| printable(&region)).filter(|region| !region.is_empty()),
            ahead_s: ServerClock::of(headers).map(|clock| clock.ahead_ms / 1000),
            has_expired_sas: false,
        }
    }

    /// Returns the error inside Azure's response to a batch of one request, if there is one.
    pub(super) fn in_batch(body: &str) -> Option<Refusal> {
        let (_, response) = body.split_once("HTTP/1.1 ")?;
        let status: StatusCode = response.get(..3)?.parse().ok()?;
        let (head, text) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
        let headers = head.lines().filter_map(|line| {
            let (name, value) = line.split_once(':')?;
            Some((name.parse::<http::HeaderName>().ok()?, value.trim().parse().ok()?))
        });
        let text = text.split("--batchresponse").next().unwrap_or_default();
        (!status.is_success()).then(|| Refusal::new(status, &headers.collect(), text))
    }

    /// Whether the request may succeed if it is sent again. Amazon reports some such failures with
    /// status 400 or 200, and passes on those of its key service with the prefix `KMS.`.
    pub(crate) fn is_transient(&self) -> bool {
        const CODES: [&str; 10] = [
            "BandwidthLimitExceeded",
            "IDPCommunicationError",
            "InternalError",
            "LimitExceeded",
            "PriorRequestNotComplete",
            "RequestLimitExceeded",
            "RequestTimeout",
            "ServiceUnavailable",
            "SlowDown",
            "TooManyRequests",
        ];
        let code = self.code.trim_start_matches("KMS.").trim_end_matches("Exception");
        let is_named = CODES.contains(&code) || code.contains("Throttl");

        let busy = [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT];
        let never = [StatusCode::NOT_IMPLEMENTED, StatusCode::INSUFFICIENT_STORAGE];
        let status = self.status;
        is_named || busy.contains(&status) || status.is_server_error() && !never.contains(&status)
    }

    /// Whether this may be how S3 rejects an upload without a checksum where Object Lock applies.
    pub(crate) fn may_need_checksum(&self) -> bool {
        self.status == StatusCode::BAD_REQUEST
            && (self.code == "InvalidRequest" || self.names_checksum())
    }

    pub(crate) fn names_checksum(&self) -> bool {
        let text = format!("{} {}", self.code, self.message).to_lowercase();
        text.contains("md5") || text.contains("checksum")
    }

    pub(crate) fn lacks_conditions(&self) -> bool {
        self.status == StatusCode::NOT_IMPLEMENTED || self.code == "NotImplemented"
    }

    /// Whether an object of this name is there, or is being written at this moment.
    pub(crate) fn is_taken(&self) -> bool {
        let taken = [StatusCode::PRECONDITION_FAILED, StatusCode::CONFLICT];
        taken.contains(&self.status) && !self.is_locked()
    }

    /// Whether object lock, a legal hold or a retention policy keeps the object.
    pub(crate) fn is_locked(&self) -> bool {
        const CODES: [&str; 5] = [
            "ObjectLocked",
            "BlobImmutableDueToPolicy",
            "BlobImmutableDueToLegalHold",
            "ObjectUnderActiveHold",
            "RetentionPolicyNotMet",
        ];
        let message = self.message.to_lowercase();
        let words = ["object lock", "worm protected", "retention policy", "legal hold"];
        // The demand for a checksum mentions Object Lock too.
        let is_named = words.iter().any(|word| message.contains(word)) && !self.names_checksum();
        is_named || CODES.contains(&self.code.as_str())
    }
}

/// Returns the text of the first XML element with this name.
fn element<'a>(text: &'a str, name: &str) -> Option<Cow<'a, str>> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    let (inner, _) = rest.split_once("</")?;
    if !inner.contains('&') {
        return Some(Cow::from(inner));
    }
    let plain = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    Some(Cow::from(plain.iter().fold(inner.to_owned(), |text, (from, to)| text.replace(from, to))))
}

/// Reduces a text from the server to one short line.
fn printable(text: &str) -> String {
    const LETTERS_MAX: usize = 300;
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.chars().filter(|letter| !letter.is_control()).take(LETTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_and_message_are_read_from_the_response() {
        let text = "<?xml version=\"1.0\"?><Error><Code>NoSuchBucket</Code><Message>The \
                    bucket &lt;b&gt;\n does not exist</Message></Error>";
        let refusal = Refusal::new(StatusCode::NOT_FOUND, &HeaderMap::new(), text);
        assert_eq!(
            refusal.to_string(),
            "404 Not Found, NoSuchBucket: The bucket <b> does not exist"
        );
        let refusal = Refusal::new(StatusCode::FORBIDDEN, &HeaderMap::new(), "<html>");
        assert_eq!(refusal.to_string(), "403 Forbidden");
    }

    #[test]
    fn locked_objects_are_distinguished_from_denied_access() {
        let locked = |code: &str, message: &str| {
            let text = format!("<Code>{code}</Code><Message>{message}</Message>");
            Refusal::new(StatusCode::FORBIDDEN, &HeaderMap::new(), &text).is_locked()
        };
        let amazons = "Access Denied because object protected by object lock.";
        assert!(locked("AccessDenied", amazons));
        assert!(locked("BlobImmutableDueToPolicy", ""));
        assert!(!locked("AccessDenied", "Access Denied"));
    }
}
