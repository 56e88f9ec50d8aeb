//! etcd: its command line, and the calls `Txn` and `Status` of its gRPC API.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::Uri;
use prost::Message;

use super::cluster::free_addresses;
use super::grpc::Connection;
use super::{Client, ELECTION_MS, HEARTBEAT_MS, REPLICAS, System};
use crate::load::VALUE;

/// Returns the name and version of the program.
pub(super) fn version(program: &Path) -> Result<String> {
    let shown = program.display();
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| {
        format!("cannot run {shown}: install etcd-server, or pass --etcd or --parts=memory")
    })?;
    let output = String::from_utf8_lossy(&output.stdout);
    let mut lines = output.lines();
    let version = lines.find_map(|line| line.strip_prefix("etcd Version: "));
    let version = version.with_context(|| format!("{shown} does not print a version of etcd"))?;
    Ok(format!("etcd {version}"))
}

/// The addresses of an etcd cluster.
pub(super) struct Etcd {
    program: PathBuf,
    for_peers: Vec<SocketAddr>,
    for_clients: Vec<SocketAddr>,
}

impl Etcd {
    pub(super) fn new(program: &Path) -> Result<Etcd> {
        let mut for_peers = free_addresses(2 * REPLICAS)?;
        Ok(Etcd {
            program: program.to_owned(),
            for_clients: for_peers.split_off(REPLICAS),
            for_peers,
        })
    }
}

impl System for Etcd {
    type Client = EtcdClient;

    fn command(&self, replica: usize, directory: &Path) -> Result<Command> {
        let members = self.for_peers.iter().enumerate();
        let members = members.map(|(number, address)| format!("m{number}=http://{address}"));
        let members = members.collect::<Vec<_>>().join(",");
        let (peers, clients) = (self.for_peers[replica], self.for_clients[replica]);
        let mut command = Command::new(&self.program);
        command.arg("--data-dir").arg(directory).args([
            format!("--name=m{replica}"),
            format!("--initial-cluster={members}"),
            format!("--listen-peer-urls=http://{peers}"),
            format!("--initial-advertise-peer-urls=http://{peers}"),
            format!("--listen-client-urls=http://{clients}"),
            format!("--advertise-client-urls=http://{clients}"),
            format!("--heartbeat-interval={HEARTBEAT_MS}"),
            format!("--election-timeout={ELECTION_MS}"),
        ]);
        // Pre-votes are what our log uses, and the default from etcd 3.5 on.
        command.args(["--pre-vote=true", "--logger=zap", "--log-level=error"]);
        Ok(command)
    }

    async fn connect(&self, replica: usize) -> Result<EtcdClient> {
        let address = self.for_clients[replica];
        Ok(EtcdClient {
            connection: Connection::open(address).await?,
            txn: format!("http://{address}/etcdserverpb.KV/Txn").parse()?,
            status: format!("http://{address}/etcdserverpb.Maintenance/Status").parse()?,
        })
    }
}

/// A connection to a member.
pub(super) struct EtcdClient {
    connection: Connection,
    txn: Uri,
    status: Uri,
}

impl Client for EtcdClient {
    /// The revision of the last change of a key.
    type Version = i64;

    async fn leads(&self) -> Result<bool> {
        let status: StatusResponse = self.connection.call(&self.status, &()).await?;
        Ok(status.leader == status.header.member_id)
    }

    async fn swap(&self, name: &str, expected: Option<i64>) -> Result<Option<i64>> {
        let key = Bytes::copy_from_slice(name.as_bytes());
        let compare =
            Compare { target: MOD_REVISION, key: key.clone(), mod_revision: expected.unwrap_or(0) };
        let value = Bytes::from_static(&VALUE);
        let put = PutRequest { key, value };
        let success = RequestOp { put };
        let request = TxnRequest { compare, success };
        let response: TxnResponse = self.connection.call(&self.txn, &request).await?;
        Ok(response.succeeded.then_some(response.header.revision))
    }
}

// The fields of etcd's `rpc.proto` that are needed here. A list with one element is encoded like a
// single field.

/// The `CompareTarget` that selects the revision of the last change.
const MOD_REVISION: i32 = 2;

#[derive(Message)]
struct TxnRequest {
    #[prost(message, required, tag = "1")]
    compare: Compare,
    #[prost(message, required, tag = "2")]
    success: RequestOp,
}

/// A test for equality, which is the default.
#[derive(Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    #[prost(int64, required, tag = "6")]
    mod_revision: i64,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, required, tag = "2")]
    put: PutRequest,
}

#[derive(Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Message)]
struct TxnResponse {
    #[prost(message, required, tag = "1")]
    header: ResponseHeader,
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

#[derive(Message)]
struct StatusResponse {
    #[prost(message, required, tag = "1")]
    header: ResponseHeader,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(int64, tag = "3")]
    revision: i64,
}
