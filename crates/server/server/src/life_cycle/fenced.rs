//! Detects that another cluster has replaced this member's, and explains what to do about it.

use api::ids::ClusterId;
use datadir::{DataDir, Superseded, shell_word};
use member_runtime::peers::client::PeerClient;
use repair::{
    fence::{are_twins, yields_to},
    loss::Loss,
    member_report::MemberReport,
};

use super::peers::{self, Reply};

/// Returns the cluster that `own` must yield to, if one of the members that replied from `urls` belongs to it.
pub(super) async fn find(
    client: &PeerClient,
    own: &MemberReport,
    urls: &[String],
    replies: &[Reply],
) -> Option<Superseded> {
    for (url, reply) in urls.iter().zip(replies) {
        match reply {
            Reply::Report(other) if yields_to(own, other) => return Some(Superseded::of(other)),
            Reply::Unsupported => {
                if let Some(by) = peers::etcd_successor(client, url, ClusterId(own.cluster)).await {
                    return Some(Superseded { by: by.0, ..Superseded::default() });
                }
            }
            Reply::Report(_) | Reply::Silent => {}
        }
    }
    None
}

/// Describes two clusters that were recovered from the same one, of which `winner` continues.
pub(super) fn twins(loser: u64, winner: u64) -> String {
    format!(
        "split brain: clusters {0} and {1} were recovered from the same cluster independently; {0} \
         stops and keeps its data, and {1} continues; restart the clients of {0}, which may have \
         seen higher revisions",
        ClusterId(loser),
        ClusterId(winner)
    )
}

/// Describes what has happened to a fenced member's cluster.
pub(super) fn cause(own: &MemberReport, mark: &Superseded) -> String {
    let removed = mark.recoveries.iter().map(|recovery| recovery.from).collect();
    let winner = MemberReport {
        cluster: mark.by,
        recoveries: mark.recoveries.clone(),
        removed,
        ..MemberReport::default()
    };
    match are_twins(own, &winner) {
        true => twins(own.cluster, mark.by),
        false => format!(
            "this member's cluster was recovered without it and now has the ID {}",
            ClusterId(mark.by)
        ),
    }
}

/// Explains why a fenced member does not start, and gives the commands that resolve it.
pub(super) fn refusal(dir: &DataDir, own: &MemberReport, mark: &Superseded, loss: Loss) -> String {
    let endpoints = match &mark.client_urls[..] {
        [] => String::new(),
        urls => format!(" --endpoints {}", shell_word(&urls.join(","))),
    };
    let cause = cause(own, mark);
    if loss.is_none() {
        return format!(
            "{cause}; to rejoin, run `{}{endpoints}`, which keeps a copy of the old data",
            dir.command("rebuild --replace")
        );
    }
    format!(
        "{cause}; this member {loss}, so it does not rejoin automatically. To list them, run `{}`. \
         To rejoin without them, run `{}{endpoints}`, which keeps a copy of the old data. To continue \
         with this member's data instead and stop cluster {}, run `{}`",
        dir.command("lost-writes"),
        dir.command("rebuild --replace --discard-writes"),
        ClusterId(mark.by),
        dir.command(&format!("recover --overrule {}", ClusterId(mark.by))),
    )
}
