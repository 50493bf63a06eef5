//! Applies the entries that members propose about the cluster: its version, member attributes and
//! downgrades.

use api::{
    etcdserverpb::InternalRaftRequest,
    ids::MemberId,
    membershippb::{
        ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
    },
    release,
};
use membership::{AttributesOutcome, Downgrade, Version};

use crate::{Effect, Response, Shared, outcome::Effects, v2};

/// Sets the cluster version.
///
/// # Panics
/// If the version is invalid or newer than this release.
pub(crate) fn set_version(
    shared: &Shared,
    request: &ClusterVersionSetRequest,
    out: &mut Effects,
) -> Response {
    let version = Version::parse(&request.ver)
        .unwrap_or_else(|| panic!("apply: it sets an invalid cluster version {:?}", request.ver));
    assert_not_older_than(version);
    let mut membership = shared.membership_mut();
    let last = membership.cluster_version();
    membership.set_version(version, &mut out.ops);
    v2::cluster_changed(shared, "/0/version", out);
    out.effects.push(Effect::ClusterVersion { version, last });
    Response::Empty
}

/// Fails if the request sets a cluster version that is invalid or newer than this release.
pub(crate) fn check_version(request: &InternalRaftRequest) -> Result<(), String> {
    let Some(set) = &request.cluster_version_set else { return Ok(()) };
    match Version::parse(&set.ver) {
        None => Err(format!("it sets an invalid cluster version {:?}", set.ver)),
        Some(version) if is_older_than(version) => {
            Err(format!("it sets cluster version {version}, which needs a newer release of oxetcd"))
        }
        Some(_) => Ok(()),
    }
}

/// Sets a member's name and client URLs. A removed or unknown member is ignored.
pub(crate) fn set_attributes(
    shared: &Shared,
    request: ClusterMemberAttrSetRequest,
    out: &mut Effects,
) -> Response {
    let attributes = request.member_attributes.unwrap_or_default();
    let id = MemberId(request.member_id);
    let mut membership = shared.membership_mut();
    let outcome =
        membership.set_attributes(id, &attributes.name, &attributes.client_urls, &mut out.ops);
    if outcome == AttributesOutcome::Updated {
        v2::cluster_changed(shared, &format!("/0/members/{id}/attributes"), out);
    }
    Response::Empty
}

/// Starts or ends a downgrade.
pub(crate) fn set_downgrade(
    shared: &Shared,
    request: DowngradeInfoSetRequest,
    out: &mut Effects,
) -> Response {
    let downgrade = match request.enabled {
        true => Downgrade { enabled: true, target_version: request.ver },
        false => Downgrade::default(),
    };
    shared.membership_mut().set_downgrade(downgrade, &mut out.ops);
    Response::Empty
}

/// Whether this release is too old for a cluster of this version.
pub(crate) fn is_older_than(cluster: Version) -> bool {
    release::NEWEST_CLUSTER < cluster
}

fn assert_not_older_than(cluster: Version) {
    assert!(
        !is_older_than(cluster),
        "invalid downgrade; server version is lower than determined cluster version"
    );
}
