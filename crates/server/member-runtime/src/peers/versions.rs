//! The rules for versions: which cluster version to set, which downgrades are allowed, and when a
//! downgrade is complete.

use api::{
    release::{self, Capability},
    version::{self, Syntax},
};
use membership::{Downgrade, Version};
use thiserror::Error;

/// The target of the current downgrade cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("invalid downgrade target")]
pub struct InvalidTarget;

/// The oldest release of etcd that this one can be downgraded to.
pub const OLDEST_TARGET: Version = Capability::Rollback.oldest();

/// Returns the etcd version that this release implements.
pub fn server() -> Version {
    Version::parse(version::SERVER).expect("the release names a version")
}

/// Returns the lowest server version, or `None` if any is unknown.
pub fn lowest(servers: impl IntoIterator<Item = Option<Version>>) -> Option<Version> {
    servers.into_iter().collect::<Option<Vec<Version>>>()?.into_iter().min()
}

/// Returns the cluster version to set, or `None` to keep the current one. `lowest` is the lowest
/// server version, if all are known.
pub fn cluster_version(
    current: Option<Version>,
    lowest: Option<Version>,
    downgrade: &Downgrade,
) -> Result<Option<Version>, InvalidTarget> {
    let Some(current) = current else {
        return Ok(Some(lowest.unwrap_or(release::MINIMUM).minor_only()));
    };
    let Some(lowest) = lowest else { return Ok(None) };

    if downgrade.enabled {
        let target = Version::parse(&downgrade.target_version).ok_or(InvalidTarget)?;
        if target == current {
            return Ok(None);
        }

        // A member may already run the target version, such as this release in a newer cluster.
        let is_own = lowest.minor_only() == release::OWN;
        let oldest = if is_own { Some(OLDEST_TARGET) } else { below(lowest) };
        // The target was one below the cluster version when it was checked, but the version may
        // have risen since. It then falls in several steps.
        let next = below(current).filter(|next| target <= *next && Some(target) >= oldest);
        return next.map(Some).ok_or(InvalidTarget);
    }

    let lowest = lowest.minor_only();
    let rises = current < lowest && current.major == lowest.major;
    Ok(rises.then_some(lowest))
}

/// Returns the previous minor version, or `None` for X.0.
pub fn below(version: Version) -> Option<Version> {
    let minor = version.minor.checked_sub(1)?;
    Some(Version { minor, ..version.minor_only() })
}

/// Returns whether every member runs the version `target`.
pub fn is_complete(target: Version, servers: impl IntoIterator<Item = Option<Version>>) -> bool {
    let target = target.minor_only();
    servers.into_iter().all(|server| server.is_some_and(|server| server.minor_only() == target))
}

/// Parses the version in a downgrade request as a cluster version.
pub fn parse_target(text: &str) -> Option<Version> {
    Version::parse_as(text, Syntax::Downgrade).ok().map(Version::minor_only)
}

