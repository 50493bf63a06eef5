//! Computes member and cluster IDs as etcd does: the first 8 bytes of a SHA-1 hash.

use api::ids::{ClusterId, MemberId};
use sha1::{Digest, Sha1};

/// Hashes the sorted peer URLs and the cluster token. For a member that is added to a running
/// cluster, the token is empty and the time of the request is hashed too.
pub fn member_id(peer_urls: &[String], token: &str, time: Option<i64>) -> MemberId {
    let mut sorted: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for url in sorted {
        hash.update(url);
    }
    hash.update(token);
    if let Some(time) = time {
        hash.update(time.to_string());
    }
    MemberId(first_eight(hash))
}

/// Hashes the sorted IDs of the initial members.
pub fn cluster_id(members: impl IntoIterator<Item = MemberId>) -> ClusterId {
    let mut sorted: Vec<MemberId> = members.into_iter().collect();
    sorted.sort_unstable();
    let mut hash = Sha1::new();
    for id in sorted {
        hash.update(id.0.to_be_bytes());
    }
    ClusterId(first_eight(hash))
}

fn first_eight(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let first = digest.first_chunk::<8>().expect("a SHA-1 digest has 20 bytes");
    u64::from_be_bytes(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_a_known_cluster() {
        let id = member_id(&["http://127.0.0.1:12380".into()], "etcd-cluster", None);
        assert_eq!(id.to_string(), "ddd67b312462fd7b");
        assert_eq!(cluster_id([id]).to_string(), "a7ef944b95711739");
    }

    #[test]
    fn order_of_urls_and_members_does_not_matter_but_the_time_does() {
        let a = "http://a:1".to_string();
        let b = "http://b:2".to_string();
        let id = member_id(&[a.clone(), b.clone()], "t", None);
        assert_eq!(id, member_id(&[b, a.clone()], "t", None));
        let one = MemberId(1);
        let two = MemberId(2);
        assert_eq!(cluster_id([one, two]), cluster_id([two, one]));
        let first = member_id(std::slice::from_ref(&a), "", Some(1_700_000_000));
        assert_ne!(first, member_id(&[a], "", Some(1_700_000_001)));
    }
}
