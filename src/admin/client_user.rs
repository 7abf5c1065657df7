//! Finds out which local user is behind a connection, using Linux's TCP socket tables.
//!
//! Both ends of a loopback connection are listed in the tables, each with the user who created its
//! socket (`proc_net(5)`). Closed sockets are attributed to root, so only established ones count.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use tokio::net::TcpStream;

/// An IPv6 socket can connect to an IPv4 one, so either end may be in either table.
const TABLES: [&str; 2] = ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"];
const ESTABLISHED: &str = "01";
const ROOT_UID: u32 = 0;
/// How a user namespace displays every user that it doesn't map (`user_namespaces(7)`).
const OVERFLOW_UID: u32 = 65_534;

/// Who opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientUser {
    /// An unprivileged user, who could act as root instead.
    Other,
    /// Root, or the user that the node runs as.
    Privileged,
    /// The client has hung up, or a user namespace may be hiding that it is root.
    Unknown,
}

/// Identifies an accepted socket in the tables.
#[derive(Clone, Debug)]
pub(super) struct AcceptedSocket {
    client: SocketAddr,
    server: SocketAddr,
    inode: u64,
    /// Shared by the connection's requests, since a socket never changes its owner.
    user: Arc<OnceLock<ClientUser>>,
}

/// An established socket's line in one of the tables.
#[derive(Debug, PartialEq, Eq)]
struct SocketRow {
    local: SocketAddr,
    remote: SocketAddr,
    uid: u32,
    inode: u64,
}

impl AcceptedSocket {
    /// Returns `None` if the connection is already closed or the system has no tables.
    pub(super) fn of(stream: &TcpStream) -> Option<Self> {
        let canonical = |addr: SocketAddr| SocketAddr::new(addr.ip().to_canonical(), addr.port());
        Some(Self {
            client: canonical(stream.peer_addr().ok()?),
            server: canonical(stream.local_addr().ok()?),
            inode: inode(stream)?,
            user: Arc::default(),
        })
    }

    pub(super) const fn client(&self) -> SocketAddr {
        self.client
    }

    /// Returns the client's user, looking it up unless an earlier request has identified it.
    pub(super) fn client_user(&self) -> ClientUser {
        match self.user.get().copied().unwrap_or_else(|| self.look_up()) {
            ClientUser::Unknown => ClientUser::Unknown,
            user => *self.user.get_or_init(|| user),
        }
    }

    /// Reads the tables, which takes tens of milliseconds on a host with thousands of sockets.
    fn look_up(&self) -> ClientUser {
        let port = self.client.port();
        let client = find_row(port, |row| {
            (row.local, row.remote) == (self.client, self.server)
        });
        // If our end is still open afterwards, that row can't belong to a later connection that
        // reuses the client's port.
        let own = find_row(port, |row| row.inode == self.inode);
        match client.zip(own) {
            Some((client, own)) => ClientUser::new(client.uid, own.uid, are_all_users_mapped),
            None => ClientUser::Unknown,
        }
    }
}

impl ClientUser {
    fn new(client_uid: u32, own_uid: u32, are_all_users_mapped: impl FnOnce() -> bool) -> Self {
        let is_privileged = client_uid == ROOT_UID || client_uid == own_uid;
        if is_privileged && client_uid != OVERFLOW_UID {
            Self::Privileged
        } else if !are_all_users_mapped() {
            // The host's root is usually among the unmapped users, so sudo wouldn't help either.
            Self::Unknown
        } else if is_privileged {
            Self::Privileged
        } else {
            Self::Other
        }
    }
}

impl SocketRow {
    /// Returns `None` for the header, and for sockets that aren't established and open.
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<_> = line.split_ascii_whitespace().collect();
        let [_, local, remote, ESTABLISHED, _, _, _, uid, _, inode, ..] = fields[..] else {
            return None;
        };
        Some(Self {
            local: parse_addr(local)?,
            remote: parse_addr(remote)?,
            uid: uid.parse().ok()?,
            inode: inode.parse().ok().filter(|inode| *inode != 0)?,
        })
    }
}

