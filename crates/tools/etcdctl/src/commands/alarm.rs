//! `alarm`: lists and disarms the members' alarms.

use api::etcdserverpb::{AlarmRequest, AlarmResponse, AlarmType, alarm_request::AlarmAction};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
};

use super::arguments::none;
use crate::session::Session;
use printer::Output;

pub(crate) static COMMAND: Command = Command::parent(
    "alarm <subcommand>",
    "Lists or disarms alarms: `etcdctl alarm --help` lists subcommands",
    &[
        &Command::new("disarm", "Disarms all active alarms", disarm)
            .example("  etcdctl alarm disarm"),
        &Command::new("list", "Lists all alarms", list).example("  etcdctl alarm list"),
    ],
)
.long("Lists or disarms alarms, such as NOSPACE and CORRUPT")
.group(Group::Maintenance);

fn list(invocation: &Invocation) -> Outcome {
    none(invocation, "alarm list command accepts no arguments")?;
    let session = Session::open(invocation)?;
    let response = session.run(session.timed_client()?.alarm(all()))?;
    session.print(&Output::Alarm(&response))
}

/// Disarms the alarms one by one. The combined response has no header.
fn disarm(invocation: &Invocation) -> Outcome {
    none(invocation, "alarm disarm command accepts no arguments")?;
    let session = Session::open(invocation)?;
    let client = session.timed_client()?;
    let mut cleared = AlarmResponse::default();
    session.run(async {
        for raised in client.alarm(all()).await?.alarms {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: raised.member_id,
                alarm: raised.alarm,
            };
            cleared.alarms.extend(client.alarm(request).await?.alarms);
        }
        Ok::<(), Failure>(())
    })?;
    session.print(&Output::Alarm(&cleared))
}

/// Returns the request for all alarms of all members.
pub(crate) fn all() -> AlarmRequest {
    AlarmRequest { action: AlarmAction::Get.into(), member_id: 0, alarm: AlarmType::None.into() }
}
