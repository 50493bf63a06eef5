//! The smallest gRPC server that the load generator accepts. It makes one read and one write for
//! each call. Its HTTP/2 frames (RFC 9113) are constants, because a library would add to the floor.

use std::{
    io::{self, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
};

use crate::members::Leader;

/// The mean size of the value in a transaction of the `kubernetes` workload.
pub(crate) const VALUE_BYTES: usize = 2500;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// Empty settings, and a window of nearly 2 GiB.
const GREETING: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x04\x08\0\0\0\0\0\x7f\0\0\0";
const SETTINGS_ACK: &[u8] = b"\0\0\0\x04\x01\0\0\0\0";
const STATUS_200: &[u8] = b"\x88";
const GRPC_STATUS_OK: &[u8] = b"\0\x0bgrpc-status\x010";

/// Serves clients until the process exits, and returns the address.
pub(crate) fn serve(leader: Leader) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let leader = Arc::new(Mutex::new(leader));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let leader = Arc::clone(&leader);
            std::thread::spawn(move || respond(&stream, &leader));
        }
    });
    Ok(address)
}

/// Treats a request that is large enough for a value as a write, and any other as a read.
fn respond(mut stream: &TcpStream, leader: &Mutex<Leader>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    let mut preface = [0; 24];
    let mut head = [0; 9];
    let mut buffer = [0; 1 << 16];
    reader.read_exact(&mut preface)?;
    if !preface.starts_with(b"PRI ") {
        // The load generator asks for metrics over HTTP/1, and continues without them.
        return Ok(());
    }
    stream.write_all(GREETING)?;
    let mut response = Vec::new();
    loop {
        reader.read_exact(&mut head)?;
        let payload = &mut buffer[..u16::from_be_bytes([head[1], head[2]]).into()];
        reader.read_exact(payload)?;
        match (head[3], head[4]) {
            (DATA, END_STREAM) => {
                let mut leader = leader.lock().expect("no connection thread panics");
                let body: &[u8] = if payload.len() >= VALUE_BYTES {
                    leader.write(payload)?;
                    &[0; 5]
                } else {
                    leader.confirm()?;
                    &[0; VALUE_BYTES]
                };
                response.clear();
                for (kind, flags, payload) in [
                    (HEADERS, END_HEADERS, STATUS_200),
                    (DATA, 0, body),
                    (HEADERS, END_HEADERS | END_STREAM, GRPC_STATUS_OK),
                ] {
                    let length = (payload.len() as u32).to_be_bytes();
                    for part in [&length[1..], &[kind, flags], &head[5..], payload] {
                        response.extend_from_slice(part);
                    }
                }
                stream.write_all(&response)?;
            }
            (SETTINGS, 0) => stream.write_all(SETTINGS_ACK)?,
            _ => {}
        }
    }
}
