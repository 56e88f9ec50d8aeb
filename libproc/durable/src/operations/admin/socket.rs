//! The Unix socket `PATH.sock`, through which commands reach a program that has locked the file `PATH`.
//!
//! Each connection carries one request and its answer, each after its length.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use entities::Store;
use futures_util::future::LocalBoxFuture;
use libproc::Node;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::{Admin, AdminError, Answer, Answers, Backing, Request, ask, wire};
use crate::methods::local_task::spawn_local;

/// Pause after a connection could not be accepted, for example without a free file descriptor.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Maximum length of the address of a Unix socket on all systems, in bytes.
const ADDRESS_MAX: usize = 103;

/// Returns the absolute path of the socket, which is the same for all symbolic links to the file.
fn beside(file: &Path) -> io::Result<PathBuf> {
    let mut path = file.canonicalize()?.into_os_string();
    path.push(".sock");
    Ok(path.into())
}

/// Returns the address of a socket. That of a long path leads through its directory, which must stay open meanwhile.
fn address_of(path: &Path) -> io::Result<(PathBuf, Option<File>)> {
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) if path.as_os_str().len() > ADDRESS_MAX => {
            let directory = File::open(parent)?;
            let address = Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name);
            Ok((address, Some(directory)))
        }
        _ => Ok((path.to_owned(), None)),
    }
}

/// Returns true if the other process runs as root, as this one's user, or as the owner of the file.
fn is_trusted(stream: &UnixStream, file: &Path) -> bool {
    let owner = file.metadata().map_or(0, |file| file.uid());
    let trusted = [0, rustix::process::geteuid().as_raw(), owner];
    stream.peer_cred().is_ok_and(|peer| trusted.contains(&peer.uid()))
}

async fn send(stream: &mut UnixStream, bytes: &[u8]) -> io::Result<()> {
    stream.write_u64(bytes.len() as u64).await?;
    stream.write_all(bytes).await
}

async fn receive(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let (length, mut bytes) = (stream.read_u64().await?, Vec::new());
    match stream.take(length).read_to_end(&mut bytes).await? as u64 == length {
        true => Ok(bytes),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Removes the socket when it is dropped.
pub(crate) struct Listening {
    path: PathBuf,
    task: JoinHandle<()>,
}

impl Drop for Listening {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path); // the next start removes it too
        self.task.abort();
    }
}

/// Answers requests in a task of this thread. The caller has locked `file`. `None`: the socket cannot be created.
pub(crate) fn listen(
    file: &Path,
    name: &str,
    (node, store): (&Node, &Store),
    token: Option<String>,
    http: SocketAddr,
) -> Option<Listening> {
    let place = file.display().to_string();
    let (listener, path) = match bind(file) {
        Ok(bound) => bound,
        Err(error) => {
            tracing::info!(%error, "cannot create {place}.sock: stop the program before commands use its file");
            return None;
        }
    };
    let backing = Backing::Exclusive { place: Some(place), token, http: Some(http) };
    let admin = Rc::new(Admin::new(name, store, backing).in_host(node));
    Some(Listening { task: spawn_local(accept(listener, path.with_extension(""), admin)), path })
}

/// Returns the listener, and its absolute path.
fn bind(file: &Path) -> io::Result<(UnixListener, PathBuf)> {
    let path = beside(file)?;
    let (address, _directory) = address_of(&path)?;
    if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket()) {
        fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(address)?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok((listener, path))
}

async fn accept(listener: UnixListener, file: PathBuf, admin: Rc<Admin>) {
    loop {
        match listener.accept().await {
            Ok((mut stream, _)) if is_trusted(&stream, &file) => {
                let admin = Rc::clone(&admin);
                spawn_local(async move {
                    let answer = admin.serve_operator(&receive(&mut stream).await?).await;
                    send(&mut stream, &answer).await
                });
            }
            Ok(_) => {}
            Err(_) => sleep(ACCEPT_RETRY).await,
        }
    }
}

/// The running program that has locked a file.
pub struct Socket {
    file: PathBuf,
}

impl Socket {
    /// `None`: the program is stopped, belongs to another user, or has no socket.
    pub async fn find(file: &Path) -> Option<Socket> {
        let socket = Socket { file: file.to_owned() };
        socket.connect().await.ok()?;
        Some(socket)
    }

    /// Like [`find`](Socket::find), and fails unless the program has this name.
    pub async fn of(name: &str, file: &Path) -> Answer<Option<Socket>> {
        let Some(socket) = Socket::find(file).await else { return Ok(None) };
        let found = socket.name().await?;
        if found == name { Ok(Some(socket)) } else { Err(AdminError::OtherProgram(found)) }
    }

    /// Asks the program for its name.
    pub async fn name(&self) -> Answer<String> {
        ask!(self, Request::Name => Name)
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        let (address, _directory) = address_of(&beside(&self.file)?)?;
        let stream = UnixStream::connect(address).await?;
        match is_trusted(&stream, &self.file) {
            true => Ok(stream),
            false => Err(io::ErrorKind::PermissionDenied.into()),
        }
    }

    async fn exchange(&self, request: &Request) -> io::Result<Vec<u8>> {
        let mut stream = self.connect().await?;
        send(&mut stream, wire::encode_request(request).as_bytes()).await?;
        receive(&mut stream).await
    }
}

impl Answers for Socket {
    fn ask(&self, request: Request) -> LocalBoxFuture<'_, Answer> {
        Box::pin(async move {
            let answer = timeout(request.timeout(), self.exchange(&request)).await;
            let answer = answer.unwrap_or_else(|elapsed| Err(elapsed.into()));
            wire::decode_answer(&answer.map_err(AdminError::no_answer)?.into())
        })
    }
}
