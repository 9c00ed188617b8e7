//! Ports for servers on this machine that start later, and may stop and start again.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A loopback address that [`Reserved::any`] returns to no other program, even while its server is down.
///
/// Linux lets a server listen on a port to which another socket is only bound, if both allow the reuse of
/// addresses. Other systems don't, so there the port is free until its server starts.
#[derive(Debug)]
pub struct Reserved {
    /// The address for the server.
    pub addr: SocketAddr,
    _socket: Option<TcpSocket>,
}

impl Reserved {
    /// Reserves a port below the usual range of outgoing connections. Where nothing keeps the port, one in
    /// that range could be taken while its server is down.
    ///
    /// # Errors
    /// Returns an error if no port is free, or if no more files can be opened.
    pub fn any() -> io::Result<Reserved> {
        let socket = TcpSocket::new_v4()?;
        let mut bind = || socket.bind((Ipv4Addr::LOCALHOST, fastrand::u16(10_000..30_000)).into());
        (0..200).find(|_| bind().is_ok()).map_or_else(&mut bind, |_| Ok(()))?;
        // Only now, because two programs must not reserve the same port.
        socket.set_reuseaddr(true)?;
        Reserved::keep(socket)
    }

    /// Reserves this port, even if it is reserved already or has closed connections of an earlier server.
    ///
    /// # Errors
    /// Returns an error if a server listens on the port, or if no more files can be opened.
    pub fn at(port: u16) -> io::Result<Reserved> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
        Reserved::keep(socket)
    }

    fn keep(socket: TcpSocket) -> io::Result<Reserved> {
        Ok(Reserved { addr: socket.local_addr()?, _socket: cfg!(target_os = "linux").then_some(socket) })
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_a_server_can_use_a_reserved_port() -> io::Result<()> {
        let reserved = Reserved::any()?;
        for _ in 0..2 {
            assert!(TcpSocket::new_v4()?.bind(reserved.addr).is_err(), "another program can reserve it");
            let _server = TcpListener::bind(reserved.addr)?;
            TcpStream::connect(reserved.addr)?;
        }
        Ok(())
    }

    #[test]
    fn a_chosen_port_can_be_reserved_once_its_server_has_stopped() -> io::Result<()> {
        let earlier = Reserved::any()?;
        let server = TcpListener::bind(earlier.addr)?;
        let client = TcpStream::connect(earlier.addr)?;
        assert!(Reserved::at(earlier.addr.port()).is_err());
        // The side that closes first keeps the connection for a minute.
        drop(server.accept()?);
        drop((server, client));
        assert_eq!(Reserved::at(earlier.addr.port())?.addr, earlier.addr);
        Ok(())
    }
}