/// Searches the sockets with `port` at either end. Parsing every line would be much slower.
fn find_row(port: u16, is_wanted: impl Fn(&SocketRow) -> bool) -> Option<SocketRow> {
    let port = format!(":{port:04X} ");
    let tables = TABLES.iter().filter_map(|table| File::open(table).ok());
    tables
        .flat_map(|table| BufReader::new(table).lines().map_while(Result::ok))
        .filter(|line| line.contains(&port))
        .filter_map(|line| SocketRow::parse(&line))
        .find(is_wanted)
}

/// Parses a hexadecimal `IP:PORT`, where the IP address is printed as native-endian 32-bit words.
fn parse_addr(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let words = (0..ip.len()).step_by(8).map(|start| {
        let word = u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?;
        Some(word.to_ne_bytes())
    });
    let octets = words.collect::<Option<Vec<_>>>()?.concat();
    let ip: IpAddr = match octets[..] {
        [a, b, c, d] => Ipv4Addr::new(a, b, c, d).into(),
        _ => Ipv6Addr::from(<[u8; 16]>::try_from(octets).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Returns whether [`OVERFLOW_UID`] can only stand for the user with that id.
fn are_all_users_mapped() -> bool {
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    map.split_ascii_whitespace().eq(["0", "0", "4294967295"])
}

#[cfg(target_os = "linux")]
fn inode(stream: &TcpStream) -> Option<u64> {
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::MetadataExt;

    let socket = fs::metadata(format!("/proc/thread-self/fd/{}", stream.as_raw_fd()));
    Some(socket.ok()?.ino())
}

#[cfg(not(target_os = "linux"))]
const fn inode(_: &TcpStream) -> Option<u64> {
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpSocket};

    use super::ClientUser::{Other, Privileged, Unknown};
    use super::*;

    #[test]
    fn only_root_and_own_user_are_privileged() {
        for (client, own, are_all_mapped, expected) in [
            (0, 1_000, true, Privileged),
            (1_000, 1_000, false, Privileged),
            (1_001, 1_000, true, Other),
            (1_000, 0, true, Other),
            (1_000, 0, false, Unknown),
            (OVERFLOW_UID, OVERFLOW_UID, true, Privileged),
            (OVERFLOW_UID, OVERFLOW_UID, false, Unknown),
        ] {
            let user = ClientUser::new(client, own, || are_all_mapped);
            assert_eq!(user, expected, "{client} calls {own}");
        }
    }

    #[tokio::test]
    async fn user_is_known_until_client_hangs_up() {
        for (listen, dial) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.2", "127.0.0.2"),
            ("127.0.0.1", "::ffff:127.0.0.1"),
            ("::ffff:127.0.0.1", "127.0.0.1"),
            ("::1", "::1"),
        ] {
            if [listen, dial].concat().contains(':') && TcpListener::bind("[::1]:0").await.is_err()
            {
                return phalanx_test_support::skip("IPv6");
            }
            let listener = TcpListener::bind((listen, 0)).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let client = TcpStream::connect((dial, port)).await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            let socket = AcceptedSocket::of(&stream).unwrap();
            assert_eq!(socket.client_user(), Privileged, "{dial} to {listen}");
            drop(client);
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
            assert_eq!(socket.look_up(), Unknown, "{dial} to {listen}");
            assert_eq!(socket.client_user(), Privileged, "should be remembered");
        }
    }

    #[tokio::test]
    async fn later_connection_from_same_port_lends_no_privilege() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let client = TcpStream::connect(addr).await.unwrap();
        let (mut stream, from) = listener.accept().await.unwrap();
        let socket = AcceptedSocket::of(&stream).unwrap();
        // A reset frees the port immediately.
        let options = socket2::SockRef::from(&client);
        options.set_linger(Some(Duration::ZERO)).unwrap();
        drop(client);
        stream.read(&mut [0]).await.unwrap_err();

        let later = TcpSocket::new_v4().unwrap();
        later.bind(from).unwrap();
        let _later = later.connect(addr).await.unwrap();
        assert_eq!(socket.client_user(), Unknown);
    }
}
