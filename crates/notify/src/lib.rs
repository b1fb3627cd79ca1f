//! Tells other systems about problems, backups and restores.
//!
//! ```text
//!   status ────► alerts: new or over ─┬─► outbox: a queue for each ─► webhook, mail, Datadog, ServiceNow, OpenLineage
//!   audit log ─► backups, restores ───┘
//!
//!   audit log ─► syslog        status ─► Datadog's metrics, heartbeat        a running restore ─► ServiceNow
//! ```
//!
//! `up` checks every ten seconds on each coordinator host. A stopped room checks after each backup and restore. The URLs
//! and secrets stay on those hosts. A notification names sources and error codes, and never a record, a class or a connection.

mod activity;
mod changes;
mod address;
mod alerts;
mod approvals;
pub mod console;
mod datadog;
mod delivery;
mod destination;
mod email;
mod http_server;
mod grouping;
mod monitor;
pub mod routes;
mod sharing;
mod state;
mod oauth;
mod openlineage;
mod outbox;
pub mod progress;
mod queue;
mod servicenow;
pub mod settings;
mod smtp;
mod syslog;
mod transport;
mod webhook;
pub mod configure;
mod service;
mod validation;

pub use alerts::Event;
pub use configure::{NotifyDocument, set, set_for_source, test};
pub use destination::Destination;
pub use destination::Setting;
pub use grouping::Notification;
pub use service::{check_stopped_room, delivery_problems, run, start_monitor};
pub use settings::DIRECTORY;
pub use sharing::save;
