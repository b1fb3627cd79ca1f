//! Transfers as flows that share their link equally (processor sharing).
//!
//! Each link counts the bytes that one flow has been served, so a flow ends at a fixed count however the share changes.
//! Packet loss limits each flow by the Mathis formula, `1.22 × MSS / (RTT × √loss)`.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::{Agenda, Event};
use crate::scenario::LinkQuality;
use crate::table::{HostKey, LinkKey, SourceKey, Table};

/// 1.22 times a segment of 1,460 bytes.
const MATHIS_BYTES: u64 = 1_781;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TransferKind {
    Upload,
    Repair,
    Restore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transfer {
    pub(super) kind: TransferKind,
    pub(super) source: SourceKey,
    pub(super) from: HostKey,
    pub(super) to: HostKey,
    /// The first and the last of the snapshots that it carries.
    pub(super) first: usize,
    pub(super) last: usize,
    pub(super) bytes: u64,
    /// The earliest end that limits other than the link's allow.
    pub(super) not_before_ms: u64,
}

impl Transfer {
    pub(super) const fn snapshots(&self) -> Range<usize> {
        self.first..self.last + 1
    }
}

#[derive(Debug)]
struct Link {
    quality: LinkQuality,
    /// The highest rate of one flow.
    flow_bytes_per_s: u64,
    /// Thousandths of a byte, so that a rate times milliseconds is exact.
    served: u128,
    served_at_ms: u64,
    /// The flows, by the value of `served` at which they end.
    flows: BinaryHeap<Reverse<(u128, Transfer)>>,
    version: u32,
}

fn mathis(rtt_ms: u64, loss_ppm: u64) -> u64 {
    (MATHIS_BYTES * 1_000 * 1_000_000).checked_div(rtt_ms * (loss_ppm * 1_000_000).isqrt()).unwrap_or(u64::MAX)
}

impl Link {
    fn rate(&self) -> u128 {
        (self.quality.bytes_per_s / self.flows.len().max(1) as u64).min(self.flow_bytes_per_s).max(1).into()
    }

    fn serve_until(&mut self, now: u64) {
        self.served += self.rate() * u128::from(now - self.served_at_ms);
        self.served_at_ms = now;
    }

    fn reschedule(&mut self, link: LinkKey, agenda: &mut Agenda) {
        self.version = self.version.wrapping_add(1);
        if let Some(Reverse((end, _))) = self.flows.peek() {
            let wait_ms = u64::try_from(end.saturating_sub(self.served).div_ceil(self.rate())).unwrap_or(u64::MAX);
            agenda.add(self.served_at_ms.saturating_add(wait_ms), Event::Link { link, version: self.version });
        }
    }
}

#[derive(Debug)]
pub(super) struct Network(Table<LinkKey, Link>);

impl Network {
    pub(super) fn new(qualities: &Table<LinkKey, LinkQuality>) -> Self {
        Self(qualities.map(|quality| Link {
            quality: *quality,
            flow_bytes_per_s: mathis(quality.rtt_ms, quality.loss_ppm),
            served: 0,
            served_at_ms: 0,
            flows: BinaryHeap::new(),
            version: 0,
        }))
    }

    pub(super) fn start(&mut self, key: LinkKey, transfer: Transfer, now: u64, agenda: &mut Agenda) {
        let link = &mut self.0[key];
        link.serve_until(now);
        link.flows.push(Reverse((link.served + u128::from(transfer.bytes) * 1_000, transfer)));
        link.reschedule(key, agenda);
    }

    /// Takes the transfer that an [`Event::Link`] announced, unless the event is out of date.
    pub(super) fn finish(&mut self, key: LinkKey, version: u32, now: u64, agenda: &mut Agenda) -> Option<Transfer> {
        let link = Some(&mut self.0[key]).filter(|link| link.version == version)?;
        link.serve_until(now);
        let Reverse((_, transfer)) = link.flows.pop()?;
        link.reschedule(key, agenda);
        Some(transfer)
    }

    /// Sets the loss that faults cause on a link. Its own loss applies if that is higher.
    pub(super) fn set_loss(&mut self, key: LinkKey, loss_ppm: u64, now: u64, agenda: &mut Agenda) {
        let link = &mut self.0[key];
        link.serve_until(now);
        link.flow_bytes_per_s = mathis(link.quality.rtt_ms, link.quality.loss_ppm.max(loss_ppm));
        link.reschedule(key, agenda);
    }

    /// Removes the transfers that can't go on, and returns them.
    pub(super) fn cancel(
        &mut self,
        is_broken: impl Fn(&Transfer) -> bool,
        now: u64,
        agenda: &mut Agenda,
    ) -> Vec<Transfer> {
        let mut cancelled = Vec::new();
        for key in self.0.keys() {
            let (link, before) = (&mut self.0[key], cancelled.len());
            cancelled.extend(link.flows.iter().map(|Reverse((_, transfer))| *transfer).filter(&is_broken));
            if cancelled.len() > before {
                link.serve_until(now);
                link.flows.retain(|Reverse((_, transfer))| !is_broken(transfer));
                link.reschedule(key, agenda);
            }
        }
        cancelled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Key;

    #[test]
    fn the_loss_model_matches_the_benchmark_of_a_lossy_link() {
        assert!((167_000..=184_000).contains(&mathis(100, 10_000)));
        assert_eq!(mathis(100, 0), u64::MAX);
    }

    #[test]
    fn flows_share_a_link_until_one_ends() {
        let mut qualities = Table::default();
        let link = qualities.push(LinkQuality { bytes_per_s: 1_000, rtt_ms: 1, loss_ppm: 0 });
        let (mut network, mut agenda, host) = (Network::new(&qualities), Agenda::default(), HostKey::at(0));
        for bytes in [3_000, 1_000] {
            let (kind, source) = (TransferKind::Upload, SourceKey::at(0));
            let transfer = Transfer { kind, source, from: host, to: host, first: 0, last: 0, bytes, not_before_ms: 0 };
            network.start(link, transfer, 0, &mut agenda);
        }
        let mut ends = Vec::new();
        while let Some((now, Event::Link { link, version })) = agenda.pop() {
            ends.extend(network.finish(link, version, now, &mut agenda).map(|it| (it.bytes, now)));
        }
        assert_eq!(ends, [(1_000, 2_000), (3_000, 4_000)]);
    }
}
