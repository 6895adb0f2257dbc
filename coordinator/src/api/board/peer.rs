//! Admits only chosen users of this host to `quorate board`, which reads with its caller's identity.
//!
//! A loopback port is open to every user. Linux lists the owner of each TCP socket, so the board
//! looks up the client's end of the connection. That needs no token, and works through `ssh -L`.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use axum::{
    Router,
    extract::{ConnectInfo, Request, State},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use quorate_platform::{blocking, file};

/// The kernel's list can skip a socket while others come and go.
const LOOKS: usize = 3;

struct Admitted {
    listener: SocketAddr,
    users: Vec<u32>,
}

/// Refuses the connections to `listener` of all but this process's user, root and `others`.
pub(super) fn own_user_only(router: Router, listener: SocketAddr, others: &[u32]) -> Router {
    let users = [others, &[0, rustix::process::geteuid().as_raw()]].concat();
    router.layer(middleware::from_fn_with_state(Arc::new(Admitted { listener, users }), check_user))
}

async fn check_user(
    State(admitted): State<Arc<Admitted>>,
    ConnectInfo(client): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let listener = admitted.listener;
    let owner = blocking::run(move || (0..LOOKS).find_map(|_| owner(client, listener))).await;
    let why = match owner.ok().flatten() {
        Some(user) if admitted.users.contains(&user) => return next.run(request).await,
        Some(user) => format!(
            "the board serves only the user who started it; that user can admit you with \
             `quorate board --allow-uid {user}`\n"
        ),
        None => "the board cannot find this connection's user in /proc/net/tcp\n".to_owned(),
    };
    (StatusCode::FORBIDDEN, why).into_response()
}

/// Returns the user whose socket at `client` is connected to `server`. This call blocks.
fn owner(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    [("/proc/net/tcp", false), ("/proc/net/tcp6", true)].into_iter().find_map(|(path, is_v6)| {
        let table = file::read_text(path, file::SYSTEM_BYTES_MAX).ok()?;
        owner_in(&table, &listed(client, is_v6), &listed(server, is_v6))
    })
}

fn owner_in(table: &str, client: &str, server: &str) -> Option<u32> {
    table.lines().find_map(|line| {
        let [_, local, remote, _, _, _, _, user, _, inode, ..] =
            Vec::from_iter(line.split_whitespace())[..]
        else {
            return None;
        };
        // A socket that its process has closed has no inode, and is listed as root's.
        user.parse().ok().filter(|_| local == client && remote == server && inode != "0")
    })
}

/// Spells an address as the kernel does: 32-bit words in the host's byte order, then the port.
fn listed(address: SocketAddr, is_v6: bool) -> String {
    let octets = match address.ip() {
        IpAddr::V4(ip) if is_v6 => ip.to_ipv6_mapped().octets().to_vec(),
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let word = |it: &[u8]| format!("{:08X}", u32::from_ne_bytes([it[0], it[1], it[2], it[3]]));
    format!("{}:{:04X}", String::from_iter(octets.chunks_exact(4).map(word)), address.port())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_owner_is_that_of_the_clients_open_socket() {
        let listener = TcpListener::bind(quorate_harness::ports::address()).unwrap();
        let server = listener.local_addr().unwrap();
        let stream = TcpStream::connect(server).unwrap();
        let client = stream.local_addr().unwrap();
        let found = (0..LOOKS).find_map(|_| owner(client, server));
        assert_eq!(found, Some(rustix::process::geteuid().as_raw()));
        let table = "0: S C 01 0:0 0:0 0 1000 0 7\n1: C S 06 0:0 0:0 0 0 0 0\n";
        assert_eq!(owner_in(table, "C", "S"), None, "the server's end, and a closed one");
    }
}
