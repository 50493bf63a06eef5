//! Finds the objects that conflict with what the cluster has defined or allocated since their
//! deletion.
//!
//! A restore bypasses kube-apiserver and the scheduler, which would otherwise prevent these
//! conflicts. Each check changes the actions of the items, and returns warnings about what it could
//! not check.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use go_flags::exit::Failure;
use go_text::quote::shell_word;
use key_copy::{
    object::Object,
    source::{Source, prefixed},
};
use key_view::decode::text;
use serde_json::json;

use super::{
    layout::Layout,
    plan::{Action, Item},
};

type Warnings = Result<Vec<String>, Failure>;

pub(super) fn check(
    items: &mut [Item],
    layout: &Layout,
    now: &Source<'_>,
    then: &Source<'_>,
) -> Warnings {
    let warnings = [
        definitions(items, layout, now, then)?,
        services(items, layout, now)?,
        devices(items, layout, now)?,
        endpoints(items, layout, now)?,
    ];
    Ok(warnings.concat())
}

/// Finds custom resources that the API server could not serve.
fn definitions(
    items: &mut [Item],
    layout: &Layout,
    now: &Source<'_>,
    then: &Source<'_>,
) -> Warnings {
    let mut definitions = BTreeMap::new();
    let mut unreadable = BTreeSet::new();
    for item in items.iter_mut().filter(|item| item.action == Action::Restore) {
        let Some(key) = layout.definition_key(&item.resource) else { continue };
        if !definitions.contains_key(&key) {
            let current = now.get(&key)?.map(|kv| Object::of(&kv));
            definitions.insert(key.clone(), (then.get(&key)?.is_some(), current));
        }
        let name = &item.resource;
        let problem = match &definitions[&key] {
            // An aggregated API server has no definitions.
            (false, None) => None,
            (true, None) => Some("no longer exists; install it again".to_owned()),
            (_, Some(definition)) if definition.is_terminating() => {
                Some("is being deleted; install it again when it is gone".to_owned())
            }
            (_, Some(definition)) if !definition.is_complete() => {
                unreadable.insert(key);
                None
            }
            (_, Some(definition)) => version_problem(name, definition, &item.object),
        };
        if let Some(problem) = problem {
            item.action = Action::Conflict(format!("CustomResourceDefinition {name} {problem}"));
        }
    }
    let warning = (!unreadable.is_empty()).then(|| {
        format!(
            "These definitions are encrypted or in an unknown format, so the versions of their \
             objects could not be checked:{}",
            key_copy::list(&Vec::from_iter(unreadable))
        )
    });
    Ok(Vec::from_iter(warning))
}

/// One object in a version that its definition lacks makes every list of that resource fail.
/// Kubernetes allows the removal of any version that is not among the stored ones.
fn version_problem(name: &str, definition: &Object, object: &Object) -> Option<String> {
    let version = object.text("/apiVersion")?.rsplit('/').next()?;
    let defined = definition.list("/spec/versions");
    let stored = definition.list("/status/storedVersions");
    if !defined.is_empty() && defined.iter().all(|of| of["name"] != version) {
        return Some(format!("no longer has version {version}; add it again"));
    }
    let patch = json!([{"op": "add", "path": "/status/storedVersions/-", "value": version}]);
    (!stored.is_empty() && stored.iter().all(|of| of != version)).then(|| {
        format!(
            "no longer lists {version} in status.storedVersions; add it with `kubectl patch crd {} \
             --subresource=status --type=json -p {}`",
            shell_word(name),
            shell_word(&patch.to_string())
        )
    })
}

/// Finds Services whose node ports or cluster IPs now belong to other Services.
fn services(items: &mut [Item], layout: &Layout, now: &Source<'_>) -> Warnings {
    let allocations = |service: &Object| -> Vec<(String, ())> {
        service.service_allocations().into_iter().map(|name| (name, ())).collect()
    };
    let items = restored(items, &["services"]);
    let holders = Holders::read(now, &layout.key("services/specs/"), &items, allocations)?;
    for item in items {
        for (allocation, ()) in allocations(&item.object) {
            if let Some((holder, ())) = holders.by_allocation.get(&allocation) {
                let reason = format!("{allocation} now belongs to Service {holder}");
                item.action = Action::Conflict(reason + "; change or delete it");
                break;
            }
        }
    }
    Ok(holders.warning("Services", "node ports and cluster IPs"))
}

