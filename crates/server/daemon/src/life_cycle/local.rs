//! The information about a member and its peers that is available locally.

use std::{ops::Deref, sync::Arc};

use api::ids::MemberId;
use datadir::DataDir;
use membership::InitialCluster;
use parking_lot::Mutex;
use repair::{
    life::Flags,
    reports::{MemberReport, Peer, Service, Stage},
};

use super::{callers::Callers, has_restarted, notes::Origin, seed, wanted::Wanted};
use crate::{peer_trust::Trust, settings::Settings};

/// The member's flags, with its directories and the state that its tasks share.
#[derive(Clone)]
pub(crate) struct Local {
    flags: Arc<Flags>,
    /// Whether its advertised peer URLs come from the operator, and not from a default.
    pub(super) has_given_urls: bool,
    pub(super) dir: DataDir,
    /// The value of `--restore-from` that the cluster was restored from, even if it is now unset.
    pub(super) restored_from: String,
    /// The list of the last `etcdutl resize`.
    pub(super) wanted: Arc<tokio::sync::Mutex<Wanted>>,
    /// How far the running member's gate has come.
    pub(super) standing: Arc<Mutex<(Stage, Service)>>,
    pub(super) callers: Callers,
    /// How members are recognized on the peer port.
    pub(crate) trust: Trust,
}

impl Deref for Local {
    type Target = Flags;

    fn deref(&self) -> &Flags {
        &self.flags
    }
}

fn flags(settings: &Settings) -> Flags {
    let config = &settings.config;
    let initial = InitialCluster::parse(config.initial_cluster()).ok();
    let initial = initial.and_then(|it| it.members(config.initial_cluster_token()).ok());
    let founds = initial.as_ref().filter(|_| config.is_new_cluster());
    let founds = founds.map(|members| membership::cluster_id(members.iter().map(|it| it.id)));
    let listed = initial.iter().flatten();
    let mut list: Vec<Peer> = listed.map(|it| Peer { id: MemberId(0), ..Peer::from(it) }).collect();
    list.sort_by(|one, other| one.name.cmp(&other.name));
    Flags {
        name: config.name().clone(),
        urls: settings.peer_urls.clone(),
        client_urls: settings.client_urls.clone(),
        list,
        founds,
        heals: config.heals(),
        auto: config.auto_membership(),
        is_forced: config.force_new_cluster(),
        restore_from: logging::redact::value("restore-from", config.restore_from()),
        has_restarted: has_restarted(),
    }
}

impl Local {
    pub(crate) fn new(settings: &Settings) -> Local {
        let flags = flags(settings);
        let dir = settings.dir();
        let wanted = if flags.auto { Wanted::load(&dir, &flags.list) } else { Wanted::None };
        Local {
            flags: Arc::new(flags),
            has_given_urls: settings.config.given_peer_urls().is_some(),
            restored_from: seed::recorded(&dir),
            dir,
            wanted: Arc::new(tokio::sync::Mutex::new(wanted)),
            standing: Arc::default(),
            callers: Callers::new(),
            trust: Trust::new(&settings.config),
        }
    }

    /// Adds the recoveries to the report of a member that has not received its first snapshot.
    pub(super) fn add_origin(&self, own: &mut MemberReport) {
        if own.members.is_empty()
            && let Ok(Some(Origin(recoveries))) = self.dir.read()
            && recoveries.last().is_some_and(|last| last.to == own.cluster)
        {
            own.recoveries = recoveries;
        }
    }
}
