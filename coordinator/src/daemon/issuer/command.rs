//! `coordinator issuer renew`: renews the issuers of all members with the root key.
//!
//! The command connects with a temporary member certificate, which members accept even without a quorum. The command
//! ignores the validity dates of the members' certificates, so it also works on a cluster whose certificates have all
//! expired.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_core::time::WallTime;
use strongroom_host::dial::{dial, dial_member};
use strongroom_host::layout::role_directory;
use strongroom_host::{Home, HostError, Transport, chain_of};
use strongroom_platform::tls::{AuthorityError, HotIdentity, Role, SpiffeId, SubjectId, TrustBundle};
use strongroom_proto::peers::v1::{IssuerHolder, IssuerReport};
use zeroize::Zeroizing;

use super::renewer::{Renewer, Selection, report_of};
use super::store::IssuerStore;
use crate::daemon::arguments::Renew;
use crate::daemon::ceremony::new_issuer;
use crate::daemon::initial_setup::leaf;
use crate::daemon::{DaemonError, Machine, Settings, home};
use crate::id::MemberId;
use crate::server::engine::subject_of;

/// The member on this host whose directory was passed to `issuer renew`.
struct LocalMember {
    store: IssuerStore,
    settings: Settings,
    subject: SubjectId,
}

/// The state of one invocation of `coordinator issuer renew`.
struct Renewal<'a> {
    renewer: Renewer<'a>,
    tls: Arc<ClientConfig>,
    local: Option<LocalMember>,
    is_plan: bool,
}

/// Renews the members' issuer certificates. Also renews the root certificate if it expires within 400 days. Returns the
/// lines to print.
pub async fn renew(options: &Renew, machine: &Machine) -> Result<Vec<String>, DaemonError> {
    let path = &options.root_key;
    let root_pem = std::fs::read_to_string(path)
        .map(Zeroizing::new)
        .map_err(|error| DaemonError::Option { option: "--root-key", what: format!("{}: {error}", path.display()) })?;
    let lifetime = Duration::from_hours(24 * u64::from(options.days));
    let renewer = Renewer::new(&root_pem, Selection::All(lifetime), machine)?;
    let local = options.folder.as_deref().map(|directory| LocalMember::open(directory, &renewer)).transpose()?;
    let mut endpoints = options.endpoint.clone();
    if let Some(LocalMember { settings, .. }) = &local {
        endpoints.extend([&settings.advertise, &settings.listen].into_iter().chain(settings.known.values()).cloned());
    }
    let renewal = Renewal { tls: temporary_identity(&renewer, machine)?, renewer, local, is_plan: options.plan };

    let (mut lines, mut pending) = (Vec::new(), Vec::new());
    match (renewal.members(&endpoints).await, &renewal.local) {
        (Ok(members), _) => {
            for member in members {
                match renewal.renew_member(&member).await {
                    Ok(report) => lines.push(renewal.describe(&member.name, &report)),
                    Err(error) => pending.push(format!("{} at {} ({})", member.name, member.address, cause(&error))),
                }
            }
        }
        (Err(_), Some(local)) => {
            lines.push(renewal.describe(&local.settings.name, &renewal.renew_files(local)?));
            lines.push("No member is running. If the cluster has others, start all and run this again.".to_owned());
        }
        (Err(error), None) => return Err(error),
    }
    lines.extend(renewal.save_root(path));
    if pending.is_empty() { Ok(lines) } else { Err(DaemonError::IssuersPending { pending, done: lines }) }
}

impl LocalMember {
    fn open(directory: &Path, renewer: &Renewer<'_>) -> Result<Self, DaemonError> {
        let home = Home::open(&role_directory(directory, "coordinator"))?;
        let (settings, subject) = (home::settings(&home)?, home.identity(home::OWN)?.id().subject);
        if !home.roots(home::OWN)?.certificates().iter().any(|root| renewer.root.has_key_of(root)) {
            return Err(DaemonError::Authority(AuthorityError::OtherRoot));
        }
        Ok(Self { store: IssuerStore::of(home), settings, subject })
    }
}

