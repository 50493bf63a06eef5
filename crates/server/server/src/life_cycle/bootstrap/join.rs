//! The first start of a member that was added to a running cluster. It learns its ID from the other
//! members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use membership::{Member, Membership};

use super::{Identity, check_learners, urls_of_others};
use member_runtime::peers::client::PeerClient;

use crate::settings::Settings;

/// The timeout for fetching the member list from each peer URL.
const FETCH: Duration = Duration::from_secs(10);

/// Fetches the member list, and finds this member in it by its peer URLs.
pub(super) async fn identify(settings: &Settings, client: &PeerClient) -> Result<Identity> {
    settings.config.verify_join().map_err(|error| anyhow!(error))?;
    ensure!(
        settings.config.discovery().endpoints.is_empty(),
        "discovery URL should not be set when joining existing initial cluster"
    );

    let local = Membership::from_initial_cluster(
        settings.config.initial_cluster(),
        settings.config.initial_cluster_token(),
        settings.learners_max,
    )?;
    let (matched, remotes) = find_self(settings, client, local).await?;
    let cluster = matched.cluster_id;
    let own = matched
        .member_by_name(settings.config.name())
        .context("--initial-cluster does not list this member")?;

    let members: Vec<_> = matched.members().cloned().collect();
    // The cluster may lack a quorum until this member runs, so the timeout is shorter than etcd's.
    let limit = Duration::from_secs(1) + settings.limits.election_timeout;
    ensure!(
        client.is_compatible(&members, own.id, limit).await,
        "incompatible with current running cluster"
    );
    check_learners(settings, remotes.iter())?;

    tracing::info!("local-member-id" = %own.id, "cluster-id" = %cluster, "starting local member");
    Ok(Identity { member: own.id, cluster, remotes, founders: Vec::new() })
}

/// Asks each peer for the member list until one matches `--initial-cluster`. etcd uses the first
/// response, but a peer that is slow or has just joined may not know this member yet. Returns the
/// members from the flag with their real IDs, and the peer's list.
async fn find_self(
    settings: &Settings,
    client: &PeerClient,
    local: Membership,
) -> Result<(Membership, Vec<Member>)> {
    let mut failure = None;
    let mut deadline = None;

    for url in urls_of_others(local.members(), settings.config.name()) {
        let Some((cluster, remotes)) = client.cluster_of(&[url], FETCH).await else { continue };
        let existing = Membership::from_members(cluster, settings.learners_max, remotes.clone());
        let shown = describe(&existing);

        let local = local.clone();
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + config::RESOLVE_FOR);
        let same = move |a: &[String], b: &[String]| config::same_addresses(a, b, deadline);
        let matched = executor::blocking(move || local.with_ids_of(&existing, same));

        match matched.await.context("failed to compare the peer URLs")? {
            Ok(matched) => return Ok((matched, remotes)),
            Err(error) => {
                let error = anyhow!("error validating peerURLs {shown}: {error}");
                tracing::warn!(%error, "a peer's member list does not match --initial-cluster");
                failure.get_or_insert(error);
            }
        }
    }

    Err(failure.unwrap_or_else(|| {
        let reason = "could not retrieve cluster information from the given URLs";
        anyhow!("cannot fetch cluster info from peer urls: {reason}")
    }))
}

/// Formats a cluster as etcd does in its errors.
fn describe(cluster: &Membership) -> String {
    let members: Vec<String> = cluster
        .members()
        .map(|member| {
            let id = member.id;
            let name = &member.name;
            let learner = member.is_learner;
            let peers = member.peer_urls.join(" ");
            let clients = member.client_urls.join(" ");
            format!(
                "&{{ID:{id} RaftAttributes:{{PeerURLs:[{peers}] IsLearner:{learner}}} \
                 Attributes:{{Name:{name} ClientURLs:[{clients}]}}}}"
            )
        })
        .collect();
    format!(
        "{{ClusterID:{} Members:[{}] RemovedMemberIDs:[]}}",
        cluster.cluster_id,
        members.join(" ")
    )
}
