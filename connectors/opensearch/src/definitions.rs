//! Everything in a snapshot other than documents: indices with their mappings, settings and aliases, data streams, and
//! cluster-wide objects.

use std::collections::BTreeMap;

use strongroom_api::Json;
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;

const ROLE: &str = "definitions";

/// An alias that contains this marks an index that a restore has not finished.
pub(crate) const MARKER: &str = "strongroom-restoring-";

/// Part of the name of every copy of a replaced index.
pub(crate) const KEPT: &str = "strongroom-before-";

/// Part of the name of every index that a restore loads.
pub(crate) const STAGING_INFIX: &str = "-restored-";

/// The start of such a name if a template reserves the usual ones for data streams.
pub(crate) const STAGING_PREFIX: &str = "strongroom-";

pub(crate) const HIDDEN: &str = "index.hidden";

const RESULT_WINDOW: usize = 10_000;
const ALLOCATION: &str = "index.routing.allocation.";

/// Prefixes of the settings that describe one index on one cluster, and can't be given to a new one.
const LOCAL_SETTINGS: [&str; 11] = [
    "index.uuid",
    "index.creation_date",
    "index.provided_name",
    "index.version.",
    "index.history.uuid",
    "index.resize.",
    "index.shrink.",
    ALLOCATION,
    "index.remote_store.",
    "index.verified_",
    "index.blocks.read_only_allow_delete",
];

/// One index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    pub(crate) name: String,
    pub(crate) mappings: Json,
    pub(crate) settings: Json,
    pub(crate) aliases: Json,
    /// The settings with which an administrator has tied its shards to nodes.
    pub(crate) allocation: Json,
    /// The data stream that it backs.
    pub(crate) stream: Option<String>,
    pub(crate) is_closed: bool,
}

impl Index {
    /// From the server's description, with flat settings.
    pub(crate) fn new(name: &str, described: &Json) -> Self {
        let settings = described.get("settings");
        let is_automatic = |name: &str| name.contains("initial_recovery") || name.ends_with("_tier_preference");
        Self {
            name: name.to_owned(),
            mappings: described.get("mappings").clone(),
            settings: only(settings, |name| !LOCAL_SETTINGS.iter().any(|prefix| name.starts_with(prefix))),
            aliases: described.get("aliases").clone(),
            allocation: only(settings, |name| name.starts_with(ALLOCATION) && !is_automatic(name)),
            stream: Some(described.get("data_stream").text().to_owned()).filter(|stream| !stream.is_empty()),
            is_closed: settings.get("index.verified_before_close").is_true(),
        }
    }

    /// Its name, its aliases and its data stream.
    pub(crate) fn names(&self) -> Vec<&str> {
        let aliases = self.aliases.members().map(|(alias, _)| alias);
        std::iter::once(self.name.as_str()).chain(aliases).chain(self.stream.as_deref()).collect()
    }

    pub(crate) fn marker(&self) -> Option<&str> {
        self.aliases.members().map(|(alias, _)| alias).find(|alias| alias.contains(MARKER))
    }

    pub(crate) fn shards(&self) -> usize {
        self.settings.get("index.number_of_shards").text().parse().unwrap_or(1).max(1)
    }

    /// The most hits that one search may request.
    pub(crate) fn result_window(&self) -> usize {
        self.settings.get("index.max_result_window").text().parse().unwrap_or(RESULT_WINDOW).clamp(1, RESULT_WINDOW)
    }

    /// The paths of the mapped fields that have one of these types.
    pub(crate) fn fields_of_type(&self, types: &[&str]) -> Vec<String> {
        let (mut found, mut pending) = (Vec::new(), vec![(String::new(), &self.mappings)]);
        while let Some((prefix, object)) = pending.pop() {
            for (name, field) in object.get("properties").members() {
                if types.contains(&field.get("type").text()) {
                    found.push(format!("{prefix}{name}"));
                }
                pending.push((format!("{prefix}{name}."), field));
            }
        }
        found
    }

    pub(crate) fn has_vectors(&self) -> bool {
        !self.fields_of_type(&["dense_vector", "sparse_vector", "rank_vectors"]).is_empty()
    }

    /// Describes the fields that its mapping keeps out of `_source`, if there are any.
    pub(crate) fn omitted_fields(&self) -> Option<String> {
        let source = self.mappings.get("_source");
        ["includes", "excludes"].iter().any(|filter| !source.get(filter).items().is_empty()).then(|| {
            format!("the mapping omits fields from _source ({source}); after a restore they can't be searched")
        })
    }

    /// Whether both indices are numbered by rollovers, and differently.
    pub(crate) fn is_other_generation(&self, other: &Self) -> bool {
        let own = self.name.rsplit_once('-').and_then(|(_, digits)| digits.parse::<u32>().ok());
        own.zip(generation(&other.name)).is_some_and(|(own, other)| own != other)
    }

