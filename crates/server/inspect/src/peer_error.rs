//! The remedies for errors between two members, for the doctor and for a failed join. It is the
//! counterpart of [`crate::obstacle`] for the `--peer-` flags.

pub use rafthttp::Cause;
use tls::Flaw;

/// Returns whether a URL leads every caller to its own host.
pub fn is_loopback(url: &str) -> bool {
    let address = url.split('/').nth(2).unwrap_or(url);
    address.starts_with("localhost:")
        || address.parse().is_ok_and(|it: std::net::SocketAddr| it.ip().is_loopback())
}

/// Returns the steps of the remedy, one on each line.
pub fn remedy(cause: Cause, caller: &str, listener: &str) -> String {
    match cause {
        Cause::Refused => format!(
            "check that {listener} runs, with the address and port of its peer URL in \
             --listen-peer-urls\n\
             if it does and that URL is right, allow connections from {caller} to that port in the \
             firewall"
        ),
        Cause::Unresolved => format!(
            "if {listener} is down, start it, because a container's name may resolve only \
             while it runs\n\
             if it runs, make its name resolve on the host of {caller}, or correct its peer URL"
        ),
        Cause::NeedsTls | Cause::LacksTls => format!(
            "use the same scheme in the peer URL of {listener} and in its --listen-peer-urls, \
             which has {}://",
            if cause == Cause::NeedsTls { "https" } else { "http" }
        ),
        Cause::NotPeerPort | Cause::OtherMember => format!(
            "make the peer URL of {listener} lead to its own --listen-peer-urls, whose port \
             is usually 2380"
        ),
        Cause::ListenerCertificate(flaw) => {
            let file = format!("--peer-cert-file of {listener}");
            certificate_remedy(flaw, &file, caller, "the host of its peer URL")
        }
        Cause::CallerCertificate(flaw) => {
            let file = format!("--peer-cert-file (or --peer-client-cert-file) of {caller}");
            certificate_remedy(flaw, &file, listener, "the address that it connects from")
        }
        Cause::NoCertificate => format!(
            "set --peer-cert-file and --peer-key-file of {caller} to a certificate from a CA \
             in --peer-trusted-ca-file of {listener}"
        ),
        Cause::Rejected => {
            format!("read the reason after \"rejected connection\" in the log of {listener}")
        }
        Cause::OtherCluster => format!(
            "compare --initial-cluster, --initial-cluster-token, --initial-cluster-state and \
             --data-dir of {listener} with those of {caller}\n\
             if one of them was restored, check that both were restored from the same file, with \
             the same tool and revision flags\n\
             add the client URL of {listener} to --endpoints, and run the doctor again"
        ),
        Cause::Incompatible => {
            format!(
                "run releases on {caller} and {listener} that are at most one minor version apart"
            )
        }
        Cause::Removed | Cause::UnknownCaller => {
            format!(
                "run the doctor on the client URL of {listener}, whose member list lacks {caller}"
            )
        }
    }
}

/// `verifier` has rejected the certificate in `file`, which must be valid for `address`. Where
/// either side can be wrong, the steps say how to tell.
fn certificate_remedy(flaw: Flaw, file: &str, verifier: &str, address: &str) -> String {
    match flaw {
        Flaw::UnknownCa => format!(
            "if --peer-trusted-ca-file of {verifier} lacks the cluster's peer CA, add it\n\
             if {file} is from another CA or lacks an intermediate certificate, replace it"
        ),
        Flaw::Expired => format!(
            "check the clock of {verifier}\n\
             if it is right, renew {file}, or its CA if that has expired"
        ),
        Flaw::KeyUsage => format!(
            "reissue {file} with the extended key usages serverAuth and clientAuth\n\
             if it has both, a CA in its chain allows only one, so reissue that CA"
        ),
        Flaw::Names => format!("reissue {file} with {address} as a subject alternative name"),
        Flaw::NotAllowed => format!(
            "compare the names in {file} with --peer-cert-allowed-cn or \
             --peer-cert-allowed-hostname of {verifier}, and correct the wrong one"
        ),
        Flaw::Other => format!("check {file} and its CAs for the fault that the error names"),
    }
}
