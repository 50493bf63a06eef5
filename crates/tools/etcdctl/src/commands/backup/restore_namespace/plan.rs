//! Decides which objects of a namespace are written, and in which order.

use std::collections::HashMap;

use api::{etcdserverpb::RangeRequest, kv::KeyValue};
use bytes::Bytes;
use go_flags::exit::{Failure, Outcome};
use key_copy::{
    object::Object,
    pattern::Exclusions,
    source::{Source, prefixed},
};

use super::{
    conflicts,
    layout::{self, Layout},
};

/// The longest chain of owners that is followed. It also ends cycles.
const DEPTH_MAX: usize = 32;
/// The reason for skipping an object that is marked for deletion.
pub(super) const TERMINATING: &str = "was already being deleted";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Restore,
    /// Its key exists, and is not changed.
    Keep,
    /// It is left out on purpose, for this reason.
    Skip(&'static str),
    /// It should be written but cannot be, for this reason.
    Conflict(String),
}

/// An object at the restore point.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) kv: KeyValue,
    pub(super) resource: String,
    pub(super) object: Object,
    pub(super) action: Action,
    /// Whether its key now holds another object, with a different UID.
    pub(super) is_replaced: bool,
}

/// The objects of a namespace in the order of writing, which begins with the Namespace itself.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) items: Vec<Item>,
    pub(super) warnings: Vec<String>,
}

/// The keys of the running cluster, by the names of their objects.
type Names = HashMap<Vec<u8>, Vec<Bytes>>;

/// Returns whether the namespace exists in the running cluster. Fails if it is terminating, because
/// Kubernetes would delete the restored objects again.
pub(super) fn check_cluster(layout: &Layout, now: &Source<'_>) -> Result<bool, Failure> {
    let name = &layout.namespace;
    let all = layout.key("namespaces/");
    if now.range(prefixed(&all)).peek()?.is_none() {
        return Err(Failure::error(format!(
            "the cluster has no Kubernetes namespaces under {all}; check --endpoints, and set \
             --etcd-prefix to the value that kube-apiserver uses"
        )));
    }
    let namespace = now.get(layout.namespace_key())?;
    if namespace.as_ref().is_some_and(|kv| Object::of(kv).is_terminating()) {
        return Err(Failure::error(format!(
            "namespace {name} is still terminating, so Kubernetes would delete the restored \
             objects again. Leave kube-controller-manager running until the namespace is gone; \
             `kubectl describe namespace {name}` shows what it is waiting for"
        )));
    }
    Ok(namespace.is_some())
}

impl Plan {
    /// Compares the namespace at the restore point with the running cluster.
    pub(super) fn new(
        layout: &Layout,
        now: &Source<'_>,
        then: &Source<'_>,
        exclusions: &Exclusions,
    ) -> Result<Plan, Failure> {
        check_cluster(layout, now)?;
        let mut plan = Plan::collect(layout, then)?;
        let mut names = Names::new();
        let mut keys = now.range(RangeRequest { keys_only: true, ..prefixed(&layout.root) });
        while let Some(kv) = keys.pop()? {
            names.entry(layout::name(&kv.key).to_vec()).or_default().push(kv.key);
        }
        // The objects of a resource are adjacent, and are read in pages.
        let mut folders = HashMap::new();
        for (at, item) in plan.items.iter_mut().enumerate() {
            let key = &item.kv.key;
            item.action = if item.resource == "events" {
                Action::Skip("is an event")
            } else if names.get(layout::name(key)).is_some_and(|keys| keys.contains(key)) {
                let folder = key.slice(..key.len() - layout::name(key).len());
                let rest = RangeRequest { key: key.clone(), ..prefixed(&folder) };
                let objects = folders.entry(folder).or_insert_with(|| now.range(rest));
                let current = objects.seek(key)?.map(|kv| Object::of(&kv));
                let uids = current.as_ref().and_then(Object::uid).zip(item.object.uid());
                item.is_replaced = uids.is_some_and(|(current, earlier)| current != earlier);
                Action::Keep
            } else if at == 0 {
                Action::Restore
            } else if item.kv.lease != 0 {
                Action::Skip("had a lease")
            } else if exclusions.contain(key) {
                Action::Skip("is excluded")
            } else if item.object.is_terminating() {
                Action::Skip(TERMINATING)
            } else {
                Action::Restore
            };
        }
        plan.warnings.extend(conflicts::check(&mut plan.items, layout, now, then)?);
        plan.follow_owners(now, &names)?;
        Ok(plan)
    }

