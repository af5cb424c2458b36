//! Notifies the service manager of the node's state, as required by systemd's `Type=notify`.
//!
//! Source of the protocol: the manual page `sd_notify(3)`. A notification is a datagram of lines to the socket in
//! `NOTIFY_SOCKET`. A name that begins with `@` is that of an abstract socket.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

/// The node is ready for requests.
pub const READY: &str = "READY=1";

/// The node is stopping.
pub const STOPPING: &str = "STOPPING=1";

/// Sends `state` to the service manager, if there is one.
pub fn tell(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&socket.to_string_lossy(), state) {
        tracing::warn!(%error, state, "cannot notify the service manager");
    }
}

fn send(socket: &str, state: &str) -> io::Result<()> {
    let address = match socket.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_socket_hear_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("bound");
        send(&path.to_string_lossy(), READY).expect("sent");
        let name = format!("sojourn-notify-{}", std::process::id());
        let unnamed = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("a name")).expect("bound");
        send(&format!("@{name}"), READY).expect("sent");
        for socket in [socket, unnamed] {
            let mut message = [0; 16];
            let length = socket.recv(&mut message).expect("received");
            assert_eq!(&message[..length], READY.as_bytes());
        }
    }
}
