//! The leader's loop over its members: looks at them, tells what it sees, and takes the autopilot's
//! steps. The rules are `member_core::lookout` and `member_core::autopilot`.

use std::{
    collections::BTreeMap,
    mem::{Discriminant, discriminant},
    time::{Duration, Instant},
};

use ::member_core::{
    autopilot::{Autopilot, Obstacle, Policy, STABLE_MS, Step, obstacle},
    lookout::{LOOK_MS, Lookout, Standing},
};
use api::{
    error::Error,
    ids::MemberId,
    oxetcdpb::{Replication, replication::State},
};
use config::GoDuration;
use member_runtime::handle::Handle;
use tokio::task::JoinSet;

/// The least time between two lines about one member, which may waver between two states.
const TELL: Duration = Duration::from_millis(STABLE_MS);

/// Runs for ever.
pub(crate) async fn run(handle: Handle) {
    let began = Instant::now();
    let mut lookout = Lookout::new(handle.limits().election_timeout.as_millis() as u64);
    let (mut pilot, mut told, mut under_way) =
        (Autopilot::default(), Told::default(), JoinSet::new());
    loop {
        if !handle.status().leads() {
            handle.oversight().note(|findings| findings.replication.clear());
            told = Told::default();
            handle.progress().wait_leader(|leader| leader == handle.member()).await;
        }
        let Some(seen) = handle.inspect_raft().await else { return };
        let (view, policy) = {
            let (members, now_ms) = (handle.shared().membership(), began.elapsed().as_millis());
            let view = lookout.look(&seen.status, &seen.peers, &members, now_ms as u64);
            (view, handle.oversight().policy(&members))
        };
        let replication = told.tell(&view, &policy);
        handle.oversight().note(|findings| findings.replication = replication);
        under_way.try_join_next();
        if under_way.is_empty()
            && let Some(step) = pilot.step(&view, &policy)
            && let Some(standing) = view.into_iter().find(|it| it.member.id == step.member())
        {
            under_way.spawn(take(handle.clone(), step, standing, seen.status));
        }
        let is_alone = handle.shared().membership().members().nth(1).is_none();
        executor::next_tick(Duration::from_millis(if is_alone { 2 * LOOK_MS } else { LOOK_MS }))
            .await;
    }
}

/// Takes a step that was decided on at `seen`.
async fn take(handle: Handle, step: Step, standing: Standing, seen: raft_node::Status) {
    let (action, done) = match step {
        Step::Promote(_) => ("promote", "promoted a learner"),
        Step::RemoveDead(_) => {
            ("remove_dead", "removed a dead member so that a learner can replace it")
        }
        Step::RemoveUnstarted(_) => ("remove_unstarted", "removed a member that never started"),
    };
    match handle.proposer().change_as_leader(step.change(), &seen).await {
        Ok(_) => {
            handle.observers().metrics().autopilot.changes.with_label_values(&[action]).inc();
            if matches!(step, Step::Promote(_)) {
                handle.observers().metrics().promoted(None);
            }
            tracing::info!(
                "member-id" = %step.member(),
                "member-name" = standing.member.name,
                "peer-urls" = %logging::strings(&standing.member.peer_urls),
                "silent-for" = %duration(standing.silent_ms),
                "autopilot {done}"
            );
        }
        // Dropped: another change came first, and the next look decides anew.
        Err(failure) if failure == Error::TooManyRequests.into() => {}
        Err(failure) => {
            let error = failure.message();
            tracing::warn!("member-id" = %step.member(), action, %error, "autopilot failed to change the membership");
        }
    }
}

fn duration(ms: u64) -> GoDuration {
    Duration::from_millis(ms).into()
}

/// A member's state and the kind of its obstacle: a change of either is worth a line.
type Gist = (State, Option<Discriminant<Obstacle>>);

/// The last line of the log about each member, and its time.
#[derive(Default)]
struct Told(BTreeMap<MemberId, (Gist, Instant)>);

impl Told {
    /// Logs what has changed, and returns the view as clients get it.
    fn tell(&mut self, view: &[Standing], policy: &Policy) -> Vec<Replication> {
        self.0.retain(|id, _| view.iter().any(|standing| standing.member.id == *id));
        let tell = |standing: &Standing| {
            let member = &standing.member;
            let obstacle = obstacle(view, standing, policy).filter(|_| member.is_learner);
            let gist = (standing.state, obstacle.as_ref().map(discriminant));
            // A voter that is in sync soon after the election is no news.
            let expected =
                (State::InSync, member.is_learner.then(|| discriminant(&Obstacle::Unproven)));
            let last = self.0.entry(member.id).or_insert((expected, Instant::now()));
            if last.0 != gist && last.1.elapsed() >= TELL && standing.state != State::Leader {
                *last = (gist, Instant::now());
                log(standing, obstacle);
            }
            Replication {
                id: member.id.0,
                state: standing.state.into(),
                match_index: standing.matched.0,
                entries_behind: standing.entries_behind,
                behind_ms: standing.behind_ms,
                silent_ms: standing.silent_ms,
                obstacle: obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
            }
        };
        view.iter().map(tell).collect()
    }
}

fn log(standing: &Standing, obstacle: Option<Obstacle>) {
    let promotable = obstacle.map_or("yes".to_owned(), |why| format!("no, because {why}"));
    macro_rules! line {
        ($level:ident, $message:literal) => {
            tracing::$level!(
                "member-id" = %standing.member.id,
                "member-name" = standing.member.name,
                state = standing.state.as_str_name().to_lowercase(),
                "match-index" = standing.matched.0,
                "entries-behind" = standing.entries_behind,
                behind = %duration(standing.behind_ms),
                "silent-for" = %duration(standing.silent_ms),
                "can-be-promoted" = standing.member.is_learner.then_some(promotable.as_str()),
                $message
            )
        };
    }
    match standing.state {
        State::InSync => line!(info, "member is in sync with the leader"),
        _ => line!(warn, "member is not in sync with the leader"),
    }
}
