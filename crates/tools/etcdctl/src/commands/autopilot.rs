//! `autopilot`: shows and changes the settings by which the leader changes members
//! (docs/operate/automation.md).

use std::time::Duration;

use api::oxetcdpb::{AutopilotSettings, SetAutopilotRequest};
use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use super::{
    arguments::none,
    replication::{ask_leader, failure},
};
use crate::session::Session;
use printer::{Record, Records, Value};

pub(crate) static COMMAND: Command = Command::parent(
    "autopilot <subcommand>",
    "Manages automatic member promotion and replacement: `etcdctl autopilot --help` lists \
     subcommands",
    &[
        &Command::new("status", "Shows the autopilot settings in effect on the leader", status),
        &Command::new(
            "enable",
            "Enables the autopilot for the whole cluster, or changes its settings",
            enable,
        )
        .flags(SETTINGS),
        &Command::new(
            "disable",
            "Disables the autopilot for the whole cluster, overriding the members' flags",
            disable,
        ),
        &Command::new(
            "reset",
            "Clears the settings made with enable and disable, so that the members' flags \
             apply again",
            reset,
        ),
    ],
)
.long(
    "Manages the autopilot. When it is enabled, the leader automatically promotes learners, \
     replaces\ndead voting members, and removes members that were added but never started.",
)
.group(Group::Own);

const SETTINGS: &[Flag] = &[
    Flag::new(
        "dead-after",
        Kind::Duration,
        "how long a voting member must be unresponsive before a ready learner replaces it",
    ),
    Flag::new(
        "start-within",
        Kind::Duration,
        "how long a newly added member may take to start before it is removed",
    ),
    Flag::new(
        "permanent-learners",
        Kind::List,
        "comma-separated names of learners that are never promoted (replaces the current list)",
    ),
];

fn open(invocation: &Invocation) -> Result<Session, Failure> {
    none(invocation, "autopilot commands do not accept arguments; use flags to change settings")?;
    Session::open(invocation)
}

fn status(invocation: &Invocation) -> Outcome {
    let session = open(invocation)?;
    print(&session, &ask_leader(&session)?.autopilot.unwrap_or_default())
}

fn enable(invocation: &Invocation) -> Outcome {
    let flags = &invocation.flags;
    let ms = |name| flags.changed(name).then(|| flags.duration(name).as_millis() as u64);
    let names = |name| flags.changed(name).then(|| flags.list(name).join(","));
    let learners = flags.list("permanent-learners").iter().map(|name| name.trim());
    for name in learners.filter(|name| name.contains(config::meant::is_separator)) {
        eprintln!("Warning: {name:?} is read as one name; separate names with commas");
    }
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
    let response = session.run(session.timed_client()?.set_autopilot(request));
    let response = response.map_err(|error| failure("the endpoint", &error))?;
    print(&session, &response.settings.unwrap_or_default())
}

fn print(session: &Session, settings: &AutopilotSettings) -> Outcome {
    let state = if settings.enabled() { "on" } else { "off" };
    let dead_ms = settings.dead_after_ms();
    let start_ms = settings.start_within_ms();
    let permanent = settings.permanent_learners();
    let columns = vec![
        ("autopilot", Value::Text(state.to_owned())),
        ("dead_after_ms", Value::Took(dead_ms)),
        ("start_within_ms", Value::Took(start_ms)),
        ("permanent_learners", Value::Text(permanent.to_owned())),
    ];
    let [dead, start] =
        [dead_ms, start_ms].map(Duration::from_millis).map(go_text::duration::format);
    let permanent = if permanent.is_empty() { "none" } else { permanent };
    let text = format!(
        "Autopilot is {state}: dead after {dead}, start within {start}, permanent learners: {permanent}\n"
    );
    Records::One(&Record { columns, details: Vec::new() }, &text).print(session.format)
}
