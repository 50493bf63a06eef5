//! Asks the endpoints, then the other members that they name, each round all at once.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::{
    error::Error as Etcd,
    etcdserverpb::{Member, MemberListRequest, StatusRequest, StatusResponse},
    oxetcdpb::{InspectResponse, Replication},
};
use client::{client::Client, config::Config, error::Error, kv};
use go_flags::exit::Failure;
use tracing::subscriber::{NoSubscriber, set_default};

use crate::{global::Spec, session::Session};

/// The answers of one member.
#[derive(Clone, Debug, Default)]
pub(super) struct Visit {
    pub(super) endpoint: String,
    pub(super) id: u64,
    pub(super) cluster: u64,
    pub(super) status: StatusResponse,
    /// A member of etcd tells only `members`.
    pub(super) told: InspectResponse,
    /// Whether a read came through consensus; never at a learner.
    pub(super) serves: bool,
    /// The least and the most that its clock is ahead of this machine's, in milliseconds.
    pub(super) clock_ahead_ms: Option<(i64, i64)>,
}

/// The answers of all members.
#[derive(Debug, Default)]
pub(super) struct Visits {
    /// One for each member that answered, the most advanced first.
    pub(super) answered: Vec<Visit>,
    /// Endpoints that did not.
    pub(super) failed: Vec<(String, Error)>,
}

impl Visits {
    /// Asks everybody.
    pub(super) fn make(session: &Session) -> Result<Visits, Failure> {
        // Failed calls become findings; the client's lines about them would bury these.
        let _quiet = (!session.flags().bool("debug")).then(|| set_default(NoSubscriber::new()));
        let mut visits = Visits::default();
        visits.round(session, &session.spec().endpoints)?;
        let missing = visits.members().iter().filter(|member| visits.of(member.id).is_none());
        let mut urls: Vec<String> = missing.flat_map(|member| member.client_urls.clone()).collect();
        urls.retain(|url| !session.spec().endpoints.contains(url));
        visits.round(session, &urls)?;
        Ok(visits)
    }

    fn round(&mut self, session: &Session, endpoints: &[String]) -> Result<(), Failure> {
        let mut calls = Vec::new();
        for endpoint in endpoints {
            let config =
                Spec { endpoints: vec![endpoint.clone()], ..session.spec().clone() }.config()?;
            calls.push(session.runtime().spawn(visit(endpoint.clone(), config, session.timeout())));
        }
        for (endpoint, call) in endpoints.iter().zip(calls) {
            match session.run(call)? {
                Ok(visit) if self.of(visit.id).is_some_and(|it| it.cluster == visit.cluster) => {}
                Ok(visit) => self.answered.push(visit),
                Err(error) => self.failed.push((endpoint.clone(), error)),
            }
        }
        self.answered.sort_by_key(|visit| std::cmp::Reverse(visit.status.raft_applied_index));
        Ok(())
    }

    /// Returns the answers of a member.
    pub(super) fn of(&self, id: u64) -> Option<&Visit> {
        self.answered.iter().find(|visit| visit.id == id)
    }

    /// Returns the members, as the most advanced one knows them.
    pub(super) fn members(&self) -> &[Member] {
        let mut lists = self.answered.iter().map(|visit| &visit.told.members[..]);
        lists.find(|list| !list.is_empty()).unwrap_or_default()
    }

    /// Returns those that vote.
    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().iter().filter(|member| !member.is_learner)
    }

    /// Returns how many voters are a quorum.
    pub(super) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Says whether a read came through consensus anywhere.
    pub(super) fn serves(&self) -> bool {
        self.answered.iter().any(|visit| visit.serves)
    }

    /// Returns the answers of the leader of the newest term.
    pub(super) fn leader(&self) -> Option<&Visit> {
        let leaders = self.answered.iter().filter(|visit| visit.status.leader == visit.id);
        leaders.max_by_key(|visit| visit.status.raft_term)
    }

    /// Returns a member as the leader sees it.
    pub(super) fn replication(&self, id: u64) -> Option<&Replication> {
        self.leader()?.told.replication.iter().find(|replication| replication.id == id)
    }

    /// Returns a member's name and id, for a sentence.
    pub(super) fn name(&self, id: u64) -> String {
        match self.members().iter().find(|member| member.id == id && !member.name.is_empty()) {
            Some(member) => format!("{} ({id:x})", member.name),
            None => format!("{id:x}"),
        }
    }
}

async fn visit(endpoint: String, config: Config, timeout: Duration) -> Result<Visit, Error> {
    let client = Client::new(config).await?;
    let call = || client.with_timeout(timeout);
    let asked_ms = unix_ms();
    let (mut told, clock_ahead_ms) = match call().inspect().await {
        Ok(told) => {
            let ahead = |own_ms| told.unix_ms.cast_signed().saturating_sub(own_ms);
            let ahead_ms = (ahead(unix_ms()), ahead(asked_ms));
            (told, Some(ahead_ms))
        }
        Err(error) if error.is_unimplemented() || error.is(Etcd::NotSupportedForLearner) => {
            let status = call().status(StatusRequest {}).await?;
            let members = match status.is_learner {
                true => Vec::new(),
                false => call().member_list(MemberListRequest::default()).await?.members,
            };
            (InspectResponse { status: Some(status), members, ..Default::default() }, None)
        }
        Err(error) => return Err(error),
    };
    let status = told.status.take().unwrap_or_default();
    // These refusals come after consensus has answered.
    let came_through = |error: Error| {
        matches!(error.etcd(), Some(Etcd::PermissionDenied | Etcd::UserEmpty | Etcd::Corrupt))
    };
    let serves =
        !status.is_learner && call().range(kv::get("health")).await.err().is_none_or(came_through);
    let header = status.header.unwrap_or_default();
    let (id, cluster) = (header.member_id, header.cluster_id);
    Ok(Visit { endpoint, id, cluster, status, told, serves, clock_ahead_ms })
}

fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// Says why a call failed.
pub(super) fn cause(error: &Error) -> String {
    match error {
        Error::DeadlineExceeded { connecting: Some(why) } => {
            let why = why.rsplit("Error while dialing: ").next().unwrap_or(why);
            why.rsplit("desc = ").next().unwrap_or(why).trim_matches('"').to_owned()
        }
        Error::DeadlineExceeded { connecting: None } => "the request timed out".to_owned(),
        other => other.message(),
    }
}
