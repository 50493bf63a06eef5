//! Keeps a restored Kubernetes Service from sharing a node port or a cluster IP with another.
//! kube-apiserver prevents that, but a restore bypasses it.

use std::collections::{BTreeSet, HashMap};

use api::error::Error;
use go_flags::exit::{Failure, Outcome};
use key_view::decode::text;

use crate::{
    changes::Change,
    object::Object,
    source::{Source, prefixed},
};

const FOLDER: &[u8] = b"/services/specs/";

/// Fails if the changes give a Service what one outside of them has now.
pub fn check(now: &Source<'_>, changes: &[Change]) -> Outcome {
    let mut folders = BTreeSet::new();
    let mut changed = BTreeSet::new();
    let mut wanted = HashMap::new();
    for change in changes {
        let key = change.key();
        let Some(at) = key.windows(FOLDER.len()).position(|part| part == FOLDER) else { continue };
        // Each Kubernetes cluster has a folder of its own.
        let folder = key.slice(..at + FOLDER.len());
        for allocation in change.then.iter().flat_map(|kv| Object::of(kv).service_allocations()) {
            wanted.insert((folder.clone(), allocation), key.clone());
            folders.insert(folder.clone());
        }
        changed.insert(key.clone());
    }

    let mut conflicts = BTreeSet::new();
    for folder in folders {
        let mut services = now.range(prefixed(&folder));
        // A user may be limited to the Services of one namespace.
        if services.peek().is_err_and(|it| it.message.contains(Error::PermissionDenied.message())) {
            eprintln!(
                "Warning: you may not read all of {}, so node ports and cluster IPs were not \
                 checked for duplicates.",
                text::key(&folder)
            );
            continue;
        }
        while let Some(kv) = services.pop()? {
            for allocation in Object::of(&kv).service_allocations() {
                let rival = wanted.get(&(folder.clone(), allocation.clone()));
                if let Some(key) = rival.filter(|_| !changed.contains(&kv.key)) {
                    let [key, holder] = [key, &kv.key].map(|key| text::key(key));
                    conflicts.insert(format!("\n  {key}: {allocation} now belongs to {holder}"));
                }
            }
        }
    }
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(Failure::error(format!(
        "some Services conflict with the cluster. Nothing was written. Change or delete the \
         Services that are in their way, or leave them out with --exclude.{}",
        String::from_iter(conflicts)
    )))
}

#[cfg(test)]
mod tests {
    use api::kv::KeyValue;
    use serde_json::json;

    use super::*;

    fn service(key: &'static str, port: i64) -> KeyValue {
        let spec = json!({"clusterIP": "None", "ports": [{"nodePort": port}]});
        let value =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": spec});
        KeyValue { key: key.into(), value: value.to_string().into(), ..KeyValue::default() }
    }

    #[test]
    fn a_node_port_is_taken_only_by_a_service_that_keeps_it_in_the_same_cluster() {
        let holder = service("/registry/services/specs/a/new", 30001);
        let now = Source::of(vec![holder.clone()]);
        let restore = |key, port| Change { now: None, then: Some(service(key, port)) };
        let taken = restore("/registry/services/specs/a/old", 30001);

        let error = check(&now, std::slice::from_ref(&taken)).unwrap_err().message;
        assert!(
            error.ends_with("a/old: node port 30001 now belongs to /registry/services/specs/a/new"),
            "{error}"
        );

        check(&now, &[Change { now: Some(holder), then: None }, taken]).unwrap();
        check(&now, &[restore("/registry/services/specs/a/new", 30001)]).unwrap();
        check(&now, &[restore("/registry/services/specs/a/old", 30002)]).unwrap();
        check(&now, &[restore("/other/services/specs/a/old", 30001)]).unwrap();
    }
}
