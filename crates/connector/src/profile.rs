//! A profile applied to one consistent view: the selection of classes, and the observations made on their rows.

mod versions;
mod watch;

use std::collections::BTreeMap;

use strongroom_core::manifest::{ClassTags, IntegrationState};
use strongroom_core::profile::{ClassInclusion, Integration, Profile, Scope, Selection, unqualified};
use strongroom_core::time::WallTime;
use versions::VersionColumns;
use watch::Watch;

use crate::source::{Finding, RowTap, Severity, SourceClass};
use crate::time_zone::SourceZone;

/// Names that one finding lists.
const NAMES_MAX: usize = 200;

/// A profile applied to one cut.
#[derive(Debug)]
pub struct AppliedProfile {
    profile: Profile,
    selection: Selection,
    /// By class of the cut.
    watches: Vec<Watch>,
    names: Vec<String>,
    /// Each integration with its class of the cut, the number of its list there, and the columns that the class has.
    integrations: Vec<(Integration, usize, usize, Vec<String>)>,
    findings: Vec<Finding>,
}

impl AppliedProfile {
    /// Applies a profile to the classes of a cut.
    pub fn new(profile: Profile, scope: &Scope, classes: &[SourceClass]) -> Self {
        let captured = classes.iter().filter(|class| class.skipped.is_none());
        let selection = Selection::new(&profile, scope, captured.map(|class| &class.schema));
        let class_names = classes.iter().map(|class| class.schema.name.clone()).collect();
        let (watches, integrations, findings) = (Vec::new(), Vec::new(), Vec::new());
        let mut this = Self { profile, selection, watches, names: class_names, integrations, findings };
        for (at, class) in classes.iter().enumerate() {
            let watch = if scope.has(&class.schema.name) { this.watch(at, class) } else { Watch::default() };
            this.watches.push(watch);
        }
        if let Some(table) = &this.profile.versions
            && !this.names.iter().any(|name| table.is_class(name))
        {
            this.findings.push(this.no_versions(Severity::Info, &format!("there is no class {}", table.class)));
        }
        this.findings.extend(this.selection_findings());
        this
    }

    /// Reads zoneless modification times in a zone, instead of UTC.
    #[must_use]
    pub fn in_zone(mut self, zone: Option<&SourceZone>) -> Self {
        self.watches.iter_mut().for_each(|watch| watch.zone = zone.cloned());
        self
    }

    /// Whether the profile has a rule that interprets the times in records.
    pub fn reads_times(&self) -> bool {
        let has_limit = self.selection.classes().any(|it| it.facts.updated.is_some() && it.facts.stale_after.is_some());
        has_limit || !self.profile.changes.is_empty() || self.profile.records.iter().any(|it| it.modified.is_some())
    }

    fn watch(&mut self, at: usize, class: &SourceClass) -> Watch {
        let (mut watch, schema) = (Watch::default(), &class.schema);
        let Some(selected) = self.selection.class(&schema.name).filter(|selected| !selected.is_left_out()) else {
            return watch;
        };
        if let (Some(column), Some(_)) = (&selected.facts.updated, selected.facts.stale_after) {
            watch.updated(schema, column);
            if schema.column_named(column).is_none() {
                let message = format!("its staleness limit can't be checked: there is no column {column}");
                self.findings.push(Finding { severity: Severity::Info, subject: schema.name.clone(), message });
            }
        }
        for integration in self.profile.integrations.iter().filter(|one| names(&one.class, &schema.name)) {
            let columns: Vec<String> =
                integration.columns.iter().filter(|name| schema.column_named(name).is_some()).cloned().collect();
            if !columns.is_empty() {
                let list = watch.list(schema, &columns);
                self.integrations.push((integration.clone(), at, list, columns));
            }
        }
        if let Some(table) = self.profile.versions.as_ref().filter(|table| table.is_class(&schema.name)) {
            match VersionColumns::new(table, schema) {
                Ok(columns) => watch.versions(columns),
                Err(column) => {
                    let cause = format!("{} has no column {column}", schema.name);
                    self.findings.push(self.no_versions(Severity::Warning, &cause));
                }
            }
        }
        watch
    }

    /// The finding for a `[versions]` table that does not match the source.
    fn no_versions(&self, severity: Severity, cause: &str) -> Finding {
        let message = format!("the application's versions are not recorded, so a restore can't compare them: {cause}");
        Finding { severity, subject: format!("[versions] of {}", self.subject()), message }
    }

