//! The web console: server-rendered pages on the client library, with one small script and no external files.
//!
//! ```text
//!   server (TLS, headers) ─► router (session, CSRF) ─┬─► login: one-time link, LDAP or OpenID Connect, then TOTP
//!                                                    └─► pages ─► client, as the person who is logged in
//! ```
//!
//! The console decides nothing about access to the cluster: each person has an identity, and the coordinator and depots
//! apply its roles. Pages are blocking code, like the client, and run on a pool of threads.

mod attempts;
mod download;
mod http;
mod jobs;
mod login;
mod orders;
mod pages;
mod router;
mod server;
mod sessions;
mod settings;
mod shared;
mod ticks;
mod tls;
mod util;
mod login_state;

pub use server::{Options, Server, run};
use shared::Console;
use util::{is_same_secret, locked, new_secret};
