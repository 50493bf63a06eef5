//! Checks that a peer connects from an address that its certificate names (etcd's `checkCertSAN`).
//!
//! A certificate without names passes. One with IP addresses passes if the peer's is among them.
//! One with DNS names passes if the peer's address resolves to one of them (here a wildcard stands
//! for any number of labels), or if one of them resolves to the peer's address.

use std::{net::IpAddr, sync::Arc};

use tokio::{sync::Semaphore, task::JoinSet};

use crate::{
    error::Error,
    identity::{PeerIdentity, VerifiedCertificate},
    lookup::look_up,
    shared_lookup::SharedLookups,
};

/// The most names of one certificate that are looked up at once.
const FORWARD_LOOKUPS_MAX: usize = 16;

static REVERSE_LOOKUPS: SharedLookups<IpAddr, Vec<String>> = SharedLookups::new();

/// Checks the identity of a connection.
pub(crate) async fn check(identity: &PeerIdentity) -> Result<(), Error> {
    let (Some(certificate), Some(remote)) = (&identity.certificate, identity.remote) else {
        return Ok(());
    };
    let address = remote.ip().to_canonical();
    if names_nothing(certificate) || certificate.ip_addresses.contains(&address) {
        return Ok(());
    }
    if certificate.dns_names.is_empty() {
        let valid: Vec<String> = certificate.ip_addresses.iter().map(IpAddr::to_string).collect();
        let valid = valid.join(", ");
        return Err(Error::Address(format!(
            "x509: certificate is valid for {valid}, not {address}"
        )));
    }
    let reverse = REVERSE_LOOKUPS.get(address, |address| Ok(reverse_lookup(*address)));
    let reverse = async { reverse.await.unwrap_or_default() };
    if has_name(address, &certificate.dns_names, reverse, forward_lookup).await {
        return Ok(());
    }
    let names = &certificate.dns_names;
    let names: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
    let names = names.join(" ");
    Err(Error::Address(format!("tls: \"{address}\" does not match any of DNSNames [{names}]")))
}

fn names_nothing(certificate: &VerifiedCertificate) -> bool {
    certificate.ip_addresses.is_empty() && certificate.dns_names.is_empty()
}

/// Whether one of the certificate's names belongs to the address. The lookups run concurrently and
/// the first match decides, so that one that is slow cannot use up the handshake's time.
async fn has_name<F: Future<Output = Vec<IpAddr>> + Send + 'static>(
    address: IpAddr,
    names: &[String],
    reverse: impl Future<Output = Vec<String>> + Send + 'static,
    forward: impl Fn(String) -> F,
) -> bool {
    let mut lookups = JoinSet::new();
    let turns = Arc::new(Semaphore::new(FORWARD_LOOKUPS_MAX));
    for name in names.iter().filter(|name| !name.starts_with("*.")) {
        let (lookup, turns) = (forward(name.clone()), turns.clone());
        lookups.spawn(async move {
            let _turn = turns.acquire().await;
            lookup.await.contains(&address)
        });
    }
    let names = names.to_vec();
    lookups.spawn(async move {
        reverse.await.iter().any(|found| names.iter().any(|name| covers(name, found)))
    });
    while let Some(matched) = lookups.join_next().await {
        if matched.unwrap_or(false) {
            return true;
        }
    }
    false
}

/// Whether a name in a certificate covers a name that a reverse lookup found.
fn covers(name: &str, found: &str) -> bool {
    let found = found.strip_suffix('.').unwrap_or(found);
    if name.starts_with("*.") { found.ends_with(&name[1..]) } else { found == name }
}

async fn forward_lookup(name: String) -> Vec<IpAddr> {
    // To `look_up`, an empty name means this machine.
    if name.is_empty() {
        return Vec::new();
    }
    let addresses = look_up(&name, 0).await.unwrap_or_default();
    addresses.iter().map(|address| address.ip().to_canonical()).collect()
}

/// The names of an address, from the file of hosts or from a name server.
fn reverse_lookup(address: IpAddr) -> Vec<String> {
    match address {
        IpAddr::V4(v4) => names_of(&v4.octets(), libc::AF_INET),
        IpAddr::V6(v6) => names_of(&v6.octets(), libc::AF_INET6),
    }
}