    /// Its class: the name by which applications know it. That is an alias if the index's name only extends it, as
    /// `users_17` extends `users`, and no other index has it. The class then survives reindexing and restores.
    ///
    /// A rollover moves an alias to other documents, so such an alias is no class. Where the previous snapshot has it as
    /// one (`was_class`), it remains so until the next rollover.
    pub(crate) fn class(&self, all: &[Self], was_class: impl Fn(&str) -> bool) -> String {
        let is_own = |alias: &str| all.iter().filter(|index| !index.aliases.get(alias).is_null()).count() == 1;
        let extends =
            |alias: &str| self.name.starts_with(alias) || self.name.starts_with(&format!("{STAGING_PREFIX}{alias}"));
        let is_stable = |alias: &str| {
            let mut others = all.iter().filter(|it| it.name.starts_with(alias) && self.is_other_generation(it));
            generation(&self.name) == generation(alias) || (was_class(alias) && others.all(|it| was_class(&it.name)))
        };
        let plain = self.aliases.members().filter(|(_, definition)| definition.members().next().is_none());
        let candidates = plain.map(|(alias, _)| alias).filter(|it| extends(it) && is_own(it) && is_stable(it));
        candidates.max_by_key(|alias| alias.len()).unwrap_or(&self.name).to_owned()
    }
}

/// The number that a rollover has put at the end of a name, as in `audit-000017`.
pub(crate) fn generation(name: &str) -> Option<u32> {
    name.rsplit_once('-').filter(|(_, digits)| digits.len() == 6 && digits.starts_with('0'))?.1.parse().ok()
}

/// The members of an object that have a value, and a name that is accepted.
pub(crate) fn only(object: &Json, accepts: impl Fn(&str) -> bool) -> Json {
    let members = object.members().filter(|(name, value)| !value.is_null() && accepts(name));
    Json::object(members.map(|(name, value)| (name, value.clone())))
}

/// The definitions of a snapshot, as `docs/spec/api-snapshots.md` describes them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Definitions {
    /// By class.
    pub(crate) indices: BTreeMap<String, Index>,
    /// Scripts, templates and pipelines, by path and name.
    pub(crate) shared: Json,
    /// By name.
    pub(crate) streams: Json,
    /// For each alias of the indices, all indices of the cluster that had it.
    pub(crate) alias_holders: Json,
}

impl Definitions {
    /// Whether they are from a release that read through search pipelines and did not request vectors.
    pub(crate) const fn is_legacy(&self) -> bool {
        self.streams.is_null()
    }

    pub(crate) fn to_blob(&self) -> NativeBlob {
        let index = |(class, index): (&String, &Index)| {
            let Index { name, mappings, settings, aliases, allocation, stream, .. } = index.clone();
            let members = [
                ("name", Json::String(name)),
                ("mappings", mappings),
                ("settings", settings),
                ("aliases", aliases),
                ("allocation", allocation),
                ("data_stream", stream.map_or(Json::Null, Json::String)),
            ];
            (class.clone(), Json::object(members))
        };
        let all = Json::object([
            ("indices", Json::object(self.indices.iter().map(index))),
            ("shared", self.shared.clone()),
            ("data_streams", self.streams.clone()),
            ("alias_holders", self.alias_holders.clone()),
        ]);
        NativeBlob { role: ROLE.to_owned(), content: all.to_string().into_bytes() }
    }

    pub(crate) fn from_blobs(blobs: &[NativeBlob]) -> Result<Self, SourceError> {
        let blob = blobs.iter().find(|blob| blob.role == ROLE).and_then(|blob| Json::parse(&blob.content).ok());
        let mut all =
            blob.ok_or_else(|| SourceError::engine(Code::Damaged, "the snapshot", "it has no index definitions"))?;
        let index = |(class, stored): (&str, &Json)| {
            let allocation = stored.get("allocation").clone();
            (class.to_owned(), Index { allocation, ..Index::new(stored.get("name").text(), stored) })
        };
        Ok(Self {
            indices: all.take("indices").members().map(index).collect(),
            shared: all.take("shared"),
            streams: all.take("data_streams"),
            alias_holders: all.take("alias_holders"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_alias_is_a_class_unless_it_rolls_over() {
        let class = |name: &str, others: &[&str], earlier: &[&str]| {
            let index = Index::new(name, &json!({ "aliases": { "audit": {} } }).into());
            let all: Vec<Index> = others.iter().map(|it| Index::new(it, &Json::Null)).chain([index.clone()]).collect();
            index.class(&all, |class| earlier.contains(&class))
        };
        assert_eq!(class("audit-202612", &[], &[]), "audit");
        assert_eq!(class("strongroom-audit-restored-f00d", &[], &[]), "audit");
        assert_eq!(class("audit-000001", &[], &[]), "audit-000001");
        assert_eq!(class("audit-000001", &[], &["audit"]), "audit");
        assert_eq!(class("audit-000002", &["audit-000001"], &["audit"]), "audit-000002");
    }
}
