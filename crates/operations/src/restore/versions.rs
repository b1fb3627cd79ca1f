//! Compares the application's versions, migrations and plugins in a snapshot with those in a restore's target.
//!
//! Both sides are read from the class that the profile's `[versions]` names.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strongroom_backup::snapshot::profile::profile_of;
use strongroom_backup::snapshot::version_order::compare;
use strongroom_backup::snapshot::view::ViewError;
use strongroom_connector::live::{Intent, LiveTarget};
use strongroom_connector::source::SourceError;
use strongroom_connector::value_text::{FieldValue, inline_value};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::profile::{VersionTable, names_class};
use strongroom_core::record::ClassSchema;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::guards;

/// The products whose versions release 0.2.0 did not compare. For them, the refusal is a guard.
const GUARDED_PRODUCTS: [&str; 2] = ["Marquez", "OpenMetadata"];

/// Differences that a message names.
const NAMED_MAX: usize = 3;

/// The highest version of each component: the application, one of its modules, or a plugin.
type Versions = BTreeMap<String, String>;

/// How a snapshot gets into the application that runs on the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Route {
    /// The restored database fits the application as it is.
    Restore,
    /// The target's application is newer, and must migrate the restored database.
    RestoreThenMigrate,
    /// The target's application is older, and must be upgraded before it can use the restored database.
    UpgradeFirst,
}

/// A component whose versions differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct VersionDifference {
    /// The application, module or plugin.
    pub component: String,
    /// Its version or last migration in the snapshot; null if it is not there.
    pub snapshot: Option<String>,
    /// The same in the target.
    pub target: Option<String>,
}

/// The application's versions in the snapshot and in the target.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct VersionComparison {
    /// The application.
    pub product: String,
    /// What the restore requires.
    pub route: Route,
    /// The components that differ.
    pub differences: Vec<VersionDifference>,
}

impl VersionDifference {
    /// The snapshot's version relative to the target's; `None` if the target lacks the component.
    fn order(&self) -> Option<Ordering> {
        let target = self.target.as_ref()?;
        Some(self.snapshot.as_ref().map_or(Ordering::Less, |snapshot| compare(snapshot, target)))
    }

    fn describe(&self) -> String {
        let version = |it: &Option<String>| it.clone().unwrap_or_else(|| "none".to_owned());
        let (snapshot, target) = (version(&self.snapshot), version(&self.target));
        text::shown(&format!("{}: {snapshot} in the snapshot, {target} in the target", self.component))
    }
}

impl VersionComparison {
    /// `None` if the profile names no versions, or if the target has none or can't be read: a restore must not depend on
    /// the state of the database that it replaces. Versions that differ and have no order give a warning instead.
    pub(super) fn read(
        client: &Client,
        snapshot: &OpenSnapshot,
        target: impl FnOnce() -> Result<Box<dyn LiveTarget>, Failure>,
    ) -> Result<Option<Self>, Failure> {
        let (view, what) = (snapshot.view()?, || "can't read the application's versions in the snapshot");
        let Some(profile) = profile_of(&view).attempt(what)? else { return Ok(None) };
        // Versions under a prefix are a few rows among the application's data, all of which would have to be read.
        let Some(table) = profile.versions.as_ref().filter(|it| it.prefix().is_none()) else { return Ok(None) };
        let is_table = |name: &str| table.is_class(name) || names_class(&table.class, name);
        let Some(class) = view.classes().find(|it| is_table(it.name())) else { return Ok(None) };
        let Ok(target) = target() else { return Ok(None) };
        let in_target = in_target(target.as_ref(), table, class.schema(), &snapshot.ids).unwrap_or_else(|error| {
            tracing::info!(%error, "the application's versions in the target can't be read");
            Versions::new()
        });
        let mut in_snapshot = Versions::new();
        let read = class.for_each_leaf(|leaf| {
            (0..leaf.len()).for_each(|at| add(&mut in_snapshot, table, class.schema(), leaf.record(at)));
            Ok::<_, ViewError>(())
        });
        read.attempt(what)?;
        if in_snapshot.is_empty() || in_target.is_empty() {
            return Ok(None);
        }
        let compared = Self::of(&profile.product, in_snapshot, &in_target);
        let Some(difference) = compared.differences.first().filter(|_| table.order.is_empty()) else {
            return Ok(Some(compared));
        };
        client.warn(format!(
            "the target runs another version of {} ({}), and these versions don't show which is newer. After a full \
             restore, run the snapshot's version, or the migrations of a later one. Restored records are not migrated",
            compared.product,
            difference.describe()
        ));
        Ok(None)
    }

