//! Admits only chosen users of this host to `quorate board`, which reads with its caller's identity.
//!
//! A loopback port is open to every user. Linux lists the owner of each TCP socket, so the board
//! looks up the client's end of the connection. That needs no token, and works through `ssh -L`.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    Router,
    extract::{ConnectInfo, Request, State},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use quorate_platform::blocking;
use quorate_platform::proc::{self, Socket};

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
    owner_in(&proc::sockets("self"), client, server)
}

fn owner_in(sockets: &[Socket], client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let ends = [client, server].map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
    // A socket that its process has closed has no inode, and is listed as root's.
    sockets.iter().find(|it| [it.local, it.remote] == ends && it.inode != 0).map(|it| it.user)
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
        let accepted = Socket { local: server, remote: client, state: 1, user: 1000, inode: 7 };
        let closed = Socket { local: client, remote: server, state: 6, user: 0, inode: 0 };
        assert_eq!(
            owner_in(&[accepted, closed], client, server),
            None,
            "the server's end, and a closed one"
        );
    }
}
