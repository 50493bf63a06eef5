//! The repairs before a start: an exchange that was interrupted, an order to recover, a healing.

use std::{path::Path, time::Duration};

use anyhow::{Result, bail, ensure};
use api::{
    ids::{ClusterId, MemberId},
    walpb::Metadata,
};
use datadir::{DataDir, Failure, Held, Roster, Superseded};
use member_runtime::{peer_client::PeerClient, running::Parts};
use membership::{InitialCluster, Member};
use repair::{
    healing::{Answer, Request},
    plan::{ORDER_VALID, Order},
    standing::{Fault, Standing},
};
use tokio::time::{Instant, sleep};

use super::ask;
use crate::settings::Settings;

/// The time for which a member that cannot start waits for its turn. It then ends, as it does without
/// `--self-heal`: its supervisor shows the failure, and the tools get at the data dir.
const TURN_LIMIT: Duration = Duration::from_secs(60);
/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) fn data_dir(settings: &Settings) -> DataDir {
    DataDir::new(&settings.data_dir, Some(&settings.wal_dir))
}

/// Says why a member of a recovered cluster does not run, and what to do.
pub(super) fn refusal(dir: &DataDir, mark: &Superseded) -> String {
    format!(
        "this member's cluster was recovered without it and now has the ID {}; to rejoin, run \
         `etcdutl rebuild --replace --data-dir {} --endpoints URL`, which keeps a copy of the old data",
        ClusterId(mark.by),
        dir.root().display()
    )
}

/// Does what has to be done to the data dir before it is opened. Returns whether the member starts with
/// damaged rows, because the cluster cannot spare it yet.
pub(crate) async fn prepare(settings: &Settings, client: &PeerClient) -> Result<bool> {
    let dir = data_dir(settings);
    if dir.is_in_repair() {
        let dir = dir.clone();
        executor::blocking(move || obey(&dir)).await??;
    }
    // A data dir that cannot be entered is reported by the start, in the words of etcd.
    if dir.path_of::<Superseded>().exists()
        && let Some(mark) = dir.read()?
    {
        bail!(refusal(&dir, &mark));
    }
    if !settings.config.self_heal() || !wal::Wal::exists(&*settings.fs, &settings.wal_dir)? {
        return Ok(false);
    }
    let examine = move || dir.hold().and_then(|held| Ok((held.examine()?, held)));
    match executor::blocking(examine).await? {
        Ok((Some(standing), held)) => heal(settings, client, &held, &standing).await,
        // Opening the store says that another process has it.
        Ok((None, _)) => Ok(false),
        Err(error) => {
            tracing::warn!(error = %format!("{error:#}"), "failed to examine the data dir");
            Ok(false)
        }
    }
}

/// Carries out the order of `etcdutl recover`. After a failure the member starts as it was.
fn obey(dir: &DataDir) -> Result<()> {
    let held = dir.hold()?;
    let Some(order) = dir.read::<Order>().transpose() else { return Ok(()) };
    let order = check_age(&dir.path_of::<Order>()).and(order);
    // Taken first: an order that ends the process, or that comes back with the old data, must not run again.
    dir.remove::<Order>()?;
    match order.and_then(|order| held.recover(&order)) {
        Ok((new, aside)) => tracing::warn!(
            "cluster-id" = %ClusterId(new.cluster),
            "local-member-id" = %MemberId(new.member),
            revision = new.revision,
            "old-data" = aside,
            "recovered as a new cluster of one member"
        ),
        Err(error) if dir.is_in_repair() => return Err(error),
        Err(error) => {
            let error = format!("{error:#}");
            tracing::error!(error, "failed to recover the cluster; the member is unchanged");
            // On a full disk the log line has to do.
            let _ = dir.write(&Failure(error));
        }
    }
    Ok(())
}

