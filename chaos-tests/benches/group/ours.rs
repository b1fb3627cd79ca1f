//! A three-member Strongroom cluster and clients for it.

use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_chaos_tests::processes::cluster::{Cluster, PATIENCE};
use strongroom_chaos_tests::processes::wait::until;
use strongroom_proto::operators::v1::execute_reply::Result as Executed;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    ExecuteRequest, GetJurisdictionRequest, OpenSession, PutJurisdiction, Session, get_jurisdiction_reply,
};
use tempfile::TempDir;
use tonic::transport::Channel;

use super::etcd::CONNECTIONS;
use super::load::Client;

/// A running cluster and the connections that its clients share.
pub(crate) struct RunningCluster {
    channels: Vec<Channel>,
    runs: AtomicU64,
    _cluster: Cluster,
    _folder: TempDir,
}

/// Bootstraps a cluster and adds two members. Needs a multi-threaded runtime, because it blocks on subprocesses.
pub(crate) async fn found() -> (Cluster, TempDir) {
    let folder = TempDir::new().expect("a folder");
    let mut cluster = Cluster::found_directly(folder.path().to_owned()).await.expect("a group");
    while cluster.members().len() < 3 {
        cluster.join().await.expect("a member joins");
    }
    (cluster, folder)
}

/// Connects to the leader. Call this on the runtime that will run the clients.
pub(crate) async fn connect((cluster, folder): (Cluster, TempDir)) -> RunningCluster {
    let mut channels = Vec::new();
    for _ in 0..CONNECTIONS {
        let channel = until(PATIENCE, async || cluster.leader_channel().await.ok_or_else(|| "nobody leads".to_owned()));
        channels.push(channel.await.expect("a leader"));
    }
    RunningCluster { channels, runs: AtomicU64::new(0), _cluster: cluster, _folder: folder }
}

/// A client that writes or reads.
pub(crate) fn client(group: &RunningCluster, number: usize, kind: &str) -> Client {
    let channel = group.channels[number % group.channels.len()].clone();
    let is_write = kind == "write";
    let run = group.runs.fetch_add(1, Ordering::Relaxed);
    let mut id = [0; 16];
    id[..8].copy_from_slice(&run.to_be_bytes());
    id[8..].copy_from_slice(&(number as u64 + 1).to_be_bytes());
    let name = format!("place-{number}");
    let mut sequence = 0_u64;
    Box::new(move || {
        let (mut client, name) = (OperatorsClient::new(channel.clone()), name.clone());
        sequence += 1;
        let sequence = sequence;
        Box::pin(async move {
            if !is_write {
                let reply =
                    client.get_jurisdiction(GetJurisdictionRequest { name }).await.expect("an answer").into_inner();
                assert!(matches!(reply.result, Some(get_jurisdiction_reply::Result::Jurisdiction(_))), "{reply:?}");
                return;
            }
            if sequence == 1 {
                let command = Some(Command::OpenSession(OpenSession { id: id.to_vec() }));
                client.execute(ExecuteRequest { session: None, command }).await.expect("an answer");
            }
            let codes = vec![code(sequence % 676), code(sequence / 676 % 676)];
            let session = Session { id: id.to_vec(), sequence, acknowledged_below: sequence };
            let command = Some(Command::PutJurisdiction(PutJurisdiction { name, codes }));
            let reply = client.execute(ExecuteRequest { session: Some(session), command }).await.expect("an answer");
            let reply = reply.into_inner();
            assert!(matches!(reply.result, Some(Executed::Done(_))), "{reply:?}");
        })
    })
}

fn code(number: u64) -> String {
    let letter = |number: u64| char::from(b'A' + u8::try_from(number % 26).expect("a letter"));
    [letter(number / 26), letter(number)].iter().collect()
}
