//! The findings about agents that still have records of a source which has left them.

use strongroom_model::failure::Failure;
use strongroom_model::text::plural;

use super::model::Overview;
use crate::installation::coordinator::Coordinator;
use crate::installation::finding::Finding;
use crate::protect::failover::unsent::segments_of_former_agent;

pub(super) fn findings(coordinator: &mut Coordinator, overview: &Overview) -> Result<Vec<Finding>, Failure> {
    let (mut findings, mut asked) = (Vec::new(), Vec::new());
    for former in if overview.agents.len() > 1 { coordinator.former_agents()? } else { Vec::new() } {
        let source = overview.sources.iter().find(|it| it.source == former.source.to_string());
        let Some(name) = source.filter(|_| !former.is_retired).map(|it| &it.name) else { continue };
        let (about, agent) = (format!("source {name}"), &former.name);
        if former.is_forbidden {
            let what = format!(
                "its former agent {agent} in {}, which its policy forbids, has not confirmed that its cache is deleted",
                former.jurisdiction
            );
            let next = format!(
                "Start and upgrade that agent. If it has unsent data, run on its host: strongroom failover discard {name}. \
                 If the host is gone: strongroom agent rm {agent}"
            );
            findings.push(Finding::attention("former_agent_copy", about.clone(), what, next));
        }
        let segments =
            if asked.contains(&former.source) { 0 } else { segments_of_former_agent(coordinator, former.source)? };
        asked.push(former.source);
        if segments > 0 {
            let segments = plural(segments, "journal segment", "journal segments");
            let what =
                format!("its former agent holds {segments} with unsent transactions, which the source may lack now");
            let next = format!(
                "On that host, take what you need from the former database, or from strongroom log {name} --from-agent DIR. \
                 Then run: strongroom failover discard {name}"
            );
            findings.push(Finding::attention("unsent_transactions", about, what, next));
        }
    }
    Ok(findings)
}
