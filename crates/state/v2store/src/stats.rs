//! Request counters, for `/v2/stats/store` and metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stats {
    #[serde(rename = "getsSuccess")]
    pub get_success: u64,
    #[serde(rename = "getsFail")]
    pub get_fail: u64,
    #[serde(rename = "setsSuccess")]
    pub set_success: u64,
    #[serde(rename = "setsFail")]
    pub set_fail: u64,
    #[serde(rename = "deleteSuccess")]
    pub delete_success: u64,
    #[serde(rename = "deleteFail")]
    pub delete_fail: u64,
    #[serde(rename = "updateSuccess")]
    pub update_success: u64,
    #[serde(rename = "updateFail")]
    pub update_fail: u64,
    #[serde(rename = "createSuccess")]
    pub create_success: u64,
    #[serde(rename = "createFail")]
    pub create_fail: u64,
    #[serde(rename = "compareAndSwapSuccess")]
    pub compare_and_swap_success: u64,
    #[serde(rename = "compareAndSwapFail")]
    pub compare_and_swap_fail: u64,
    #[serde(rename = "compareAndDeleteSuccess")]
    pub compare_and_delete_success: u64,
    #[serde(rename = "compareAndDeleteFail")]
    pub compare_and_delete_fail: u64,
    #[serde(rename = "expireCount")]
    pub expire_count: u64,
    pub watchers: u64,
}

impl Stats {
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("counters have names")
    }
}

/// The counters for metrics. Each tuple has an action, its successes and its failures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts {
    /// The reads that this member has served.
    pub reads: [(&'static str, u64, u64); 2],
    pub writes: [(&'static str, u64, u64); 6],
    pub expired: u64,
    pub watch_requests: u64,
    pub watchers: u64,
}

/// Counts reads, which hold only a shared lock. Each member counts its own, so they are not stored.
#[derive(Debug, Default)]
pub(crate) struct Gets {
    success: AtomicU64,
    fail: AtomicU64,
    /// The recursive reads, which the counters above include.
    recursive_success: AtomicU64,
    recursive_fail: AtomicU64,
}

impl Gets {
    pub(crate) fn count(&self, succeeded: bool, recursive: bool) {
        let (all, of_recursive) = match succeeded {
            true => (&self.success, &self.recursive_success),
            false => (&self.fail, &self.recursive_fail),
        };
        all.fetch_add(1, Relaxed);
        if recursive {
            of_recursive.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn reads(&self) -> [(&'static str, u64, u64); 2] {
        let load = |counter: &AtomicU64| counter.load(Relaxed);
        let success = load(&self.recursive_success);
        let fail = load(&self.recursive_fail);
        let plain = |all: &AtomicU64, recursive: u64| load(all).saturating_sub(recursive);
        [
            ("get", plain(&self.success, success), plain(&self.fail, fail)),
            ("getRecursive", success, fail),
        ]
    }

    pub(crate) fn set(&self, stats: &Stats) {
        self.success.store(stats.get_success, Relaxed);
        self.fail.store(stats.get_fail, Relaxed);
    }

    pub(crate) fn fill(&self, stats: &mut Stats) {
        stats.get_success = self.success.load(Relaxed);
        stats.get_fail = self.fail.load(Relaxed);
    }
}