    /// Returns the objects that are written.
    pub(super) fn restored(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| item.action == Action::Restore)
    }

    fn collect(layout: &Layout, then: &Source<'_>) -> Result<Plan, Failure> {
        let item = |kv: KeyValue, resource: String| {
            let object = Object::of(&kv);
            Item { kv, resource, object, action: Action::Restore, is_replaced: false }
        };
        let namespace = then.get(layout.namespace_key())?.map(|kv| item(kv, "namespaces".into()));
        let mut items = match namespace {
            Some(namespace) if !namespace.object.is_terminating() => vec![namespace],
            other => {
                return Err(Failure::error(format!(
                    "namespace {} {} at the restore point. Select an earlier state. In a backup, \
                     the command finds the last one before the deletion unless --at, --revision or \
                     --index is given",
                    layout.namespace,
                    if other.is_some() { "was already terminating" } else { "did not exist" },
                )));
            }
        };
        let mut keys = then.range(prefixed(&layout.root));
        let mut unknown = Vec::new();
        while let Some(kv) = keys.pop()? {
            if let Some(resource) = layout.resource(&kv.key) {
                items.push(item(kv, resource));
            } else if layout.resembles(&kv.key)
                && Object::of(&kv).text("/metadata/namespace") == Some(&layout.namespace)
            {
                unknown.push(kv.key);
            }
        }
        let warning = (!unknown.is_empty()).then(|| {
            format!(
                "These keys name the namespace, but are not where kube-apiserver stores objects, \
                 and are left out. The restore-keys command can restore them:{}",
                key_copy::list(&unknown)
            )
        });
        Ok(Plan { items, warnings: Vec::from_iter(warning) })
    }

    /// Leaves out the objects that the garbage collector would delete because none of their owners
    /// will exist, and sorts owners before their dependents.
    fn follow_owners(&mut self, now: &Source<'_>, names: &Names) -> Outcome {
        let owners = self.owners(now, names)?;
        let items = &mut self.items;
        let mut depths: Vec<usize> = items.iter().map(least_depth).collect();
        for _ in 0..DEPTH_MAX {
            for (at, owners) in owners.iter().enumerate().skip(1) {
                let mut has_owner = owners.is_empty();
                for owner in owners {
                    match *owner {
                        Owner::Outside { exists } => has_owner |= exists,
                        Owner::Item(owner) => {
                            depths[at] = depths[at].max(depths[owner] + 1);
                            let Item { action, is_replaced, .. } = &items[owner];
                            has_owner |=
                                matches!(action, Action::Restore | Action::Keep) && !is_replaced;
                        }
                    }
                }
                if !has_owner && matches!(items[at].action, Action::Restore | Action::Conflict(_)) {
                    items[at].action = Action::Skip("has no owner left");
                }
            }
        }
        let mut sorted: Vec<_> = depths.into_iter().zip(items.drain(..)).collect();
        sorted[1..].sort_by_key(|(depth, _)| *depth);
        items.extend(sorted.into_iter().map(|(_, item)| item));
        Ok(())
    }

    /// Resolves the owner references of each item.
    fn owners(&self, now: &Source<'_>, names: &Names) -> Result<Vec<Vec<Owner>>, Failure> {
        let mut by_uid = HashMap::new();
        let mut unreadable = HashMap::<_, Vec<_>>::new();
        for (at, item) in self.items.iter().enumerate() {
            match item.object.uid() {
                Some(uid) => drop(by_uid.insert(uid, vec![Owner::Item(at)])),
                None => unreadable.entry(layout::name(&item.kv.key)).or_default().push(at),
            }
        }
        let mut all = Vec::new();
        for item in &self.items {
            let mut owners = Vec::new();
            for reference in item.object.list("/metadata/ownerReferences") {
                let [uid, name] = ["uid", "name"].map(|of| reference[of].as_str().unwrap_or(""));
                if !by_uid.contains_key(uid) {
                    // An unreadable object with the owner's name may be the owner.
                    let candidates = unreadable.get(name.as_bytes()).into_iter().flatten();
                    let mut found: Vec<_> = candidates.map(|at| Owner::Item(*at)).collect();
                    let mut exists = false;
                    for key in names.get(name.as_bytes()).into_iter().flatten() {
                        let is_owner = |kv| Object::of(&kv).uid().is_none_or(|of| of == uid);
                        exists = exists || now.get(key)?.is_some_and(is_owner);
                    }
                    found.push(Owner::Outside { exists });
                    by_uid.insert(uid, found);
                }
                owners.extend(&by_uid[uid]);
            }
            all.push(owners);
        }
        Ok(all)
    }
}

/// The target of an owner reference.
#[derive(Clone, Copy, Debug)]
enum Owner {
    /// The item at this position.
    Item(usize),
    /// An object that is not in the plan, such as a cluster-scoped one.
    Outside { exists: bool },
}

/// Returns the depth of an object before its owners are considered. The owners of an unreadable
/// object are unknown, so it comes after the readable ones, in the order in which built-in
/// resources own each other.
fn least_depth(item: &Item) -> usize {
    match item.resource.as_str() {
        _ if item.object.is_readable() => 0,
        "pods" | "secrets" | "configmaps" | "persistentvolumeclaims" => DEPTH_MAX + 3,
        "replicasets" | "jobs" | "controllerrevisions" | "endpointslices" => DEPTH_MAX + 2,
        custom if custom.contains('.') => DEPTH_MAX,
        _ => DEPTH_MAX + 1,
    }
}
