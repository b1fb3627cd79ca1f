//! A member's issuer and root certificates on disk, and the issuers that the other members have reported.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_host::Home;
use strongroom_platform::tls::{AuthorityError, DenyWatch};
use strongroom_proto::peers::v1::{InstallIssuerRequest, IssuerCertificate, IssuerReport};

use crate::daemon::{DaemonError, home};
use crate::server::certifier::Certifier;

/// The file that records the other members' issuers. It has one line for each other member that has an issuer: the
/// member's id and the issuer's SPIFFE id. An operator needs the SPIFFE id to put the issuer of an unreachable member
/// on the deny-list.
const OTHER_ISSUERS: &str = "identity/other-issuers";

/// The certificates in a member's directory.
#[derive(Clone)]
pub(crate) struct IssuerStore {
    pub(in crate::daemon) home: Home,
    /// Signs certificates for the running member. `None` if the member has no issuer or is not running in this process.
    pub(in crate::daemon) certifier: Option<Arc<Certifier>>,
    pub(in crate::daemon) denied: Arc<DenyWatch>,
}

impl IssuerStore {
    /// Creates an `IssuerStore` for the directory of a member that is not running in this process.
    pub(in crate::daemon) fn of(home: Home) -> Self {
        Self { home, certifier: None, denied: Arc::default() }
    }

    /// Returns the report on this member's issuer and root certificates, with an empty member list.
    pub(super) fn report(&self) -> Result<IssuerReport, DaemonError> {
        let issuer = home::issuer(&self.home)?.map(|issuer| IssuerCertificate {
            certificate: issuer.certificate_pem(),
            identity: issuer.id().to_string(),
            not_after_us: issuer.validity().not_after().0,
            is_denied: self.denied.current().is_denied(issuer.id(), &issuer.certificate().serial),
        });
        Ok(IssuerReport { issuer, root_not_after_us: self.home.roots(home::OWN)?.not_after().0, members: Vec::new() })
    }

    /// Verifies renewed certificates, saves them, and uses them from now on.
    pub(super) fn install(&self, request: &InstallIssuerRequest) -> Result<(), DaemonError> {
        let roots = self.home.roots(home::OWN)?;
        if !request.root.is_empty() {
            let renewed = roots.with_renewed(&request.root).ok_or(DaemonError::Authority(AuthorityError::OtherRoot))?;
            self.home.write_roots(home::OWN, &renewed.to_pem())?;
        }
        if let Some(issuer) = home::issuer(&self.home)?.filter(|_| !request.certificate.is_empty()) {
            let renewed = issuer.with_certificate(&request.certificate, &roots).map_err(DaemonError::Authority)?;
            home::write_issuer(&self.home, &renewed)?;
        }
        self.reload()
    }

    /// Makes the running member sign with the issuer that is on disk.
    pub(super) fn reload(&self) -> Result<(), DaemonError> {
        if let Some((certifier, issuer)) = self.certifier.as_ref().zip(home::issuer(&self.home)?) {
            certifier.replace_issuer(issuer);
        }
        Ok(())
    }

    /// Returns the SPIFFE ids of the other members' issuers, by member id.
    pub(super) fn other_issuers(&self) -> Result<BTreeMap<String, String>, DaemonError> {
        let text = self.home.read_if_there(OTHER_ISSUERS)?.unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        Ok(pairs.map(|(member, issuer)| (member.to_owned(), issuer.to_owned())).collect())
    }

    /// Saves the issuer that another member has reported.
    pub(super) fn remember(&self, member: String, issuer: &str) -> Result<(), DaemonError> {
        let mut issuers = self.other_issuers()?;
        if issuers.insert(member, issuer.to_owned()).as_deref() != Some(issuer) {
            let lines: Vec<String> = issuers.iter().map(|(member, issuer)| format!("{member} {issuer}\n")).collect();
            self.home.write(OTHER_ISSUERS, &lines.concat())?;
        }
        Ok(())
    }
}
