//! Where kube-apiserver stores objects. Below its `--etcd-prefix`, the keys have these forms:
//!
//! | Objects | In a namespace | Cluster-scoped |
//! |---|---|---|
//! | Built-in resources | RESOURCE/NAMESPACE/NAME | RESOURCE/NAME |
//! | Services and Endpoints | services/specs/NAMESPACE/NAME, services/endpoints/NAMESPACE/NAME | |
//! | Custom resources | GROUP/RESOURCE/NAMESPACE/NAME | GROUP/RESOURCE/NAME |
//!
//! The group of a custom resource always contains a dot, and a built-in resource never does. No
//! name contains a slash. The key therefore determines the namespace, even if the value is
//! encrypted.

use go_flags::exit::Failure;

/// One namespace in one cluster's keys.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    /// The prefix of all keys. It starts and ends with a slash.
    pub(super) root: String,
    pub(super) namespace: String,
}

impl Layout {
    /// Normalizes the prefix as kube-apiserver does, and validates the name.
    pub(super) fn new(prefix: &str, namespace: &[u8]) -> Result<Layout, Failure> {
        let is_valid = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let name = String::from_utf8_lossy(namespace).into_owned();
        if namespace.is_empty() || !namespace.iter().all(is_valid) {
            return Err(Failure::bad_args(format!(
                "{name:?} is not a valid namespace name: expected lowercase letters, digits and '-'"
            )));
        }
        let segments = prefix.split('/').filter(|segment| !segment.is_empty());
        let root = segments.fold("/".to_owned(), |root, segment| root + segment + "/");
        Ok(Layout { root, namespace: name })
    }

    /// Returns the key of a path below the prefix.
    pub(super) fn key(&self, path: &str) -> String {
        format!("{}{path}", self.root)
    }

    pub(super) fn namespace_key(&self) -> String {
        self.key(&format!("namespaces/{}", self.namespace))
    }

    /// Returns the key of the CustomResourceDefinition, if the resource has a group.
    pub(super) fn definition_key(&self, resource: &str) -> Option<String> {
        let path = format!("apiextensions.k8s.io/customresourcedefinitions/{resource}");
        resource.contains('.').then(|| self.key(&path))
    }

    /// Returns the resource of a key that is in the namespace, as in `pods` or
    /// `orders.example.com`.
    pub(super) fn resource(&self, key: &[u8]) -> Option<String> {
        let path = std::str::from_utf8(key).ok()?.strip_prefix(&self.root)?;
        let segments: Vec<&str> = path.split('/').collect();
        let (resource, namespace) = match segments[..] {
            ["services", "specs", namespace, _] => ("services".to_owned(), namespace),
            ["services", "endpoints", namespace, _] => ("endpoints".to_owned(), namespace),
            [group, resource, namespace, _] if group.contains('.') => {
                (format!("{resource}.{group}"), namespace)
            }
            [resource, namespace, _] if !resource.contains('.') => (resource.to_owned(), namespace),
            _ => return None,
        };
        (namespace == self.namespace).then_some(resource)
    }

    /// Returns whether the segment before the name is the namespace, whatever precedes it.
    pub(super) fn resembles(&self, key: &[u8]) -> bool {
        key.rsplit(|byte| *byte == b'/').nth(1) == Some(self.namespace.as_bytes())
    }
}

/// Returns the name of the object at a key.
pub(super) fn name(key: &[u8]) -> &[u8] {
    key.rsplit(|byte| *byte == b'/').next().unwrap_or_default()
}
