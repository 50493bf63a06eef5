//! Warns if the cluster flags contradict the stored membership, which takes precedence over them.

use std::time::Duration;

use member_runtime::handle::Handle;

/// How long the member may take to catch up. A wrong peer URL can be the reason why it never does.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Logs each contradiction once.
pub(crate) async fn warn(handle: Handle) {
    let setup = &handle.monitoring.setup;
    let _late = tokio::time::timeout(CATCH_UP, handle.progress().wait_ready()).await;
    let conflict = setup.peer_url_conflict(&handle.shared().membership(), handle.member());
    if let Some([advertised, stored]) = conflict {
        conditions::raise!(
            WARN, PEER_URLS[""],
            "local-member-id" = %handle.member(),
            "advertised-peer-urls" = advertised,
            "stored-peer-urls" = stored,
            "--initial-advertise-peer-urls differs from the peer URLs in the membership, which \
             other members use; run `etcdctl doctor` for the command that updates them, or if \
             the cluster has no quorum, restart this member with its former peer URLs"
        );
    }
    handle.progress().wait_ready().await;
    let absent = setup.absent(&handle.shared().membership());
    if !absent.is_empty() {
        let names: Vec<_> = absent.into_iter().map(|member| member.name).collect();
        conditions::raise!(
            WARN,
            MISSING_MEMBERS[""],
            "missing-members" = names.join(","),
            "--initial-cluster lists members that never belonged to this cluster, and the flag is \
             ignored; if each member was restored without the cluster flags, each is now a \
             separate cluster; run `etcdctl doctor`"
        );
    }
}
