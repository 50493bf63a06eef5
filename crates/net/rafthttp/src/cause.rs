//! The cause of an error between two members. A member takes it from the error's type, and reports
//! it to the doctor as a code beside the text.

use std::{error::Error, io};

use api::oxetcdpb::peer_error::Code;
use http::StatusCode;
use tls::{Alert, Flaw};

use crate::{
    closed::Closure,
    exchange::{OTHER_MEMBER, RequestError},
    link::LinkError,
};

/// What an error proves. The *caller* has opened the connection to the *listener*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Refused,
    Unresolved,
    NeedsTls,
    LacksTls,
    NotPeerPort,
    ListenerCertificate(Flaw),
    CallerCertificate(Flaw),
    NoCertificate,
    /// The listener speaks TLS and rejects the caller, but only its own log has the reason.
    Rejected,
    OtherCluster,
    OtherMember,
    Incompatible,
    Removed,
    /// The listener has not applied the addition of the caller, which is normal while it joins.
    UnknownCaller,
}

/// Defines both conversions from one list, so that the compiler finds a missing cause or code.
macro_rules! codes {
    ($($code:ident = $cause:ident $(($flaw:ident))?,)*) => {
        impl Cause {
            /// Returns the code with which an error of this cause, or of none, is reported.
            pub fn code(cause: Option<Cause>) -> Code {
                match cause {
                    $(Some(Cause::$cause $((Flaw::$flaw))?) => Code::$code,)*
                    None => Code::Other,
                }
            }

            /// Interprets the code that a member has reported.
            pub fn of_code(code: Code) -> Option<Cause> {
                match code {
                    $(Code::$code => Some(Cause::$cause $((Flaw::$flaw))?),)*
                    Code::Other | Code::Unspecified => None,
                }
            }
        }
    };
}

codes! {
    Refused = Refused,
    Unresolved = Unresolved,
    NeedsTls = NeedsTls,
    LacksTls = LacksTls,
    NotPeerPort = NotPeerPort,
    NoCertificate = NoCertificate,
    Rejected = Rejected,
    OtherCluster = OtherCluster,
    OtherMember = OtherMember,
    Incompatible = Incompatible,
    Removed = Removed,
    UnknownCaller = UnknownCaller,
    ListenerUnknownCa = ListenerCertificate(UnknownCa),
    ListenerExpired = ListenerCertificate(Expired),
    ListenerKeyUsage = ListenerCertificate(KeyUsage),
    ListenerNames = ListenerCertificate(Names),
    ListenerNotAllowed = ListenerCertificate(NotAllowed),
    ListenerInvalid = ListenerCertificate(Other),
    CallerUnknownCa = CallerCertificate(UnknownCa),
    CallerExpired = CallerCertificate(Expired),
    CallerKeyUsage = CallerCertificate(KeyUsage),
    CallerNames = CallerCertificate(Names),
    CallerNotAllowed = CallerCertificate(NotAllowed),
    CallerInvalid = CallerCertificate(Other),
}

impl Cause {
    /// Interprets this member's failure to connect to a peer, or to read its response.
    pub fn of_connection(error: &(dyn Error + 'static)) -> Option<Cause> {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            // `source` would skip the error that this one wraps.
            return Cause::of_connection(error.get_ref()?);
        }
        if let Some(error) = error.downcast_ref() {
            return Cause::of_dial(error);
        }
        Alert::of(error).map(Cause::of_alert).or_else(|| Cause::of_connection(error.source()?))
    }

    fn of_dial(error: &tls::Error) -> Option<Cause> {
        match error {
            _ if error.is_refused() => Some(Cause::Refused),
            tls::Error::Dial { is_lookup: true, .. } => Some(Cause::Unresolved),
            _ if error.is_not_tls() => Some(Cause::LacksTls),
            _ => {
                let distrust = Flaw::of(error).map(Cause::ListenerCertificate);
                distrust.or_else(|| error.alert().map(Cause::of_alert))
            }
        }
    }

    fn of_alert(alert: Alert) -> Cause {
        match alert {
            Alert::UnknownCa => Cause::CallerCertificate(Flaw::UnknownCa),
            Alert::CertificateExpired => Cause::CallerCertificate(Flaw::Expired),
            Alert::CertificateRequired => Cause::NoCertificate,
            Alert::NoApplicationProtocol | Alert::Other(_) => Cause::Rejected,
        }
    }

    /// Interprets what this member's probes have shown.
    pub fn of_closure(closure: &Closure) -> Cause {
        match closure {
            Closure::NeedsTls => Cause::NeedsTls,
            Closure::LacksTls => Cause::LacksTls,
            Closure::AfterHandshake(error) => {
                Cause::of_connection(error).unwrap_or(Cause::Rejected)
            }
        }
    }

    /// Interprets this member's failed request to a peer.
    pub(crate) fn of_request(error: &RequestError) -> Option<Cause> {
        match error {
            RequestError::Exchange(error) => Cause::of_connection(error),
            RequestError::Removed => Some(Cause::Removed),
            RequestError::Incompatible => Some(Cause::Incompatible),
            RequestError::ClusterMismatch => Some(Cause::OtherCluster),
            RequestError::Precondition(body) if body == OTHER_MEMBER => Some(Cause::OtherMember),
            RequestError::Unsupported(StatusCode::NOT_FOUND) => Some(Cause::NotPeerPort),
            RequestError::NotFound(..) => Some(Cause::UnknownCaller),
            RequestError::Precondition(_)
            | RequestError::Unsupported(_)
            | RequestError::Status { .. }
            | RequestError::StreamStatus(_)
            | RequestError::Stopped => None,
        }
    }