/// Finds ResourceClaims whose devices are now allocated to other claims.
fn devices(items: &mut [Item], layout: &Layout, now: &Source<'_>) -> Warnings {
    // The name of each device, and whether it was allocated as a share.
    let allocations = |claim: &Object| -> Vec<(String, bool)> {
        let results = claim.list("/status/allocation/devices/results").iter();
        let exclusive = results.filter(|result| result["adminAccess"] != true);
        let device = |result: &serde_json::Value| {
            let parts = ["driver", "pool", "device"].map(|of| result[of].as_str().unwrap_or(""));
            (format!("device {}", parts.join("/")), result["shareID"].is_string())
        };
        exclusive.map(device).collect()
    };
    let items = restored(items, &["resourceclaims"]);
    let holders = Holders::read(now, &layout.key("resourceclaims/"), &items, allocations)?;
    let mut shared = BTreeSet::new();
    for item in items {
        for (device, is_share) in allocations(&item.object) {
            match holders.by_allocation.get(&device) {
                None => {}
                Some((_, true)) if is_share => drop(shared.insert(device)),
                Some((holder, _)) => {
                    item.action = Action::Conflict(format!(
                        "{device} now belongs to ResourceClaim {holder}; delete that claim, or \
                         exclude this one and the pods that use it"
                    ));
                }
            }
        }
    }
    let mut warnings = holders.warning("ResourceClaims", "devices");
    if !shared.is_empty() {
        warnings.push(format!(
            "Other claims share these devices, and their remaining capacity could not be checked:{}",
            key_copy::list(&Vec::from_iter(shared))
        ));
    }
    Ok(warnings)
}

/// Leaves out the EndpointSlices and Endpoints that would send traffic to a pod that now has the IP
/// address of a deleted one. Their controllers create them again.
fn endpoints(items: &mut [Item], layout: &Layout, now: &Source<'_>) -> Warnings {
    // Each address that the pod has to itself, and the UID of the pod.
    let allocations = |pod: &Object| -> Vec<(String, String)> {
        let has_finished = matches!(pod.text("/status/phase"), Some("Succeeded" | "Failed"));
        let holds_addresses = !has_finished && !pod.is_true("/spec/hostNetwork");
        let ips = pod.list("/status/podIPs").iter().filter_map(|of| of["ip"].as_str());
        let ips = ips.chain(pod.text("/status/podIP")).filter(|_| holds_addresses);
        ips.map(|ip| (ip.to_owned(), pod.uid().unwrap_or_default().to_owned())).collect()
    };
    let items = restored(items, &["endpointslices", "endpoints"]);
    let holders = Holders::read(now, &layout.key("pods/"), &items, allocations)?;
    let mut stale = Vec::new();
    for item in items {
        let is_reused = |(ip, uid): &(&str, &str)| {
            holders.by_allocation.get(*ip).is_some_and(|(_, holder)| holder != uid)
        };
        if item.object.endpoints().iter().any(is_reused) {
            item.action = Action::Skip("names the IP address of another pod");
            stale.push(item.kv.key.clone());
        }
    }
    let mut warnings = holders.warning("pods or endpoints", "IP addresses");
    if !stale.is_empty() {
        warnings.push(format!(
            "These objects name IP addresses that now belong to other pods, and are left out. \
             kube-controller-manager creates them again. Start it only when the kubelets have \
             reported the new addresses of the restored pods, or leave out the pods with --exclude \
             {}:{}",
            shell_word(&layout.key("pods")),
            key_copy::list(&stale)
        ));
    }
    Ok(warnings)
}

fn restored<'a>(items: &'a mut [Item], resources: &[&str]) -> Vec<&'a mut Item> {
    let is_wanted = |item: &&mut Item| {
        item.action == Action::Restore && resources.contains(&item.resource.as_str())
    };
    items.iter_mut().filter(is_wanted).collect()
}

/// The allocations of one resource in the running cluster.
struct Holders<T> {
    /// The namespace and name of the object that holds each allocation, and further details.
    by_allocation: HashMap<String, (String, T)>,
    /// Whether all holders, and all items that are compared with them, could be decoded.
    are_complete: bool,
}

impl<T> Holders<T> {
    /// Reads the objects below a prefix, unless there are no items to compare with them.
    fn read(
        now: &Source<'_>,
        prefix: &str,
        items: &[&mut Item],
        allocations: impl Fn(&Object) -> Vec<(String, T)>,
    ) -> Result<Holders<T>, Failure> {
        let mut are_complete = items.iter().all(|item| item.object.is_complete());
        let mut objects = now.range(prefixed(prefix));
        let mut by_allocation = HashMap::new();
        while !items.is_empty()
            && let Some(kv) = objects.pop()?
        {
            let object = Object::of(&kv);
            let name = text::key(&kv.key[prefix.len()..]);
            are_complete &= object.is_complete();
            for (allocation, details) in allocations(&object) {
                by_allocation.insert(allocation, (name.to_string(), details));
            }
        }
        Ok(Holders { by_allocation, are_complete })
    }

    fn warning(&self, objects: &str, allocations: &str) -> Vec<String> {
        Vec::from_iter((!self.are_complete).then(|| {
            format!(
                "Some {objects} are encrypted or in an unknown format, so their {allocations} \
                 could not be checked. After the restore, look for duplicates."
            )
        }))
    }
}
