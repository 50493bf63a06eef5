//! What `--auto-membership` decides from: the reports of the listed members, and a stored note.

use api::ids::MemberId;
use datadir::Note;
use futures_util::future::join_all;
use http::{Method, StatusCode};
use member_runtime::{
    handle::Handle,
    peers::client::{PeerClient, PeerRequest},
};
use repair::{
    founding::{Hold, Seen, Stage},
    member_report::{self, MemberReport, Peer},
};
use serde::{Deserialize, Serialize};

use super::peers::REPORT_LIMIT;

/// What keeps a member from serving its data. A data dir without this note has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) stage: Stage,
    pub(super) hold: Option<Hold>,
    /// Whether the process that stored `hold` had served clients as a voter.
    pub(super) had_served: bool,
}

impl Note for Standing {
    const PATH: &str = "member/oxetcd.standing";
}

impl Standing {
    pub(super) fn at(stage: Stage) -> Standing {
        Standing { stage, ..Standing::default() }
    }
}

/// Returns whether a member at the address of `listed` is connected to this one.
pub(super) fn is_connected(handle: &Handle, listed: &Peer) -> bool {
    let members: Vec<Peer> = handle.shared().membership().members().map(Peer::from).collect();
    let member = members.iter().find(|member| member.is_at(&listed.urls));
    member.is_some_and(|it| handle.status.active_since(MemberId(it.id)).is_some())
}

/// Asks these members at once. Also returns the error of each one that has sent no report.
pub(super) async fn survey(client: &PeerClient, peers: Vec<Peer>) -> (Vec<Seen>, Vec<String>) {
    let pending: Vec<_> = peers.iter().map(|peer| ask(client, peer)).collect();
    let replies = join_all(pending).await;
    let errors = replies.iter().filter_map(|reply| reply.as_ref().err().cloned()).collect();
    let seen = peers.into_iter().zip(replies).map(|(peer, it)| Seen { peer, report: it.ok() });
    (seen.collect(), errors)
}

async fn ask(client: &PeerClient, peer: &Peer) -> Result<MemberReport, String> {
    let mut failure = String::new();
    for url in &peer.urls {
        let request = PeerRequest {
            response_bytes_max: member_report::RESPONSE_BYTES_MAX,
            ..PeerRequest::new(Method::GET, url, member_report::PATH, REPORT_LIMIT)
        };
        failure = match client.send(request).await {
            Ok(response) if response.status != StatusCode::OK => response.status.to_string(),
            Ok(response) => match serde_json::from_slice(&response.body) {
                Ok(report) => return Ok(report),
                Err(error) => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
    }
    Err(format!("{}: {failure}", peer.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_notes_stay_readable() {
        for (text, stage, hold) in [
            (r#""Forming","hold":"Abandoned""#, Stage::Forming, Some(Hold::Abandoned)),
            (r#""Sealed","hold":null"#, Stage::Sealed, None),
            (r#""Formed","hold":"Removed""#, Stage::Formed, Some(Hold::Removed)),
            (r#""Formed","hold":{"Rival":"a"}"#, Stage::Formed, Some(Hold::Rival("a".into()))),
        ] {
            let text = format!(r#"{{"stage":{text},"had_served":true}}"#);
            let read: Standing = serde_json::from_str(&text).unwrap();
            assert_eq!(read, Standing { stage, hold, had_served: true });
        }
    }
}
