//! The fields of a stored Kubernetes object that the backup commands use.

use api::kv::KeyValue;
use etcdctl_shell::decode::{Show, Style, paint::Screen, print::Printer};
use serde_json::Value;

/// Decodes a value as `etcdctl get --decode=json` does.
pub(super) fn decode(kv: &KeyValue, show: Show) -> Value {
    let mut printer =
        Printer { style: Style::Json, show, value_only: true, screen: Screen::PIPE, some: false };
    let mut json = Vec::new();
    let printed = printer.print(kv, "", &mut json).ok();
    printed.and_then(|()| serde_json::from_slice(&json).ok()).unwrap_or_default()
}

/// A decoded object. An unreadable value, such as an encrypted one, has no fields.
#[derive(Clone, Debug)]
pub(super) struct Object(Value);

impl Object {
    /// Decodes the value of a key.
    pub(super) fn of(kv: &KeyValue) -> Object {
        Object(decode(kv, Show::default()))
    }

    /// Returns whether the metadata could be decoded.
    pub(super) fn is_readable(&self) -> bool {
        self.text("/metadata/name").is_some()
    }

    /// Returns whether the object is marked for deletion.
    pub(super) fn is_terminating(&self) -> bool {
        self.text("/metadata/deletionTimestamp").is_some()
    }

    /// Returns the UID.
    pub(super) fn uid(&self) -> Option<&str> {
        self.text("/metadata/uid")
    }

    /// Returns the string at a JSON pointer.
    pub(super) fn text(&self, pointer: &str) -> Option<&str> {
        self.0.pointer(pointer)?.as_str()
    }

    /// Returns the elements of the list at a JSON pointer.
    pub(super) fn list(&self, pointer: &str) -> &[Value] {
        self.0.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    /// Returns the node ports of a Service.
    pub(super) fn node_ports(&self) -> Vec<i64> {
        let ports = self.list("/spec/ports").iter().map(|port| &port["nodePort"]);
        let ports = ports.chain(self.0.pointer("/spec/healthCheckNodePort"));
        ports.filter_map(Value::as_i64).filter(|port| *port != 0).collect()
    }

    /// Returns the cluster IPs of a Service.
    pub(super) fn cluster_ips(&self) -> Vec<&str> {
        let ips = self.list("/spec/clusterIPs").iter().filter_map(Value::as_str);
        ips.chain(self.text("/spec/clusterIP")).filter(|ip| !["", "None"].contains(ip)).collect()
    }
}
