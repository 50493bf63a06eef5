//! The remedies for common mistakes in starting a member. The server logs one in the field
//! `solution`, and the reference of errors shows it.

pub const DATA_DIR: &str =
    "set --data-dir to a directory that the member's user can read and write, or change its owner";

pub const LOCKED: &str = "if this member is already running, leave it; if the process that has the \
                          directory is another member, give each its own --data-dir";

pub const NO_ACCESS: &str = "let the member's user read and write its files, as with `chown -R`";

pub const WAL_PARENT: &str = "let the member's user write to the parent of the WAL directory, or \
                              make --wal-dir a subdirectory of one that it can write to";

pub const READ_ONLY: &str = "add the directory to ReadWritePaths= if the systemd unit has \
                             ProtectSystem=; otherwise mount the volume for writing, and look for \
                             disk errors in the kernel's log";

pub const OPEN_FILES: &str = "raise the limit on open files (`ulimit -n`, LimitNOFILE=)";

pub const DUPLICATE_URL: &str = "give each member a peer URL of its own in --initial-cluster";

pub const LEARNERS: &str = "set --max-learners to the value of the other members";

pub const LOCAL_NAME: &str = "set --name to this member's name in --initial-cluster";

pub const OWN_URLS: &str = "check that --name is this member's, and that each member has a name of \
                            its own in --initial-cluster; if so, give this member the same URLs in \
                            --initial-advertise-peer-urls as under its name there";

pub const FILE: &str = "correct the flag that names this file, or let the member's user read it \
                        and enter its directories; a relative path starts at the working directory";

pub const ADDRESS_IN_USE: &str = "find the process that listens there with `ss -ltnp`; if it is \
                                  this member, or is needed, leave it running; for another member, \
                                  choose another port in --listen-client-urls, --listen-peer-urls \
                                  or whichever flag has that address";

pub const FOREIGN_ADDRESS: &str =
    "use an address of this host, or 0.0.0.0, in --listen-client-urls and --listen-peer-urls";

pub const KEY_MISMATCH: &str =
    "set --key-file to the key of --cert-file, and --peer-key-file to that of --peer-cert-file";

pub const UNUSABLE_FILE: &str = "give the TLS flags files in PEM format, with keys for RSA, Ed25519 \
                                 or one of NIST's curves, such as P-256; with auto TLS, delete the \
                                 folder fixtures in the data directory, which the member creates \
                                 again";

pub const NO_CERTIFICATE: &str = "set --peer-cert-file and --peer-key-file for an https:// peer \
                                  URL, or --cert-file and --key-file for any other, or use \
                                  http:// in --listen-client-urls, --listen-peer-urls or \
                                  whichever flag has that URL";

pub const TOKEN_OPTIONS: &str = "set --auth-token to simple, or to \
                                 jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256 with the method \
                                 of those keys";

pub const TOKEN_KEYS: &str =
    "set pub-key in --auth-token to the public key of priv-key, or omit pub-key";

pub const REMOVED: &str = "keep the data directory until you know that the removal was intended; \
                           to rejoin, move it and any --wal-dir aside, run `etcdctl member add` \
                           unless you have, and start the member with \
                           --initial-cluster-state=existing";