    /// Refuses to replace the database of an older application.
    pub(super) fn require_compatible(&self, client: &Client) -> Result<(), Failure> {
        let Some(refusal) = self.refusal() else { return Ok(()) };
        if !GUARDED_PRODUCTS.contains(&self.product.as_str()) {
            return Err(refusal);
        }
        if client.location.from_agent.is_some() || !client.installation().exists {
            client.warn(refusal.to_string());
            return Ok(());
        }
        guards::refuse_or_warn(client, &mut Coordinator::look(client)?, refusal)
    }

    fn of(product: &str, mut snapshot: Versions, target: &Versions) -> Self {
        // A product with one component may have the version in its name, as Hive does.
        if snapshot.len() == 1 && target.len() == 1 {
            let digits_removed = |name: &String| name.replace(|it: char| it.is_ascii_digit(), "");
            if snapshot.keys().map(digits_removed).eq(target.keys().map(digits_removed)) {
                snapshot = target.keys().cloned().zip(snapshot.into_values()).collect();
            }
        }
        let difference = |name: &String| VersionDifference {
            component: name.clone(),
            snapshot: snapshot.get(name).cloned(),
            target: target.get(name).cloned(),
        };
        let names: BTreeSet<&String> = snapshot.keys().chain(target.keys()).collect();
        let differences: Vec<_> =
            names.into_iter().map(difference).filter(|it| it.order() != Some(Ordering::Equal)).collect();
        let has = |order| differences.iter().any(|it| it.order() == Some(order));
        let route = match (has(Ordering::Greater), has(Ordering::Less)) {
            (true, _) => Route::UpgradeFirst,
            (false, true) => Route::RestoreThenMigrate,
            (false, false) => Route::Restore,
        };
        Self { product: text::shown(product), route, differences }
    }

    fn named(&self, order: Option<Ordering>) -> Option<String> {
        let mut all: Vec<_> = self.differences.iter().filter(|it| it.order() == order).collect();
        all.sort_by_key(|it| it.snapshot.is_none());
        let mut named: Vec<String> = all.iter().take(NAMED_MAX).map(|it| it.describe()).collect();
        named.extend((all.len() > NAMED_MAX).then(|| format!("and {} more", all.len() - NAMED_MAX)));
        (!named.is_empty()).then(|| named.join("; "))
    }

    /// Why a full restore is refused, if it is.
    pub(super) fn refusal(&self) -> Option<Failure> {
        let (product, newer) = (&self.product, self.named(Some(Ordering::Greater))?);
        let what = format!("the snapshot is from a newer {product} than the target, which could not use it ({newer})");
        Some(Failure::new(Code::SourceVersion, what).advise(format!(
            "Upgrade {product} and its plugins first, or select an earlier snapshot. If you install the snapshot's \
             version after the restore, give --ignore-app-version."
        )))
    }

    /// The steps that a full restore needs beside the restore itself.
    pub(super) fn steps(&self) -> Vec<String> {
        let product = &self.product;
        let route = match self.route {
            Route::Restore => None,
            Route::RestoreThenMigrate => self.named(Some(Ordering::Less)).map(|older| {
                format!(
                    "the target runs a newer version ({older}). Route: stop {product}, restore, run its database \
                     migrations, then start it. To roll back an upgrade, install the snapshot's version instead"
                )
            }),
            Route::UpgradeFirst => self.named(Some(Ordering::Greater)).map(|newer| {
                format!("the target runs an older version ({newer}). Upgrade {product} before you start it")
            }),
        };
        let plugins = self.named(None).map(|missing| {
            format!(
                "the target lacks modules or plugins ({missing}). Install those that you still use before you start it"
            )
        });
        route.into_iter().chain(plugins).collect()
    }

