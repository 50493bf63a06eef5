//! kubeadm's client certificate, as the default of every command that is typed into `sh` on a
//! terminal.
//!
//! The shell does not export `ETCDCTL_CERT` and the like, because a command that passes `--cert`
//! would then fail with a conflict. It exports the directory, and each command decides for itself.

use std::path::Path;

use go_flags::flag::Flags;

use crate::global::variable;

/// The variable through which the shell names the directory.
pub(crate) const VARIABLE: &str = "OXETCD_KUBEADM_PKI";
/// The directory of certificates in the pod that kubeadm creates.
pub(crate) const DIRECTORY: &str = "/etc/kubernetes/pki/etcd";
/// The files there that are meant for a client of the member, by flag.
const FILES: [(&str, &str); 3] =
    [("cacert", "ca.crt"), ("cert", "healthcheck-client.crt"), ("key", "healthcheck-client.key")];

/// Sets the certificate flags to kubeadm's files, unless the user has chosen a certificate, or the
/// environment names another cluster. `flags` already has the values of the environment.
pub(crate) fn use_certificates(flags: &mut Flags, environment: impl Fn(&str) -> Option<String>) {
    let given = |name: &str| environment(name).filter(|value| !value.is_empty());
    let Some(directory) = given(VARIABLE) else { return };
    let files = FILES.map(|(flag, name)| (flag, Path::new(&directory).join(name)));
    if given(&variable("endpoints")).is_some()
        || flags.changed("discovery-srv")
        || files.iter().any(|(flag, file)| flags.changed(flag) || !file.exists())
    {
        return;
    }
    for (flag, file) in files {
        let flag = flags.find(flag).expect("every command has the certificate flags");
        flags.set(flag, &file.to_string_lossy()).expect("a path is a valid text");
    }
}