/// Returns whether this release may join a cluster whose members report these cluster versions. At
/// least one must be known, and each must be in the supported range. During a downgrade to this
/// release, each must be exactly one minor version above it.
pub(crate) fn may_join(
    clusters: impl IntoIterator<Item = Option<Version>>,
    downgrading: bool,
) -> bool {
    let own = release::OWN;
    let (lowest, highest) = match downgrading {
        true => {
            let above = Version { minor: own.minor + 1, ..own };
            (above, above)
        }
        false => (release::MINIMUM, release::NEWEST_CLUSTER),
    };
    let mut known = clusters.into_iter().flatten().peekable();
    known.peek().is_some() && known.all(|version| lowest <= version && version <= highest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v(text: &str) -> Version {
        Version::parse(text).expect("a version")
    }

    fn enabled(target: &str) -> Downgrade {
        Downgrade { enabled: true, target_version: target.into() }
    }

    #[test]
    fn the_first_cluster_version_is_the_lowest_known() {
        let decide = |lowest| cluster_version(None, lowest, &Downgrade::default());
        assert_eq!(decide(Some(v("3.5.30"))), Ok(Some(v("3.5.0"))));
        assert_eq!(decide(Some(v("3.7.1"))), Ok(Some(v("3.7.0"))));
        assert_eq!(decide(None), Ok(Some(v("3.0.0"))));
    }

    #[test]
    fn the_version_rises_when_all_members_have_risen() {
        let decide = |current, lowest: Option<&str>| {
            cluster_version(Some(v(current)), lowest.map(v), &Downgrade::default())
        };
        assert_eq!(decide("3.0.0", Some("3.7.1")), Ok(Some(v("3.7.0"))));
        assert_eq!(decide("3.5.0", Some("3.6.4")), Ok(Some(v("3.6.0"))));
        assert_eq!(decide("3.5.0", None), Ok(None));
        assert_eq!(decide("3.7.0", Some("3.7.1")), Ok(None), "the patch does not count");
        assert_eq!(decide("3.7.0", Some("3.6.4")), Ok(None), "it does not fall of itself");
        assert_eq!(decide("3.7.0", Some("4.0.0")), Ok(None));
    }

    #[test]
    fn a_downgrade_lowers_by_one_minor() {
        let decide = |current, lowest: Option<&str>, target| {
            cluster_version(Some(v(current)), lowest.map(v), &enabled(target))
        };
        assert_eq!(decide("3.7.0", Some("3.7.1"), "3.6.0"), Ok(Some(v("3.6.0"))));
        assert_eq!(decide("3.6.0", Some("3.6.9"), "3.6.0"), Ok(None), "done");
        assert_eq!(decide("3.6.0", Some("3.7.1"), "3.5.0"), Ok(Some(v("3.5.0"))));
        assert_eq!(decide("3.7.0", None, "3.6.0"), Ok(None));
        assert_eq!(decide("3.7.0", Some("3.7.1"), "3.5.0"), Ok(Some(v("3.6.0"))));
        assert_eq!(decide("3.7.0", Some("3.7.1"), "3.4.0"), Err(InvalidTarget));
        assert_eq!(decide("3.5.0", Some("3.7.1"), "3.6.0"), Err(InvalidTarget));
        assert_eq!(decide("3.7.0", Some("3.8.0"), "3.6.0"), Err(InvalidTarget));
        assert_eq!(decide("3.8.0", Some("3.7.1"), "3.7.0"), Ok(Some(v("3.7.0"))));
        assert_eq!(decide("3.7.0", Some("3.7.1"), "x"), Err(InvalidTarget));
    }

    #[test]
    fn a_downgrade_is_complete_when_all_members_run_the_target() {
        let servers = |list: &[&str]| list.iter().map(|s| Version::parse(s)).collect::<Vec<_>>();
        assert!(is_complete(v("3.6.0"), servers(&["3.6.1", "3.6.12"])));
        assert!(!is_complete(v("3.6.0"), servers(&["3.6.1", "3.7.1"])));
        assert!(!is_complete(v("3.6.0"), servers(&["3.6.1", "unknown"])));
    }

    #[test]
    fn versions_are_parsed_and_compared() {
        assert_eq!(parse_target("3.6"), Some(v("3.6.0")));
        assert_eq!(parse_target("3.6.4"), Some(v("3.6.0")));
        assert_eq!(parse_target("3.06.0-rc.1+x"), Some(v("3.6.0")));
        for bad in
            ["", "3", "3.6.0.1", "v3.6", "3.6-rc", "3.-6", "3.6.0-_", "99999999999999999999.1"]
        {
            assert_eq!(parse_target(bad), None, "{bad}");
        }
        assert_eq!(below(v("3.7.1")), Some(v("3.6.0")));
        assert_eq!(below(v("4.0.0")), None);
        assert_eq!(lowest([Some(v("3.7.1")), Some(v("3.5.2"))]), Some(v("3.5.2")));
        assert_eq!(lowest([Some(v("3.7.1")), None]), None);
    }

    #[test]
    fn versions_decide_whether_a_member_may_join() {
        let clusters = |list: &[&str]| list.iter().map(|s| Version::parse(s)).collect::<Vec<_>>();
        assert!(may_join(clusters(&["3.5.0", "3.7.0"]), false));
        assert!(may_join(clusters(&["not_decided", "3.7.0"]), false));
        assert!(!may_join(clusters(&["not_decided"]), false));
        assert!(!may_join(clusters(&[]), false));
        assert!(may_join(clusters(&["3.8.0"]), false));
        assert!(!may_join(clusters(&["3.9.0"]), false));
        assert!(!may_join(clusters(&["2.3.0"]), false));
        assert!(may_join(clusters(&["3.8.0"]), true));
        assert!(!may_join(clusters(&["3.7.0"]), true));
    }
}