    /// What a person should know before the capture.
    fn selection_findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for selected in self.selection.classes() {
            if let ClassInclusion::KeptFor(by) = &selected.fate {
                let role = selected.facts.role.word();
                let message = format!("is captured although it is {role}, because {by} refers to it");
                findings.push(Finding { severity: Severity::Info, subject: selected.class.clone(), message });
            }
        }
        let unknown: Vec<&str> = self.selection.unknown().collect();
        if !unknown.is_empty() {
            let listed: Vec<&str> = unknown.iter().take(NAMES_MAX).copied().collect();
            let more = unknown.len() - listed.len();
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            let what = match unknown.len() {
                1 => "one class is not known to the profile and is".to_owned(),
                number => format!("{number} classes are not known to the profile and are"),
            };
            let message = format!("{what} captured as tier 2: {}{more}", listed.join(", "));
            findings.push(Finding { severity: Severity::Warning, subject: self.subject(), message });
        }
        findings
    }

    fn subject(&self) -> String {
        format!("profile {}", self.profile.name)
    }

    /// The profile.
    pub const fn profile(&self) -> &Profile {
        &self.profile
    }

    /// What became of each class.
    pub const fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Why a class is not captured, if so.
    pub fn left_out(&self, class: &str) -> Option<String> {
        match &self.selection.class(class)?.fate {
            ClassInclusion::LeftOut(reason) => Some(reason.clone()),
            ClassInclusion::Kept | ClassInclusion::KeptFor(_) => None,
        }
    }

    /// What a person should know before the capture.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// What policy may know of a class.
    pub fn tags(&self, class: &str) -> ClassTags {
        self.selection.class(class).map_or_else(ClassTags::default, |selected| selected.facts.tags())
    }

    /// What people call a class, with its owner.
    pub fn called(&self, class: &str) -> String {
        self.selection
            .class(class)
            .map_or_else(|| class.to_owned(), |it| self.profile.with_owner(class, &it.facts.called(class)))
    }

    /// What looks at the rows of a class.
    pub fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.watches.get(class).filter(|watch| !watch.is_idle()).map(Watch::part)
    }

    /// Versions of application, migrations and plugins by name, as the captured rows told.
    pub fn versions(&self) -> BTreeMap<String, String> {
        let all = self.watches.iter().flat_map(|watch| watch.seen().versions);
        all.map(|(name, (_, version))| (name, version)).collect()
    }

    /// What connects the system with others, as the captured rows told.
    pub fn integrations(&self) -> Vec<IntegrationState> {
        let state = |(integration, class, list, columns): &(Integration, usize, usize, Vec<String>)| {
            let (values, is_cut) = self.watches.get(*class)?.seen().lists.get(*list).cloned().unwrap_or_default();
            Some(IntegrationState {
                name: integration.name.clone(),
                class: self.names.get(*class)?.clone(),
                columns: columns.clone(),
                values: values.into_iter().collect(),
                is_cut,
            })
        };
        self.integrations.iter().filter_map(state).collect()
    }

    /// Classes whose newest change is older than their limit, as the captured rows told. A class without records has no
    /// newest change, and nothing is said of it.
    pub fn stale(&self, now: WallTime) -> Vec<Finding> {
        let watched = self.names.iter().zip(&self.watches);
        watched.filter_map(|(class, watch)| self.stale_class(class, watch, now)).collect()
    }

    fn stale_class(&self, class: &str, watch: &Watch, now: WallTime) -> Option<Finding> {
        let facts = &self.selection.class(class)?.facts;
        let limit = facts.stale_after?;
        let note = |severity, message| Some(Finding { severity, subject: self.called(class), message });
        let seen = watch.seen();
        let Some(newest) = seen.newest else {
            let message = "its staleness limit can't be checked: no modification time can be read".to_owned();
            return if seen.unread > 0 { note(Severity::Info, message) } else { None };
        };
        if newest.0.saturating_add(limit.micros()) >= now.0 {
            return None;
        }
        let message = format!(
            "its latest change was at {newest}, and the limit is {limit}: check that this is the production system"
        );
        note(Severity::Warning, message)
    }
}

/// Whether a name in a profile is that of a class.
fn names(name: &str, class: &str) -> bool {
    name == if name.contains('.') { class } else { unqualified(class) }
}
