//! Signs renewed issuer certificates with the root key, and installs them on members.

use std::time::Duration;

use strongroom_core::time::WallTime;
use strongroom_host::HostError;
use strongroom_platform::tls::RootAuthority;
use strongroom_platform::tls::authority::ISSUER_TTL;
use strongroom_proto::peers::v1::issuers_client::IssuersClient;
use strongroom_proto::peers::v1::{GetIssuerRequest, InstallIssuerRequest, IssuerReport};
use tonic::transport::Channel;
use tonic::{Response, Status};
use zeroize::Zeroizing;

use super::store::IssuerStore;
use crate::daemon::{DaemonError, Machine, home};

/// How long before its expiry an issuer or root certificate is renewed. This is longer than the warning period, so
/// renewal is due before any expiry warning appears.
const RENEW_BEFORE: Duration = Duration::from_hours(400 * 24);
/// Timeout for one member's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Which issuers to renew.
#[derive(Clone, Copy)]
pub(super) enum Selection {
    /// The issuers that expire soon.
    Due,
    /// All issuers. The value is the lifetime of the renewed certificates.
    All(Duration),
}

/// Signs renewed certificates with the root key.
pub(super) struct Renewer<'a> {
    pub(super) root: RootAuthority,
    /// Whether the root's certificate was renewed in memory, and so is newer than the one in the root key file.
    pub(super) is_root_renewed: bool,
    selection: Selection,
    machine: &'a Machine,
}

impl<'a> Renewer<'a> {
    /// Reads a root key file, and renews the root's certificate in memory if that is due.
    pub(super) fn new(root_pem: &str, selection: Selection, machine: &'a Machine) -> Result<Self, DaemonError> {
        let (mut root, now) =
            (RootAuthority::from_pem(root_pem, root_pem).map_err(DaemonError::Authority)?, machine.clock.wall());
        let is_root_renewed = root.validity().left(now) < RENEW_BEFORE;
        if is_root_renewed {
            root = root.renewed(now, machine.entropy.as_ref()).map_err(DaemonError::Authority)?;
        }
        Ok(Self { root, is_root_renewed, selection, machine })
    }

    /// If the member's directory holds the root key, renews any of the member's issuer and root certificates that
    /// expire soon, and returns the renewer. Otherwise returns `None`.
    pub(super) fn of_member(store: &IssuerStore, machine: &'a Machine) -> Result<Option<Self>, DaemonError> {
        let Some(root_pem) = store.home.read_if_there(home::ROOT_KEY)?.map(Zeroizing::new) else { return Ok(None) };
        let renewer = Self::new(&root_pem, Selection::Due, machine)?;
        if let Some(request) = renewer.sign(&store.report()?)? {
            store.install(&request)?;
            tracing::info!("this member's issuer or root certificate was renewed");
        }
        if renewer.is_root_renewed {
            home::write_root(&store.home, &renewer.root)?;
        }
        Ok(Some(renewer))
    }

    /// Returns a request that installs renewed certificates on the member that sent `report`, or `None` if the member
    /// needs no renewal.
    pub(super) fn sign(&self, report: &IssuerReport) -> Result<Option<InstallIssuerRequest>, DaemonError> {
        let (now, root_end) = (self.machine.clock.wall(), self.root.validity().not_after());
        let mut request = InstallIssuerRequest::default();
        if root_end > WallTime(report.root_not_after_us) {
            request.root = self.root.certificate_pem();
        }
        if let Some(issuer) = report.issuer.as_ref().filter(|issuer| !issuer.is_denied) {
            let left = Duration::from_micros(issuer.not_after_us.saturating_sub(now.0).try_into().unwrap_or(0));
            let lifetime = match self.selection {
                Selection::All(lifetime) => Some(lifetime),
                Selection::Due => (left < RENEW_BEFORE).then_some(ISSUER_TTL),
            };
            if let Some(lifetime) = lifetime {
                let renewed = self.root.renew_issuer(&issuer.certificate, lifetime, now, self.machine.entropy.as_ref());
                request.certificate = renewed.map_err(DaemonError::Authority)?;
            }
        }
        Ok(Some(request).filter(|request| *request != InstallIssuerRequest::default()))
    }

    /// Renews the certificates of the member that sent `report`, and returns its updated report.
    pub(super) async fn renew(&self, channel: Channel, report: IssuerReport) -> Result<IssuerReport, DaemonError> {
        let Some(request) = self.sign(&report)? else { return Ok(report) };
        answer(IssuersClient::new(channel).install_issuer(request)).await
    }
}

/// Asks a member for the details of its issuer and root certificates.
pub(super) async fn report_of(channel: Channel) -> Result<IssuerReport, DaemonError> {
    answer(IssuersClient::new(channel).get_issuer(GetIssuerRequest {})).await
}

async fn answer(
    call: impl Future<Output = Result<Response<IssuerReport>, Status>>,
) -> Result<IssuerReport, DaemonError> {
    let last = match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(Ok(reply)) => return Ok(reply.into_inner()),
        Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => "it runs an older release".to_owned(),
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => "the request timed out".to_owned(),
    };
    Err(HostError::NoAnswer { last }.into())
}
