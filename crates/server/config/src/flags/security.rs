//! Flags for TLS, access control and authentication.

use super::kind::Kind;
use super::row::{AS_IN_ETCD, Agreement::Same, Flag, Group, Status, rows};

const SELF_SIGNED: Status = Status::Built(
    "Generated keys use P-256 instead of P-521. A key pair that etcd generated is used as it is.",
);

pub(super) const CLIENT: &[Flag] = rows! { Group::Security;
    "cert-file", Kind::Text(|c| &mut c.client_tls.cert_file), AS_IN_ETCD,
    "Path of the TLS certificate that the member presents to clients on https URLs. The file is \
     reloaded when it changes.";
    "key-file", Kind::Text(|c| &mut c.client_tls.key_file), AS_IN_ETCD,
    "Path of the private key for --cert-file.";
    "client-cert-auth", Kind::Bool(|c| &mut c.client_tls.client_cert_auth), AS_IN_ETCD,
    "Require every client on a TLS listener to present a certificate signed by a CA in \
     --trusted-ca-file, and reject all others. Without that file, the system's CAs are trusted. \
     When authentication is enabled, the certificate's Common Name is used as the user name. \
     Listeners on http URLs are not protected.";
    "client-cert-file", Kind::Text(|c| &mut c.client_tls.client_cert_file),
    Status::Built(
        "The file is loaded at startup but not used, because oxetcd does not connect to itself."
    ),
    "Path of the certificate for connections to the member's own client listener.";
    "client-key-file", Kind::Text(|c| &mut c.client_tls.client_key_file),
    Status::Built("The file is loaded at startup but not used."),
    "Path of the private key for --client-cert-file.";
    "client-crl-file", Kind::Text(|c| &mut c.client_tls.crl_file),
    Status::Built("PEM is accepted as well as DER."),
    "Path of a certificate revocation list (CRL). Clients whose certificate is listed in it are \
     rejected. It has no effect unless client certificates are required.";
    "client-cert-allowed-hostname", Kind::Words(|c| &mut c.client_tls.allowed_hostname), AS_IN_ETCD,
    "Comma-separated host names. If set, a client certificate is accepted only if it is valid \
     for one of them. It has no effect unless client certificates are required.";
    "trusted-ca-file", Kind::Text(|c| &mut c.client_tls.trusted_ca_file), AS_IN_ETCD,
    "Path of the CA bundle used to verify client certificates. Setting it makes a valid client \
     certificate mandatory on TLS listeners, even without --client-cert-auth.";
    "auto-tls", Kind::Bool(|c| &mut c.client_tls.auto_tls), SELF_SIGNED,
    "Generate a self-signed certificate for client connections, unless --cert-file is set. \
     Traffic is encrypted, but client certificates are not verified.";
};

