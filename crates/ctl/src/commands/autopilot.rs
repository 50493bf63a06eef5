//! `autopilot`: shows and changes the settings by which the leader changes members (docs/operate/doctor.md).

use std::time::Duration;

use api::oxetcdpb::{AutopilotSettings, SetAutopilotRequest};
use cli::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use super::replication::{ask_leader, failure};
use crate::{
    printer::{Record, Records, Value},
    session::Session,
};

/// `autopilot`.
pub(crate) static COMMAND: Command = Command::parent(
    "autopilot <subcommand>",
    "Lets the leader promote and replace members: `etcdctl autopilot --help` lists subcommands",
    &[
        &Command::new("status", "Shows the settings that the leader goes by", status),
        &Command::new(
            "enable",
            "Turns it on for the whole cluster, or changes its settings",
            enable,
        )
        .flags(SETTINGS),
        &Command::new("disable", "Turns it off for the whole cluster, whatever flags say", disable),
        &Command::new("reset", "Forgets what was set here: the members' flags count again", reset),
    ],
)
.long("Lets the leader promote learners, replace dead members and remove those that never started")
.group(Group::Own);

const SETTINGS: &[Flag] = &[
    Flag::new("dead-after", Kind::Duration, "silence after which a ready learner replaces a voter"),
    Flag::new("start-within", Kind::Duration, "time after which an unstarted member is removed"),
    Flag::new("permanent-learners", Kind::List, "names of all learners that are never promoted"),
];

fn open(invocation: &Invocation) -> Result<Session, Failure> {
    match invocation.args().is_empty() {
        true => Session::open(invocation),
        false => Err(Failure::bad_args("autopilot commands take flags, and no arguments")),
    }
}

fn status(invocation: &Invocation) -> Outcome {
    let session = open(invocation)?;
    print(&session, &ask_leader(&session)?.autopilot.unwrap_or_default())
}

fn enable(invocation: &Invocation) -> Outcome {
    let flags = invocation.flags();
    let ms = |name| flags.changed(name).then(|| flags.duration(name).as_millis() as u64);
    let names = |name| flags.changed(name).then(|| flags.list(name).join(","));
    let settings = AutopilotSettings {
        enabled: Some(true),
        dead_after_ms: ms("dead-after"),
        start_within_ms: ms("start-within"),
        permanent_learners: names("permanent-learners"),
    };
    set(invocation, SetAutopilotRequest { reset: false, settings: Some(settings) })
}

fn disable(invocation: &Invocation) -> Outcome {
    let settings = AutopilotSettings { enabled: Some(false), ..AutopilotSettings::default() };
    set(invocation, SetAutopilotRequest { reset: false, settings: Some(settings) })
}

fn reset(invocation: &Invocation) -> Outcome {
    set(invocation, SetAutopilotRequest { reset: true, settings: None })
}

fn set(invocation: &Invocation, request: SetAutopilotRequest) -> Outcome {
    let session = open(invocation)?;
    let answer = session.run(session.timed_client()?.set_autopilot(request));
    let answer = answer.map_err(|error| failure("the member that was asked", &error))?;
    print(&session, &answer.settings.unwrap_or_default())
}

fn print(session: &Session, settings: &AutopilotSettings) -> Outcome {
    let state = if settings.enabled() { "on" } else { "off" };
    let (dead_ms, start_ms) = (settings.dead_after_ms(), settings.start_within_ms());
    let permanent = settings.permanent_learners();
    let columns = vec![
        ("autopilot", Value::Text(state.to_owned())),
        ("dead_after_ms", Value::Took(dead_ms)),
        ("start_within_ms", Value::Took(start_ms)),
        ("permanent_learners", Value::Text(permanent.to_owned())),
    ];
    let [dead, start] =
        [dead_ms, start_ms].map(Duration::from_millis).map(gotext::duration::format);
    let permanent = if permanent.is_empty() { "none" } else { permanent };
    let text = format!(
        "Autopilot is {state}: dead after {dead}, start within {start}, permanent learners: {permanent}\n"
    );
    Records::One(&Record { columns, details: Vec::new() }, &text).print(session.format())
}
