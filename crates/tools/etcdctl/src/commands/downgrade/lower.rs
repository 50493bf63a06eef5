//! `downgrade enable --wait`: lowers the cluster version one minor version at a time. After an
//! interruption, it continues where it was.

use std::time::{Duration, Instant};

use api::{
    etcdserverpb::{
        DowngradeRequest, Member, MemberListRequest, StatusRequest, StatusResponse,
        downgrade_request::DowngradeAction::Enable,
    },
    release::{self, Capability},
    version::Version,
};
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
};

use crate::session::{Session, print_line};

/// The leader checks the members' versions every 4 s.
const SETTLING: Duration = Duration::from_secs(6);
/// How long the members may take to follow one step.
const STEP_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn run(invocation: &Invocation, target: &str) -> Outcome {
    let possible = Capability::Rollback.oldest()..=release::OWN;
    let target = Version::parse(target).map(Version::minor_only).filter(|it| possible.contains(it));
    let target = target.ok_or_else(|| {
        let oldest = possible.start().short();
        let newest = possible.end().short();
        Failure::bad_args(format!("invalid TARGET_VERSION: expected {oldest} to {newest}"))
    })?;

    let session = Session::open(invocation)?;
    let client = session.timed_client()?;
    let members =
        session.run(client.member_list(MemberListRequest { linearizable: true }))?.members;
    for member in &members {
        check_can_follow(&session, member, &members, target)?;
    }

    // Just after a downgrade is canceled or a migration finalized, the version is about to rise.
    if find_above(&session, &members, target)?.is_none() {
        std::thread::sleep(SETTLING);
    }

    for minor in (target.minor..release::OWN.minor).rev() {
        let step = Version { minor, ..target };
        let Some((_, status)) = find_above(&session, &members, step)? else { continue };
        let begun = status.downgrade_info.and_then(|it| Version::parse(&it.target_version));
        if begun.is_none_or(|begun| begun > step) {
            let request = DowngradeRequest { action: Enable.into(), version: step.short() };
            session.run(client.downgrade(request))?;
        }
        wait_for(&session, &members, step)?;
    }
    print_line(format_args!("No member has a storage version above {}.", target.short()))
}

/// Fails if the member runs an etcd that exits in a cluster of version `target`.
fn check_can_follow(
    session: &Session,
    member: &Member,
    members: &[Member],
    target: Version,
) -> Outcome {
    let release = status_of(session, member, members)?.version;
    let is_far = Version::parse(&release).is_some_and(|it| it.minor > target.minor + 1);
    let client = session.client_for(member, members)?.with_timeout(session.timeout());
    if is_far && let Err(error) = session.run(client.inspect()) {
        let why = if error.is_unimplemented() {
            format!(
                "runs etcd {release}, which cannot be in a cluster of version {}",
                target.short()
            )
        } else {
            format!("did not tell whether it runs etcd or oxetcd: {error}")
        };
        return Err(Failure::error(format!("{} {why}; nothing was changed", member.name)));
    }
    Ok(())
}

fn wait_for(session: &Session, members: &[Member], step: Version) -> Outcome {
    let began = Instant::now();
    while let Some((member, _)) = find_above(session, members, step)? {
        if began.elapsed() > STEP_LIMIT {
            return Err(Failure::error(format!(
                "{} has not reached storage version {}; read its server log, and run this command \
                 again",
                member.name,
                step.short()
            )));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns a member whose storage version is above `version`, with its status.
fn find_above<'a>(
    session: &Session,
    members: &'a [Member],
    version: Version,
) -> Result<Option<(&'a Member, StatusResponse)>, Failure> {
    for member in members {
        let status = status_of(session, member, members)?;
        if storage_version(&status) > Some(version) {
            return Ok(Some((member, status)));
        }
    }
    Ok(None)
}

/// Returns the highest storage version that a member may have. etcd 3.5 reports none, and neither
/// does a member that cannot read its own.
fn storage_version(status: &StatusResponse) -> Option<Version> {
    let version = Version::parse(&status.storage_version).or(Version::parse(&status.version));
    version.map(Version::minor_only)
}

fn status_of(
    session: &Session,
    member: &Member,
    members: &[Member],
) -> Result<StatusResponse, Failure> {
    let failure = |why: &dyn std::fmt::Display| {
        let who = format!("member {:x} {}", member.id, member.name);
        Failure::error(format!("a downgrade needs every member, but {who} did not respond: {why}"))
    };
    let client = session.client_for(member, members).map_err(|why| failure(&why))?;
    let client = client.with_timeout(session.timeout());
    session.run(client.status(StatusRequest {})).map_err(|why| failure(&why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_without_a_storage_version_may_have_that_of_its_release() {
        for (release, stored, expected) in
            [("3.7.1", "3.5.0", "3.5"), ("3.7.1", "", "3.7"), ("3.5.30", "", "3.5")]
        {
            let status = StatusResponse {
                version: release.into(),
                storage_version: stored.into(),
                ..Default::default()
            };
            assert_eq!(storage_version(&status).unwrap().short(), expected);
        }
    }
}