pub(super) const PEER: &[Flag] = rows! { Group::Security;
    "peer-cert-file", Kind::Text(|c| &mut c.peer_tls.cert_file), AS_IN_ETCD,
    "Path of the TLS certificate that the member presents to other members, both as a server \
     and, unless --peer-client-cert-file is set, as a client. The file is reloaded when it \
     changes.";
    "peer-key-file", Kind::Text(|c| &mut c.peer_tls.key_file), AS_IN_ETCD,
    "Path of the private key for --peer-cert-file.";
    "peer-client-cert-auth", Kind::Bool(|c| &mut c.peer_tls.client_cert_auth), AS_IN_ETCD,
    "Require every connection to a TLS peer listener to present a certificate signed by a CA in \
     --peer-trusted-ca-file, and reject all others. Without that file, the system's CAs are \
     trusted. Listeners on http URLs are not protected.";
    "peer-client-cert-file", Kind::Text(|c| &mut c.peer_tls.client_cert_file), AS_IN_ETCD,
    "Path of the certificate to present when connecting to other members. If empty, \
     --peer-cert-file is used.";
    "peer-client-key-file", Kind::Text(|c| &mut c.peer_tls.client_key_file), AS_IN_ETCD,
    "Path of the private key for --peer-client-cert-file.";
    "peer-trusted-ca-file", Kind::Text(|c| &mut c.peer_tls.trusted_ca_file), AS_IN_ETCD,
    "Path of the CA bundle used to verify the certificates of other members. Setting it makes a \
     valid certificate mandatory on TLS peer listeners, even without --peer-client-cert-auth.";
    "peer-cert-allowed-cn", Kind::Words(|c| &mut c.peer_tls.allowed_cn), AS_IN_ETCD,
    "Comma-separated Common Names. If set, a peer certificate is accepted only if it has one of \
     them. Cannot be combined with --peer-cert-allowed-hostname. Incoming connections are \
     checked only if peer certificates are required.";
    "peer-cert-allowed-hostname", Kind::Words(|c| &mut c.peer_tls.allowed_hostname), AS_IN_ETCD,
    "Comma-separated host names. If set, a peer certificate is accepted only if it is valid for \
     one of them. Cannot be combined with --peer-cert-allowed-cn. Incoming connections are \
     checked only if peer certificates are required.";
    "peer-auto-tls", Kind::Bool(|c| &mut c.peer_tls.auto_tls), SELF_SIGNED,
    "Generate a self-signed certificate for peer connections, unless --peer-cert-file is set. \
     Traffic is encrypted, but members are not authenticated.";
    "peer-crl-file", Kind::Text(|c| &mut c.peer_tls.crl_file),
    Status::Built("PEM is accepted as well as DER."),
    "Path of a certificate revocation list (CRL). Peers whose certificate is listed in it are \
     rejected.";
    "peer-skip-client-san-verification",
    Kind::Bool(|c| &mut c.peer_tls.skip_client_san_verification),
    AS_IN_ETCD,
    "Do not check that a connecting peer's IP address matches the Subject Alternative Names of \
     its certificate. The certificate chain is still verified.";
};

pub(super) const SHARED: &[Flag] = rows! { Group::Security;
    "self-signed-cert-validity", Kind::Uint("uint", |c| &mut c.self_signed_cert_validity),
    AS_IN_ETCD,
    "Validity in years of the certificates that --auto-tls and --peer-auto-tls generate.";
    "cipher-suites", Kind::Words(|c| &mut c.cipher_suites),
    Status::Built(
        "Only suites with ECDHE and either AES-GCM or ChaCha20 are supported; Go's other suites \
         are skipped with a warning."
    ),
    "Comma-separated TLS 1.2 cipher suites to allow for clients and peers, by their names in Go. \
     If empty, the default suites are used. Cannot be combined with --tls-min-version=TLS1.3.";
    "cors", Kind::Urls(|c| &mut c.cors, "*"), AS_IN_ETCD,
    "Comma-separated origins that may send cross-origin (CORS) requests from a browser; * allows \
     any origin.";
    "host-whitelist", Kind::UniqueWords(|c| &mut c.host_whitelist), AS_IN_ETCD,
    "Comma-separated host names to accept in the Host header of HTTP requests without TLS, as a \
     defense against DNS rebinding; * accepts any host.";
    "tls-min-version", Kind::Text(|c| &mut c.tls_min_version), AS_IN_ETCD,
    "Minimum TLS version: TLS1.2 or TLS1.3.";
    "tls-max-version", Kind::Text(|c| &mut c.tls_max_version), AS_IN_ETCD,
    "Maximum TLS version: TLS1.2 or TLS1.3. If empty, the highest supported version is allowed.";
};

pub(super) const AUTH: &[Flag] = rows! { Group::Auth;
    "auth-token", Kind::Text(|c| &mut c.auth_token),
    Status::Built("RSA keys shorter than 2048 bits are rejected."),
    "Type of authentication token: simple for random, unsigned tokens, or jwt with options for \
     signed ones, as in jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m.";
    "bcrypt-cost", Kind::Uint("uint", |c| &mut c.bcrypt_cost), AS_IN_ETCD,
    "Cost factor of bcrypt for hashing passwords, from 4 to 31. Each step doubles the CPU time \
     of a login.";
    "auth-token-ttl", Kind::Uint("uint", |c| &mut c.auth_token_ttl), AS_IN_ETCD,
    "Time in seconds after which an unused simple token expires.";
    "watch-requires-permission", Kind::Bool(|c| &mut c.watch_needs_right), Status::Extension,
    "Cancel a watch when its user loses read permission for the watched keys. By default, as in \
     etcd, permissions are checked only when a watch is created.",
    Same;
};