    /// Interprets this member's failed check of a link.
    pub(crate) fn of_link(error: &LinkError) -> Option<Cause> {
        match error {
            LinkError::Exchange(error) => Cause::of_connection(error),
            LinkError::Closed(closure) => Some(Cause::of_closure(closure)),
            LinkError::OtherMember(_) => Some(Cause::OtherMember),
            LinkError::Status(_, StatusCode::NOT_FOUND) => Some(Cause::NotPeerPort),
            LinkError::Status(..) | LinkError::TimedOut => None,
        }
    }

    /// Interprets a listener's report, if it has rejected the caller's certificate. Port scanners
    /// and health checks cause the other failed handshakes too.
    pub fn of_rejection(code: Code) -> Option<Cause> {
        Cause::of_code(code).filter(|cause| matches!(cause, Cause::CallerCertificate(_)))
    }

    /// Returns whether something has responded that may well be the intended member.
    pub fn is_response(self) -> bool {
        !matches!(
            self,
            Cause::Refused | Cause::Unresolved | Cause::NotPeerPort | Cause::OtherMember
        )
    }
}

#[cfg(test)]
mod tests {
    use api::ids::MemberId;
    use rustls::AlertDescription;

    use super::*;
    use crate::{exchange::ExchangeError, url::PeerUrl};

    #[track_caller]
    fn assert_request(error: RequestError, cause: Cause) {
        assert_eq!(Cause::of_request(&error), Some(cause), "{error}");
    }

    #[track_caller]
    fn assert_connection(error: impl Error + Send + Sync + 'static, cause: Cause) {
        assert_request(ExchangeError::Io(io::Error::other(error)).into(), cause);
    }

    #[test]
    fn each_code_has_a_cause_of_its_own() {
        for code in (1..).map_while(|number| Code::try_from(number).ok()) {
            assert_eq!(Cause::code(Cause::of_code(code)), code);
        }
    }

    #[test]
    fn words_that_a_peer_or_a_name_server_chooses_prove_no_cause() {
        assert_eq!(Cause::of_request(&RequestError::of_precondition(b"x509: expired")), None);

        let lookup = tls::Error::Dial {
            address: "peer:2380".to_owned(),
            reason: "lookup peer on 127.0.0.1:53: connection refused".to_owned(),
            kind: None,
            is_refused: false,
            is_lookup: true,
        };
        assert_eq!(Cause::of_connection(&lookup), Some(Cause::Unresolved));
    }

    #[test]
    fn each_refusal_of_a_peer_is_recognized() {
        assert_request(RequestError::ClusterMismatch, Cause::OtherCluster);
        assert_request(RequestError::Incompatible, Cause::Incompatible);
        assert_request(RequestError::Removed, Cause::Removed);
        assert_request(RequestError::NotFound(MemberId(1), MemberId(2)), Cause::UnknownCaller);
        assert_request(RequestError::of_precondition(OTHER_MEMBER.as_bytes()), Cause::OtherMember);
        assert_request(RequestError::Unsupported(StatusCode::NOT_FOUND), Cause::NotPeerPort);

        let url: PeerUrl = "http://127.0.0.1:1".parse().unwrap();
        for (error, cause) in [
            (LinkError::OtherMember(url.clone()), Cause::OtherMember),
            (LinkError::Status(url, StatusCode::NOT_FOUND), Cause::NotPeerPort),
        ] {
            assert_eq!(Cause::of_link(&error), Some(cause));
        }
        assert_eq!(Cause::of_link(&LinkError::TimedOut), None);
    }

    #[test]
    fn each_result_of_probing_a_closed_connection_is_recognized() {
        let alert = rustls::Error::AlertReceived(AlertDescription::CertificateRequired);
        for (closure, cause) in [
            (Closure::NeedsTls, Cause::NeedsTls),
            (Closure::LacksTls, Cause::LacksTls),
            (Closure::AfterHandshake(ExchangeError::TimedOut), Cause::Rejected),
            (Closure::AfterHandshake(io::Error::other(alert).into()), Cause::NoCertificate),
        ] {
            assert_eq!(Cause::of_closure(&closure), cause);
        }
    }

    #[test]
    fn an_alert_is_recognized_during_and_after_the_handshake() {
        for (alert, cause) in [
            (AlertDescription::UnknownCA, Cause::CallerCertificate(Flaw::UnknownCa)),
            (AlertDescription::CertificateExpired, Cause::CallerCertificate(Flaw::Expired)),
            (AlertDescription::CertificateRequired, Cause::NoCertificate),
            (AlertDescription::BadCertificate, Cause::Rejected),
        ] {
            let error = rustls::Error::AlertReceived(alert);
            assert_connection(tls::Error::Handshake(error.clone()), cause);
            assert_connection(error, cause);
        }
    }

    #[tokio::test]
    async fn a_failure_to_connect_is_recognized() {
        let port = test_ports::reserve().unwrap().port();
        let connector = tls::Connector::plain(&tls::ClientOptions::default());
        let refused = connector.connect(tls::Scheme::Plain, "127.0.0.1", port).await;
        assert_connection(refused.err().unwrap(), Cause::Refused);

        let unresolved = tls::Error::Dial {
            address: "peer:2380".to_owned(),
            reason: tls::LookupError::NoSuchHost { host: "peer".to_owned(), server: None }
                .to_string(),
            kind: None,
            is_refused: false,
            is_lookup: true,
        };
        assert_connection(unresolved, Cause::Unresolved);

        let plain = rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType);
        assert_connection(tls::Error::Handshake(plain), Cause::LacksTls);

        let foreign = tls::Error::Handshake(rustls::CertificateError::UnknownIssuer.into());
        assert_connection(foreign, Cause::ListenerCertificate(Flaw::UnknownCa));
    }
}
