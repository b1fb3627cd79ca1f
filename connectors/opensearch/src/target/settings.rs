//! Which settings of an index are applied at which step of a restore.

use strongroom_api::Json;

use crate::definitions::{HIDDEN, Index, only};
use crate::server::Product;

pub(super) const WRITE_BLOCK: &str = "index.blocks.write";
pub(super) const DEFAULT_PIPELINE: &str = "index.default_pipeline";
pub(super) const FINAL_PIPELINE: &str = "index.final_pipeline";
pub(super) const SEARCH_PIPELINE: &str = "index.search.default_pipeline";
const EXCLUDE_VECTORS: &str = "index.mapping.exclude_source_vectors";

/// Settings while an index is loaded. They override those of the target's templates too.
pub(super) const LOADING: [(&str, &str); 3] =
    [(HIDDEN, "true"), (DEFAULT_PIPELINE, "_none"), (FINAL_PIPELINE, "_none")];

/// Whether a setting ties an index to a lifecycle policy, which may move or delete it.
pub(super) fn is_lifecycle(setting: &str) -> bool {
    let prefixes = ["index.lifecycle.", "index.plugins.index_state_management.", "index.opendistro."];
    prefixes.iter().any(|prefix| setting.starts_with(prefix))
}

/// A visible index would match wildcards beside the one that it replaces, and a block would prevent the swap.
fn is_late(setting: &str) -> bool {
    setting == HIDDEN || setting.starts_with("index.blocks.")
}

/// Whether a setting is applied only after the load.
pub(super) fn is_deferred(setting: &str) -> bool {
    is_late(setting) || is_lifecycle(setting) || [DEFAULT_PIPELINE, FINAL_PIPELINE].contains(&setting)
}

pub(super) fn for_loading(index: &Index) -> Json {
    let mut settings = only(&index.settings, |name| !is_deferred(name));
    for (name, value) in LOADING {
        settings.set(name, value.into());
    }
    settings
}

/// Pipelines must apply to the first write.
pub(super) fn before_swap(index: &Index) -> Json {
    with_resets(only(&index.settings, |name| is_deferred(name) && !is_late(name)), [DEFAULT_PIPELINE, FINAL_PIPELINE])
}

pub(super) fn after_swap(index: &Index) -> Json {
    with_resets(only(&index.settings, is_late), [HIDDEN, WRITE_BLOCK])
}

fn with_resets(settings: Json, resets: [&str; 2]) -> Json {
    Json::object(resets.into_iter().map(|name| (name.to_owned(), Json::Null)).chain(settings.into_members()))
}

/// The settings of a hidden clone. It would not inherit the number of replicas.
pub(super) fn for_clone(index: &Index) -> Json {
    let mut settings =
        only(&index.settings, |name| ["index.number_of_replicas", "index.auto_expand_replicas"].contains(&name));
    settings.set(HIDDEN, "true".into());
    settings
}

/// A server that excludes vectors from `_source` rebuilds them with 32 bits, so they would differ from a snapshot that
/// has them as they were written.
pub(super) fn preserve_vectors(index: &mut Index, target: Product) {
    if target.excludes_vectors() && index.has_vectors() && index.settings.get(EXCLUDE_VECTORS).is_null() {
        index.settings.set(EXCLUDE_VECTORS, "false".into());
    }
}
