//! Lists a source's journal in all of its depots, because each may have received different segments.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::segments::Segments;

use crate::Client;
use crate::installation::depots::StoredCopy;

/// How long the other depots may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds the segments of further depots, and warns of those that can't be read.
pub(crate) fn add_replicas<'a>(
    client: &Client,
    segments: &mut Segments,
    copies: impl Iterator<Item = &'a Arc<dyn StoredCopy>>,
    source: SourceId,
    from_base: u64,
) {
    let deadline = client.clock.monotonic().plus(CONNECT_TIMEOUT);
    let mut attempts = Vec::new();
    for copy in copies {
        let ((sender, connected), owned) = (sync_channel(1), Arc::clone(copy));
        // Not joined, so that a depot that is down does not delay the command any further.
        std::thread::spawn(move || drop(sender.send(owned.connect())));
        attempts.push((copy.depot_name(), connected));
    }
    for (name, connected) in attempts {
        let added =
            connected.recv_timeout(deadline.since(client.clock.monotonic())).map(|depot| -> Result<(), Failure> {
                let backend = Arc::clone(depot?.backend());
                segments.add(&backend, &backend.list_segments(source, from_base).attempt(|| "can't list its journal")?);
                Ok(())
            });
        let cause = match added {
            Ok(Ok(())) => continue,
            Ok(Err(failure)) => failure.chain().join(": "),
            Err(_) => format!("no reply within {} s", CONNECT_TIMEOUT.as_secs()),
        };
        client.warn(format!("depot {name} was not read, and may have later transactions: {cause}"));
    }
}