    /// What to know before records are restored into another version.
    pub(super) fn warning_for_records(&self) -> Option<String> {
        let different = self.named(Some(Ordering::Greater)).or_else(|| self.named(Some(Ordering::Less)))?;
        Some(format!(
            "the target runs another version of {} ({different}): restored records are adapted to its columns, but \
             are not migrated by the application. If they need that, restore the snapshot into a new database, \
             migrate and back up that database, and restore the records from it",
            self.product
        ))
    }
}

fn in_target(
    target: &dyn LiveTarget,
    table: &VersionTable,
    schema: &ClassSchema,
    ids: &IdFunctions,
) -> Result<Versions, SourceError> {
    let (mut session, mut versions) = (target.connect()?, Versions::new());
    session.begin(Intent::Look, &[&schema.name])?;
    if let Some(class) = session.describe(&[(&schema.name, Some(schema))])?.pop().flatten() {
        session.scan(&class, ids, &mut |row| {
            add(&mut versions, table, &class.schema, row.record);
            Ok(())
        })?;
    }
    Ok(versions)
}

/// The highest version counts, not the last record: Django records a squashed migration after the ones that follow it.
fn add(versions: &mut Versions, table: &VersionTable, schema: &ClassSchema, record: &[u8]) {
    let field = |name: &str| match inline_value(schema.column_named(name)?, record).ok()? {
        FieldValue::Null => None,
        FieldValue::Text(text) => Some(text),
        other => Some(other.to_json().to_string()),
    };
    let name = if table.name.is_empty() { Some(VersionTable::UNNAMED.to_owned()) } else { field(&table.name) };
    if let Some((name, version)) = name.zip(field(&table.version))
        && versions.get(&name).is_none_or(|known| compare(known, &version).is_lt())
    {
        versions.insert(name, version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(snapshot: &[(&str, &str)], target: &[(&str, &str)]) -> Route {
        let versions = |it: &[(&str, &str)]| it.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
        VersionComparison::of("App", versions(snapshot), &versions(target)).route
    }

    #[test]
    fn the_route_follows_the_numeric_order_of_versions() {
        assert_eq!(route(&[("core", "3.9")], &[("core", "3.9")]), Route::Restore);
        assert_eq!(route(&[("core", "1.9.0")], &[("core", "1.9")]), Route::Restore);
        assert_eq!(route(&[("core", "1.9.0")], &[("core", "1.9.0-rc1")]), Route::UpgradeFirst);
        assert_eq!(route(&[("core", "3.9")], &[("core", "3.10")]), Route::RestoreThenMigrate);
        assert_eq!(route(&[("core", "0100_a")], &[("core", "0099_z")]), Route::UpgradeFirst);
        assert_eq!(route(&[("a", "1"), ("b", "2")], &[("a", "2"), ("b", "1")]), Route::UpgradeFirst);
    }

    #[test]
    fn a_plugin_in_the_target_is_migrated_and_one_in_the_snapshot_is_no_obstacle() {
        assert_eq!(route(&[("core", "1")], &[("core", "1"), ("plugin", "1")]), Route::RestoreThenMigrate);
        assert_eq!(route(&[("core", "1"), ("plugin", "1")], &[("core", "1")]), Route::Restore);
        assert_eq!(route(&[("one", "2")], &[("other", "1")]), Route::RestoreThenMigrate);
    }

    #[test]
    fn a_single_component_is_compared_although_its_name_has_the_version() {
        let (old, new) = ([("Hive release version 3.1.0", "3.1.0")], [("Hive release version 4.1.0", "4.1.0")]);
        assert_eq!([route(&old, &new), route(&new, &old)], [Route::RestoreThenMigrate, Route::UpgradeFirst]);
    }
}