unsafe extern "C" {
    /// The look-up of glibc and musl that yields aliases too, unlike `getnameinfo`.
    fn gethostbyaddr_r(
        address: *const libc::c_void,
        length: libc::socklen_t,
        family: libc::c_int,
        entry: *mut libc::hostent,
        buffer: *mut libc::c_char,
        buffer_length: libc::size_t,
        result: *mut *mut libc::hostent,
        error: *mut libc::c_int,
    ) -> libc::c_int;
}

/// All names of an address of this family.
fn names_of(octets: &[u8], family: libc::c_int) -> Vec<String> {
    const BUFFER_MAX: usize = 64 * 1024;
    let length = libc::socklen_t::try_from(octets.len()).expect("an address has 4 or 16 bytes");
    let mut buffer = vec![0; 4096];
    loop {
        // SAFETY: all zeros is a value of this plain C structure, and nothing reads it before it
        // is filled.
        let mut entry: libc::hostent = unsafe { std::mem::zeroed() };
        let mut result = std::ptr::null_mut();
        let mut error = 0;
        // SAFETY: every pointer is to a live value of the type and length that is given with it.
        let status = unsafe {
            gethostbyaddr_r(
                octets.as_ptr().cast(),
                length,
                family,
                &raw mut entry,
                buffer.as_mut_ptr(),
                buffer.len(),
                &raw mut result,
                &raw mut error,
            )
        };
        if status == libc::ERANGE && buffer.len() < BUFFER_MAX {
            buffer.resize(buffer.len() * 2, 0);
            continue;
        }
        if status != 0 || result.is_null() {
            return Vec::new();
        }
        // SAFETY: on success `entry` points into `buffer`, which lives until the end of this turn.
        return unsafe { texts(&entry) };
    }
}

/// The name and the aliases of an entry.
///
/// # Safety
/// The entry was filled by a successful look-up, and its buffer is alive.
unsafe fn texts(entry: &libc::hostent) -> Vec<String> {
    // SAFETY: the entry's texts end with a zero byte.
    let text = |text: *const libc::c_char| unsafe {
        std::ffi::CStr::from_ptr(text).to_string_lossy().into_owned()
    };
    let mut names = Vec::new();
    if !entry.h_name.is_null() {
        names.push(text(entry.h_name));
    }
    let mut alias = entry.h_aliases;
    // SAFETY: the list of aliases ends with a null pointer.
    while !alias.is_null() && !unsafe { *alias }.is_null() {
        // SAFETY: as above.
        names.push(text(unsafe { *alias }));
        // SAFETY: the end was not reached.
        alias = unsafe { alias.add(1) };
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 7));

    fn owned(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| text.to_string()).collect()
    }

    async fn forward(name: String) -> Vec<IpAddr> {
        match name.as_str() {
            "seven.example" => vec![CLIENT],
            "silent.example" => std::future::pending().await,
            _ => Vec::new(),
        }
    }

    async fn check(names: &[&str], found: &[&str]) -> bool {
        has_name(CLIENT, &owned(names), std::future::ready(owned(found)), forward).await
    }

    #[tokio::test]
    async fn names_are_looked_up_both_ways() {
        assert!(check(&["seven.example"], &[]).await);
        assert!(!check(&["eight.example"], &["seven.example."]).await);
        assert!(check(&["eight.example"], &["other", "eight.example."]).await);
        // A wildcard covers names of the address at any depth, and is never looked up itself.
        assert!(check(&["*.svc"], &["a.b.svc."]).await);
        assert!(!check(&["*.svc"], &["svc."]).await);
        assert!(!check(&["*.seven.example"], &[]).await);
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_without_a_response_do_not_delay_one_that_matches() {
        let names = owned(&["silent.example", "seven.example"]);
        let check = has_name(CLIENT, &names, std::future::pending(), forward);
        assert_eq!(tokio::time::timeout(std::time::Duration::from_secs(1), check).await, Ok(true));
    }

    #[tokio::test]
    async fn the_loopback_address_has_a_name() {
        let names = reverse_lookup(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
        assert!(names.iter().any(|name| name.starts_with("localhost")), "{names:?}");
        assert!(forward_lookup("localhost".to_owned()).await.iter().any(IpAddr::is_loopback));
    }
}
