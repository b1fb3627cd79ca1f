//! Keeps a copy of the cluster's rules, holds and keyrings, and returns it to a coordinator that was recovered from an older
//! state. The depot does that before it accepts anything else from that coordinator, so the older rules never apply here.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_host::{Home, chain_of};
use strongroom_model::restrictions::{Reply, Request, ReturnedItem};
use tokio::sync::Mutex;

use super::coordinator_client::CoordinatorClient;
use crate::server::Refusal;

const FILE: &str = "restrictions.json";
/// The items in one request. Each may become several commands.
const RETURNED_PER_REQUEST: usize = 4;
/// How often an item is returned that the coordinator fails to apply.
const ATTEMPTS_MAX: u8 = 10;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    lineage: String,
    /// The content of each item, with the log index at which it was first seen.
    items: BTreeMap<String, (u64, String)>,
    /// The items of earlier lineages that the coordinator has yet to apply, with the failed attempts.
    unreturned: Vec<(ReturnedItem, u8)>,
    /// Whether the coordinator has yet to see them.
    must_return: bool,
}

/// This depot's copy.
pub(super) struct Restrictions {
    home: Home,
    stored: Mutex<Stored>,
}

impl Restrictions {
    /// A file that can't be read counts as empty, and is replaced.
    pub(super) fn open(home: &Home) -> Self {
        let stored = std::fs::read(home.path().join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        Self { home: home.clone(), stored: Mutex::new(stored.unwrap_or_default()) }
    }

    fn save(&self, stored: &Stored) {
        if let Err(error) = self.home.write(FILE, &serde_json::to_string(stored).unwrap_or_default()) {
            tracing::warn!(error = chain_of(&error), "failed to save the cluster's restrictions");
        }
    }

    /// Returns the copy if the coordinator was recovered since it was made.
    pub(super) async fn settle(&self, coordinator: &CoordinatorClient) -> Result<(), Refusal> {
        let Some(Reply { lineage, .. }) = coordinator.sync_restrictions(&Request::Probe).await? else { return Ok(()) };
        let mut stored = self.stored.lock().await;
        if stored.lineage != lineage {
            let earlier = std::mem::replace(&mut stored.lineage, lineage);
            let item = |(key, (index, content))| (ReturnedItem { key, content, lineage: earlier.clone(), index }, 0);
            let items: Vec<_> = std::mem::take(&mut stored.items).into_iter().map(item).collect();
            stored.unreturned.extend(items);
            stored.must_return = true;
            self.save(&stored);
        }
        if stored.must_return { self.give_back(coordinator, &mut stored).await } else { Ok(()) }
    }

    async fn give_back(&self, coordinator: &CoordinatorClient, stored: &mut Stored) -> Result<(), Refusal> {
        let (before, mut left) = (stored.clone(), Vec::new());
        for chunk in before.unreturned.chunks(RETURNED_PER_REQUEST) {
            let request = Request::Return(chunk.iter().map(|(item, _)| item.clone()).collect());
            let Some(reply) = coordinator.sync_restrictions(&request).await? else { return Ok(()) };
            for (item, attempts) in chunk {
                let attempts = attempts + u8::from(reply.failed.contains(&item.key));
                if attempts >= ATTEMPTS_MAX {
                    tracing::error!(
                        key = item.key,
                        "the recovered cluster refuses a rule, hold or keyring that it had before"
                    );
                } else if reply.failed.contains(&item.key) || reply.waiting.contains(&item.key) {
                    left.push((item.clone(), attempts));
                }
            }
        }
        (stored.unreturned, stored.must_return) = (left, false);
        if *stored != before {
            self.save(stored);
        }
        Ok(())
    }

    /// Updates the copy, and tries again to return what has had to wait.
    pub(super) async fn refresh(&self, coordinator: &CoordinatorClient) -> Result<(), Refusal> {
        let (mut pages, mut after) = (Vec::new(), None);
        loop {
            let Some(mut page) = coordinator.sync_restrictions(&Request::List { after }).await? else { return Ok(()) };
            after = page.next.take();
            pages.push(page);
            if after.is_none() {
                break;
            }
        }
        let mut stored = self.stored.lock().await;
        if pages.iter().any(|it| it.lineage != stored.lineage) {
            return Ok(());
        }
        let mut items = BTreeMap::new();
        for Reply { index, items: listed, .. } in pages {
            for (key, content) in listed {
                let index = stored.items.get(&key).filter(|(_, known)| *known == content).map_or(index, |(it, _)| *it);
                items.insert(key, (index, content));
            }
        }
        if items != stored.items {
            stored.items = items;
            self.save(&stored);
        }
        if stored.unreturned.is_empty() { Ok(()) } else { self.give_back(coordinator, &mut stored).await }
    }
}
