//! Compares the write and linearizable read rates of a three-member cluster with a three-member etcd cluster.
//!
//! `cargo bench -p strongroom-chaos-tests --bench group` runs five rounds, each with new clusters, and prints the
//! medians. `-- --rounds N` sets the number of rounds, and `-- --json FILE` also writes all samples (`-` for standard
//! output). Within a round, the two systems are measured back to back for each figure.
//!
//! Each cluster runs as three local processes with their own directories under one temporary directory, and both fsync
//! before responding. Strongroom uses mutual TLS for peers and clients; etcd uses plaintext. Install Debian's
//! `etcd-server` and build the binary first: `cargo build --release -p strongroom-coordinator`.

#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    clippy::indexing_slicing,
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a bench prints, and one that can't go on ends"
)]

mod group {
    pub(super) mod etcd;
    pub(super) mod load;
    pub(super) mod ours;
}

use std::time::Duration;

use group::load::{Figure, measure};
use group::{etcd, ours};

/// Numbers of concurrent clients.
const CLIENTS: [usize; 3] = [1, 32, 256];
/// Default number of rounds.
const ROUNDS: usize = 5;
/// Duration of each measurement.
const LENGTH: Duration = Duration::from_secs(5);

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if !etcd::is_installed() {
        println!("There is no etcd to measure against: install Debian's package etcd-server.");
        std::process::exit(2);
    }
    let founding = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let founding = founding.expect("a runtime");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut figures = Vec::new();
    for round in 0..rounds(&arguments) {
        println!("round {}", round + 1);
        let founded = founding.block_on(ours::found());
        runtime.block_on(async {
            let ours = ours::connect(founded).await;
            let theirs = etcd::start().await;
            for clients in CLIENTS {
                let mut theirs_first = vec![];
                for kind in ["write", "read"] {
                    let etcd = measure(clients, LENGTH, |number| etcd::client(&theirs, number, kind)).await;
                    theirs_first.push((kind, etcd));
                }
                for (kind, etcd) in theirs_first {
                    let strongroom = measure(clients, LENGTH, |number| ours::client(&ours, number, kind)).await;
                    let figure = Figure { kind, clients, strongroom, etcd };
                    println!("{figure}");
                    figures.push(figure);
                }
            }
        });
    }
    println!("medians");
    for median in Figure::medians(&figures) {
        println!("{median}");
    }
    if let Some(path) = arguments.iter().position(|it| it == "--json").and_then(|at| arguments.get(at + 1)) {
        let json = Figure::to_json(&figures);
        if path == "-" {
            println!("{json}");
        } else {
            std::fs::write(path, json).expect("the file can be written");
        }
    }
}

fn rounds(arguments: &[String]) -> usize {
    let given = arguments.iter().position(|it| it == "--rounds").and_then(|at| arguments.get(at + 1));
    given.and_then(|text| text.parse().ok()).unwrap_or(ROUNDS)
}
