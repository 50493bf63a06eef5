//! The values of `--initial-cluster`, and the addresses of pods.

use ::repair::reports::Peer;
use membership::InitialCluster;

use super::PODS;

/// Names the first `size` pods, each at the address that it had when the list was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct List {
    pub(super) size: usize,
    /// How often each listed pod had moved to a new address.
    moves: [u32; PODS],
}

impl List {
    pub(super) fn new(size: usize, moves: [u32; PODS]) -> List {
        List { size, moves: std::array::from_fn(|pod| if pod < size { moves[pod] } else { 0 }) }
    }

    pub(super) fn peer(&self, pod: usize) -> Peer {
        peer(pod % PODS, self.moves[pod % PODS])
    }

    pub(super) fn peers(&self) -> Vec<Peer> {
        (0..self.size).map(|pod| self.peer(pod)).collect()
    }

    pub(super) fn has(&self, urls: &[String]) -> bool {
        let pod = ordinal(urls);
        pod < self.size && self.peer(pod).is_at(urls)
    }

    pub(super) fn parsed(&self) -> InitialCluster {
        let pairs = self.peers().into_iter().map(|it| format!("{}={}", it.name, it.urls[0]));
        InitialCluster::parse(&pairs.collect::<Vec<_>>().join(",")).expect("the list is valid")
    }
}

pub(super) fn peer(pod: usize, moves: u32) -> Peer {
    let name = format!("p{pod}");
    Peer { urls: vec![format!("http://{name}-{moves}:2380")], name, ..Peer::default() }
}

/// Returns the pod that has or had this address.
pub(super) fn ordinal(urls: &[String]) -> usize {
    let pod = urls[0].strip_prefix("http://p").and_then(|rest| rest.split_once('-'));
    pod.and_then(|(pod, _)| pod.parse().ok()).expect("every URL is that of a pod")
}
