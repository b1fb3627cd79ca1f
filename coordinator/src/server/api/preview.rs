//! Validates an operator's commands without proposing them.

use strongroom_access::messages::Preview;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1::PreviewRequest;

use super::{OperatorService, access, commands};
use crate::server::failure::{engine_failure, refused, rejected, unreadable};
use crate::state::{Actor, Verdict};

pub(super) async fn run(
    service: &OperatorService,
    peer: PeerIdentity,
    request: PreviewRequest,
) -> Result<Preview, Failure> {
    let (PreviewRequest { requests, skips_refused }, malformed) = (request, |what| rejected("malformed", what));
    let actor = Actor::Identity(commands::subject(&peer.id.to_string()).map_err(malformed)?);
    let parsed: Result<Vec<_>, _> =
        requests.into_iter().map(|it| commands::request(it, &peer).map(|it| it.command)).collect();
    let parsed = parsed.map_err(malformed)?;
    // Confirms that this member is the leader, and has applied all acknowledged entries.
    access::read(&service.engine, peer.clone(), "status.show", |_| Ok(())).await?;
    if skips_refused {
        // Expire old approvals first. The caller is about to run the previewed commands, so the preview must not rely
        // on an approval that has expired.
        service.expire_in_stopped_room(&peer, "approval.request").await?;
    }
    let previewed = service.engine.inspect(move |member| {
        let machine = member.machine();
        for command in &parsed {
            // Previewing `totp.verify` would let the caller guess one-time passwords without the limit on attempts.
            if command.action() == "totp.verify"
                || access::decide(machine.rows(), &peer.id, command)?.verdict == Verdict::Denied
            {
                return Err(access::forbidden());
            }
        }
        let result = machine.preview(&actor, &parsed, skips_refused).map_err(|error| unreadable(&error))?;
        result.map_err(|refusal| refused(&refusal))
    });
    previewed.await.map_err(engine_failure)?
}