/// Returns a TLS client configuration with a temporary member certificate, issued only for this command.
fn temporary_identity(renewer: &Renewer<'_>, machine: &Machine) -> Result<Arc<ClientConfig>, DaemonError> {
    let region = "root".parse().map_err(|source| DaemonError::Name { option: "--root-key", source })?;
    let subject = SubjectId::mint(machine.entropy.as_ref()).map_err(HostError::Entropy)?;
    let id = SpiffeId { trust_domain: renewer.root.trust_domain().clone(), region, role: Role::Coordinator, subject };
    let own = leaf(&new_issuer(&renewer.root, &id, machine)?, id, machine)?;
    let roots = TrustBundle::from_pem(&renewer.root.certificate_pem()).map_err(HostError::Roots)?;
    let transport = Transport::new(Arc::new(HotIdentity::new(own)), roots, Arc::clone(&machine.clock));
    Ok(transport.client(transport.expect(&[Role::Coordinator]).whenever(), strongroom_host::transport::ALPN)?)
}

impl Renewal<'_> {
    /// Asks each endpoint in turn for the cluster's members, and returns the first non-empty list.
    async fn members(&self, endpoints: &[String]) -> Result<Vec<IssuerHolder>, DaemonError> {
        let what = "give the address of a member, or its directory".to_owned();
        let mut last = DaemonError::Option { option: "--endpoint", what };
        for address in endpoints {
            let report = match dial(address, Arc::clone(&self.tls)).await {
                Ok(channel) => report_of(channel).await,
                Err(error) => Err(HostError::NoAnswer { last: chain_of(&error) }.into()),
            };
            match report {
                // A member that has just joined has no member list yet.
                Ok(report) if report.members.is_empty() => {}
                Ok(report) => return Ok(report.members),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn renew_member(&self, member: &IssuerHolder) -> Result<IssuerReport, DaemonError> {
        let id = member.member.parse::<MemberId>().map_err(|_| HostError::Senseless { what: "invalid member id" })?;
        let subject = SubjectId(subject_of(id));
        let channel = match (dial_member(subject, &member.address, Arc::clone(&self.tls)).await, &self.local) {
            (Ok(channel), _) => channel,
            (Err(_), Some(local)) if local.subject == subject => return self.renew_files(local),
            (Err(error), _) => return Err(HostError::NoAnswer { last: chain_of(&error) }.into()),
        };
        let report = report_of(channel.clone()).await?;
        if self.is_plan {
            self.renewer.sign(&report).map(|_| report)
        } else {
            self.renewer.renew(channel, report).await
        }
    }

    fn renew_files(&self, local: &LocalMember) -> Result<IssuerReport, DaemonError> {
        if let Some(request) = self.renewer.sign(&local.store.report()?)?.filter(|_| !self.is_plan) {
            local.store.install(&request)?;
        }
        local.store.report()
    }

    fn describe(&self, name: &str, report: &IssuerReport) -> String {
        match &report.issuer {
            None => format!("The member {name} has no issuer."),
            Some(issuer) if issuer.is_denied => format!("The issuer of {name} is denied, and is not renewed."),
            Some(issuer) if self.is_plan => {
                format!("Would renew the issuer of {name}, which is valid until {}.", date(issuer.not_after_us))
            }
            Some(issuer) => format!("Renewed the issuer of {name} until {}.", date(issuer.not_after_us)),
        }
    }

    /// Writes a renewed root certificate into the root key file. If the write fails, the next `issuer renew` renews the
    /// certificate again.
    fn save_root(&self, path: &Path) -> Option<String> {
        let root = self.renewer.is_root_renewed.then_some(&self.renewer.root)?;
        let until = date(root.validity().not_after().0);
        if self.is_plan {
            return Some(format!("Would renew the root certificate until {until}."));
        }
        let file = std::fs::canonicalize(path).ok().filter(|file| file.is_file());
        let saved = file.and_then(|file| {
            Home::open(file.parent()?).ok()?.write(file.file_name()?.to_str()?, &home::root_file(root)).ok()
        });
        let (path, renewed) = (path.display(), format!("Renewed the root certificate until {until}"));
        Some(match saved {
            Some(()) => format!("{renewed}. Its key is unchanged. Replace your other copies with {path}."),
            None => {
                format!("{renewed}, but {path} can't be written. Run this again with a writable copy, and keep that.")
            }
        })
    }
}

fn date(time_us: i64) -> String {
    WallTime(time_us).to_rfc3339().chars().take_while(|c| *c != 'T').collect()
}

fn cause(error: &DaemonError) -> String {
    match error {
        DaemonError::Host(HostError::NoAnswer { last }) => last.clone(),
        other => chain_of(other),
    }
}
