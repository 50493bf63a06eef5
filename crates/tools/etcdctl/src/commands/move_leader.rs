//! `move-leader`: transfers leadership to another member.

use api::etcdserverpb::{MoveLeaderRequest, StatusRequest};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
};

use super::arguments::{self, only};
use crate::session::Session;
use printer::Output;

pub(crate) static COMMAND: Command = Command::new(
    "move-leader <transferee-member-id>",
    "Transfers leadership to another member",
    run,
)
.example("  etcdctl move-leader 8211f1d0f64f3269")
.group(Group::Maintenance);

fn run(invocation: &Invocation) -> Outcome {
    let target = only(invocation, "move-leader command needs 1 argument")?;
    let target_id = arguments::member(&target)
        .map_err(|why| Failure::bad_args(why).with_hint(arguments::member_hint(&target)))?;
    let session = Session::open(invocation)?;
    let deadline = tokio::time::Instant::now() + session.timeout();
    for endpoint in &session.spec.endpoints {
        let client = session.client_at(endpoint)?.with_deadline(deadline);
        let status = session.run(client.status(StatusRequest {}))?;
        let leader = status.leader;
        if status.header.is_some_and(|header| header.member_id == leader) {
            let response = session.run(client.move_leader(MoveLeaderRequest { target_id }))?;
            let output = Output::MoveLeader { leader, target: target_id, response: &response };
            return session.print(&output);
        }
    }
    let endpoints = session.spec.endpoints.join(" ");
    Err(Failure::bad_args(format!("no leader endpoint given at [{endpoints}]")))
}