/// Refuses an order that `etcdutl` no longer waits for: the old cluster may have gone on since.
fn check_age(order: &Path) -> Result<()> {
    let age = order.metadata()?.modified()?.elapsed().unwrap_or_else(|ahead| ahead.duration());
    ensure!(age < ORDER_VALID, "the recovery request has expired: run `etcdutl recover` again");
    Ok(())
}

async fn heal(
    settings: &Settings,
    client: &PeerClient,
    held: &Held,
    own: &Standing,
) -> Result<bool> {
    let Some(fault @ (Fault::Rows(_) | Fault::Files(_))) = &own.fault else { return Ok(false) };
    tracing::warn!(damage = %fault, "the member's data is corrupt; asking the leader to replace the member");
    // Before the member is removed: afterwards it could neither heal nor go on.
    held.check_exchangeable()?;
    let (urls, others) = addresses(settings, own);
    let request = Request { cluster: own.cluster, member: own.member, urls, dry_run: false };
    let (deadline, mut told) = (Instant::now() + TURN_LIMIT, String::new());
    loop {
        match ask::heal(client, &others, &request).await {
            Answer::Join { heir, members } => {
                let aside =
                    held.begin_anew(&Metadata { node_id: heir, cluster_id: own.cluster })?;
                data_dir(settings).write(&Roster(members))?;
                tracing::warn!(
                    "damaged-member-id" = %MemberId(own.member),
                    "local-member-id" = %MemberId(heir),
                    "old-data" = aside,
                    "moved the corrupt files aside; joining as a new member"
                );
                return Ok(false);
            }
            Answer::Gone => bail!("the member has been permanently removed from the cluster"),
            Answer::Wait(_) if matches!(fault, Fault::Rows(_)) => return Ok(true),
            Answer::Wait(why) => tell_once(&mut told, why),
            Answer::GoOn => {}
        }
        if others.is_empty() || Instant::now() > deadline {
            bail!("the member cannot start, and self-healing has not replaced it: {fault}");
        }
        sleep(PAUSE).await;
    }
}

/// Logs why a healing waits, unless that was the reason the last time too.
pub(super) fn tell_once(told: &mut String, reason: String) {
    if *told != reason {
        tracing::warn!(reason, "self-healing cannot replace the corrupt member yet");
        *told = reason;
    }
}

/// Returns the peer URLs of this member and of the others, from all that has outlived the damage.
fn addresses(settings: &Settings, own: &Standing) -> (Vec<String>, Vec<String>) {
    let known = [data_dir(settings).roster(), own.members.clone()].concat();
    let listed = known.iter().find(|peer| peer.id == own.member);
    let urls = listed.map_or(&settings.peer_urls, |peer| &peer.urls).clone();
    let initial = InitialCluster::parse(&settings.initial_cluster).ok();
    let initial = initial.and_then(|initial| initial.members("").ok()).unwrap_or_default();
    let mut others: Vec<String> = known.into_iter().flat_map(|peer| peer.urls).collect();
    others.extend(initial.into_iter().flat_map(|member| member.peer_urls));
    others.retain(|url| !urls.contains(url) && !settings.peer_urls.contains(url));
    others.sort_unstable();
    others.dedup();
    (urls, others)
}

/// Tells an heir where the others are, until it has applied its own addition.
pub(crate) fn introduce(settings: &Settings, parts: &mut Parts) {
    let is_known = parts.machine.shared().membership().member(parts.member).is_some();
    if settings.config.self_heal() && parts.had_data && !is_known {
        parts.remotes = data_dir(settings).roster().iter().map(Member::from).collect();
        parts.members = parts.members.max(parts.remotes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_that_outlived_its_command_is_refused() {
        let order = tempfile::NamedTempFile::new().unwrap();
        check_age(order.path()).unwrap();
        order.as_file().set_modified(std::time::SystemTime::now() - 2 * ORDER_VALID).unwrap();
        assert!(check_age(order.path()).unwrap_err().to_string().contains("has expired"));
    }
}
