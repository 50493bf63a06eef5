//! Detects the address at which other machines can reach this one.

use std::net::UdpSocket;

/// Returns the source address of the default route, preferring IPv4. No packet is sent.
pub fn default_host() -> Result<String, String> {
    // These addresses are reserved for documentation, so only the default route matches them.
    let routes = [("0.0.0.0:0", "203.0.113.1:9"), ("[::]:0", "[2001:db8::1]:9")];
    for (local, far) in routes {
        if let Ok(host) = source_address(local, far) {
            return Ok(host);
        }
    }
    Err("could not find default route".to_string())
}

fn source_address(local: &str, far: &str) -> std::io::Result<String> {
    let socket = UdpSocket::bind(local)?;
    socket.connect(far)?;
    Ok(socket.local_addr()?.ip().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detection_returns_an_address_or_the_error_of_etcd() {
        match default_host() {
            Ok(host) => {
                let address: std::net::IpAddr = host.parse().expect("an address");
                assert!(!address.is_unspecified());
            }
            Err(error) => assert_eq!(error, "could not find default route"),
        }
    }
}
