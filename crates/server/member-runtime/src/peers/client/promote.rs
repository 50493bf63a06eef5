//! The requests that a follower sends to the leader in order to promote a learner.

use std::time::Duration;

use api::{error::Error, ids::MemberId};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use membership::Member;

use super::{PeerClient, PeerRequest, PeerResponse};
use crate::common::RpcError;

/// The peer route at which an oxetcd leader reports whether the learner whose ID follows has caught
/// up.
pub const IN_SYNC: &str = "/members/in-sync/";

/// The outcome of a promotion that was forwarded to the leader.
#[derive(Debug)]
pub enum Promotion {
    /// The learner was promoted. This is the new member list.
    Done(Vec<Member>),
    /// The learner has caught up, and the follower may propose its promotion.
    InSync,
    /// The leader runs etcd, which lacks [`IN_SYNC`], and cannot report on a learner.
    Unsupported,
    /// No response arrived from this URL.
    Unreachable(String),
    /// The leader rejected the promotion, and a retry would not help.
    Refused(RpcError),
    /// The member is not the leader, or failed for an unknown reason.
    Retry(String),
}

impl PeerClient {
    /// Asks the member at `url` to promote `id`, with the original caller's `token`.
    pub async fn promote(
        &self,
        url: &str,
        id: MemberId,
        token: Option<&HeaderValue>,
        limit: Duration,
    ) -> Promotion {
        let mut headers = HeaderMap::new();
        if let Some(token) = token {
            headers.insert(header::AUTHORIZATION, token.clone());
        }
        let path = format!("/members/promote/{}", id.0);
        match self
            .send(PeerRequest { headers, ..PeerRequest::new(Method::POST, url, &path, limit) })
            .await
        {
            Ok(response) => read(&response),
            Err(error) => Promotion::Unreachable(error.to_string()),
        }
    }

    /// Asks the leader at `url` whether the learner `id` has caught up.
    pub async fn check_learner(&self, url: &str, id: MemberId, limit: Duration) -> Promotion {
        let path = format!("{IN_SYNC}{}", id.0);
        match self.send(PeerRequest::new(Method::GET, url, &path, limit)).await {
            Ok(response) if response.status == StatusCode::NO_CONTENT => Promotion::InSync,
            Ok(response) if response.text().starts_with("404 page not found") => {
                Promotion::Unsupported
            }
            Ok(response) => read(&response),
            Err(error) => Promotion::Unreachable(error.to_string()),
        }
    }
}

/// Decodes the leader's response. Several errors share a status, and differ only in their text.
fn read(response: &PeerResponse) -> Promotion {
    use Error::{LearnerNotReady, MemberNotLearner, NotEnoughStartedMembers};
    let refused = |error: Error| Promotion::Refused(error.into());
    let text = response.text();
    match (response.status, Error::at_end_of(&text)) {
        (StatusCode::OK, _) => match membership::members_from_json(&response.body) {
            Ok(members) => Promotion::Done(members),
            Err(error) => Promotion::Retry(error.to_string()),
        },
        (StatusCode::NOT_FOUND, _) => refused(Error::MemberNotFound),
        (
            StatusCode::PRECONDITION_FAILED,
            Some(error @ (LearnerNotReady | MemberNotLearner | NotEnoughStartedMembers)),
        ) => refused(error),
        _ => Promotion::Retry(format!("member promote: unknown error({text})")),
    }
}

/// The peer route's error for a member that is not a learner.
pub const NOT_LEARNER: &str = "membership: can only promote a learner member";

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(status: u16, body: &str) -> Promotion {
        let status = StatusCode::from_u16(status).unwrap();
        let body = bytes::Bytes::copy_from_slice(body.as_bytes());
        read(&PeerResponse { status, headers: HeaderMap::new(), body })
    }

    #[test]
    fn responses_are_classified_by_status_and_text() {
        let Promotion::Done(members) = read_text(200, r#"[{"id":7,"peerURLs":["http://a:1"]}]"#)
        else {
            panic!("a list of members is success")
        };
        assert_eq!(members[0].id, MemberId(7));
        let refusal = |status, body: &str| match read_text(status, body) {
            Promotion::Refused(failure) => failure.message().to_owned(),
            other => panic!("{other:?}"),
        };
        assert_eq!(refusal(404, ""), Error::MemberNotFound.message());
        assert_eq!(refusal(412, &format!("{NOT_LEARNER}\n")), Error::MemberNotLearner.message());
        let not_ready = Error::LearnerNotReady.message();
        assert_eq!(refusal(412, &format!("{not_ready}\n")), not_ready);
        for (status, body) in [(412, "other"), (500, "Internal"), (200, "{}"), (200, "[1]")] {
            assert!(matches!(read_text(status, body), Promotion::Retry(_)), "{status} {body}");
        }
    }
}
