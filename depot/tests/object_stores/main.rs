//! Tests of the object backend against S3 servers (moto, `SeaweedFS`) and Azure Blob Storage (Azurite). Each test
//! starts its own server on its own ports.
#![expect(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use strongroom_depot::backend;

mod faults;
mod immutability;
mod lock;
mod proxy;
mod seaweedfs;
mod services;
mod soft_delete;
#[path = "../../../crates/repository/src/backend/tests/suite.rs"]
mod suite;
mod tls;
