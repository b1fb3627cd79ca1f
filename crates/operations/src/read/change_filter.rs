//! Resolves the options that select changes against the classes and columns of snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_backup::repair::changeset::{
    ChangeFilter, ChangeSet, ChangeSetError, ClassFilter, Collector, Part, RECORDS_MAX, ROW_BYTES_MAX,
};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{RecordChange, SnapshotView, ViewError};
use strongroom_connector::annotation::is_annotation;
use strongroom_core::error::Code;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_core::record::ClassSchema;
use strongroom_model::failure::Failure;
use strongroom_repository::decryptor::OpenSnapshot;
use strongroom_repository::store::DepotStore;

use crate::read::reader::SnapshotReader;
use crate::read::record_names::class_failure;

/// The most columns that an error lists.
const COLUMNS_SHOWN_MAX: usize = 60;

type Views<'a> = [&'a SnapshotView<'a, DepotStore>];

/// The options as the user typed them. The default selects everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct FilterRequest<'a> {
    /// Classes.
    pub classes: &'a [String],
    /// The kinds of change that are wanted of those classes; empty for all.
    pub kinds: &'a [RecordChange],
    /// Each as `COLUMN`, which narrows the classes, or as `CLASS.COLUMN`, which adds to them. JSON members may follow.
    pub fields: &'a [String],
    /// Each as `[CLASS.]COLUMN=VALUE`.
    pub conditions: &'a [String],
    /// Users in the change log.
    pub users: &'a [String],
    /// Ids of requests or runs in the change log.
    pub changes: &'a [String],
    /// A share of the records, as `NUMBER/COUNT`.
    pub part: Option<&'a str>,
}

/// A typed field, as each class that has it spells it.
struct Resolved {
    is_qualified: bool,
    by_class: BTreeMap<String, String>,
}

impl FilterRequest<'_> {
    /// The options, one a line, for a second person to approve.
    pub(crate) fn details(&self) -> Vec<String> {
        let Self { classes, fields, conditions, users, changes, .. } = *self;
        let lists = [("class", classes), ("field", fields), ("where", conditions), ("by", users), ("change", changes)];
        let lines = lists.into_iter().flat_map(|(name, values)| values.iter().map(move |it| format!("--{name} {it}")));
        let note =
            if fields.is_empty() { "" } else { " (for each --class, in addition to the changes of each --field)" };
        let kinds = self.kinds.iter().map(|kind| format!("--only {kind:?}{note}").to_lowercase());
        lines.chain(kinds).chain(self.part.map(|part| format!("--part {part}"))).collect()
    }

    /// Resolves the names. A class or column must exist in one of the snapshots.
    pub(crate) fn resolve(&self, views: &Views<'_>) -> Result<ChangeFilter, Failure> {
        let mut filter = ChangeFilter::default();
        (filter.users, filter.changes) = (self.users.to_vec(), self.changes.to_vec());
        filter.part = self.part.map(parse_part).transpose()?;
        if !self.kinds.is_empty() || [self.classes, self.fields, self.conditions].iter().any(|it| !it.is_empty()) {
            filter.classes = Some(self.class_filters(views)?);
        }
        Ok(filter)
    }

    fn class_filters(&self, views: &Views<'_>) -> Result<BTreeMap<String, ClassFilter>, Failure> {
        let named = self.classes.iter().map(|name| class_failure(class_name(views, name.trim())));
        let mut named: BTreeSet<String> = named.collect::<Result<_, _>>()?;
        let fields = self.fields.iter().map(|text| resolve_field(views, &named, "--field", text));
        let fields: Vec<Resolved> = fields.collect::<Result<_, _>>()?;
        let mut scope = named.clone();
        scope.extend(fields.iter().flat_map(|it| it.by_class.keys().cloned()));
        let conditions = self.conditions.iter().map(|text| resolve_condition(views, &scope, text));
        let conditions: Vec<(Resolved, &str)> = conditions.collect::<Result<_, _>>()?;
        if scope.is_empty() {
            named.extend(conditions.iter().filter(|it| it.0.is_qualified).flat_map(|it| it.0.by_class.keys().cloned()));
        }
        let mut filters: BTreeMap<String, ClassFilter> = BTreeMap::new();
        for Resolved { is_qualified, by_class } in &fields {
            for (class, field) in by_class {
                let filter = filters.entry(class.clone()).or_default();
                filter.is_named |= *is_qualified || named.contains(class);
                filter.fields.push(field.clone());
                filter.fields.extend(annotations(views, class, field));
            }
        }
        let narrows = fields.iter().any(|it| !it.is_qualified);
        for name in schemas(views, &named).map(|it| &it.name).filter(|_| fields.is_empty() || !named.is_empty()) {
            // A class of which a field is named is not meant as a whole, unless --only says so.
            let has_field = narrows || filters.get(name).is_some_and(|it| !it.fields.is_empty());
            let filter = filters.entry(name.clone()).or_default();
            filter.is_named |= named.contains(name);
            filter.kinds =
                if self.kinds.is_empty() && !has_field { &ClassFilter::ALL_KINDS } else { self.kinds }.to_vec();
            filter.kinds.retain(|kind| !has_field || *kind != RecordChange::Changed);
        }
        if named.is_empty() && !fields.is_empty() && self.kinds.iter().any(|it| *it != RecordChange::Changed) {
            let failure = Failure::new(Code::Usage, "--field selects changed records, and --only asks for others");
            return Err(failure.advise("Name their classes with --class, or leave --only out."));
        }
        for (field, value) in conditions {
            filters.retain(|class, _| field.is_qualified || field.by_class.contains_key(class));
            for (class, name) in field.by_class {
                if let Some(filter) = filters.get_mut(&class) {
                    filter.conditions.entry(name).or_default().push(value.to_owned());
                }
            }
        }
        filters.retain(|_, it| !it.kinds.is_empty() || !it.fields.is_empty());
        Ok(filters)
    }
}

fn class_name(views: &Views<'_>, name: &str) -> Result<String, ViewError> {
    let found = views.iter().map(|view| view.class(name).map(|class| class.name().to_owned())).reduce(Result::or);
    found.unwrap_or_else(|| Err(ViewError::NoClass { name: name.to_owned(), close: Vec::new() }))
}

/// The schemas of some classes or, without any, of all.
fn schemas<'a>(views: &'a Views<'a>, scope: &'a BTreeSet<String>) -> impl Iterator<Item = &'a ClassSchema> {
    let all = views.iter().flat_map(|view| view.classes()).map(|class| class.schema());
    all.filter(|schema| scope.is_empty() || scope.contains(&schema.name))
}

/// The fields that describe another one, such as the order of its values. They are selected with it.
fn annotations(views: &Views<'_>, class: &str, field: &str) -> BTreeSet<String> {
    let (scope, name) = (BTreeSet::from([class.to_owned()]), field.rsplit('.').next().unwrap_or(field));
    let columns = schemas(views, &scope).flat_map(|schema| &schema.columns).filter(|column| is_annotation(column));
    columns.map(|column| format!("{}.{name}", column.name)).collect()
}

/// `COLUMN[.MEMBER]` in the schema's spelling. A column's own name may have dots.
fn field_name(schema: &ClassSchema, text: &str) -> Option<String> {
    let mut ends = std::iter::once(text.len()).chain(text.rmatch_indices('.').map(|(at, _)| at));
    ends.find_map(|end| {
        let (column, members) = text.split_at_checked(end)?;
        Some(format!("{}{members}", schema.column_ignoring_case(column)?.name))
    })
}

fn resolve_field(views: &Views<'_>, scope: &BTreeSet<String>, option: &str, text: &str) -> Result<Resolved, Failure> {
    let text = text.trim();
    let qualified = text.rmatch_indices('.').filter_map(|(at, _)| {
        Some((true, BTreeSet::from([class_name(views, text.get(..at)?).ok()?]), text.get(at + 1..)?))
    });
    let readings: Vec<_> = qualified.chain([(false, scope.clone(), text)]).collect();
    for (is_qualified, scope, field) in &readings {
        let found = schemas(views, scope).filter_map(|it| Some((it.name.clone(), field_name(it, field)?)));
        let by_class: BTreeMap<String, String> = found.collect();
        if !by_class.is_empty() {
            return Ok(Resolved { is_qualified: *is_qualified, by_class });
        }
    }
    let scope = readings.first().map_or(scope, |(_, scope, _)| scope);
    let columns: BTreeSet<&str> = schemas(views, scope).flat_map(|it| &it.columns).map(|it| it.name.as_str()).collect();
    let advice = if scope.len() == 1 || columns.len() <= COLUMNS_SHOWN_MAX {
        format!("Name one of these columns: {}.", Vec::from_iter(columns).join(", "))
    } else {
        "Write it as COLUMN or CLASS.COLUMN; `strongroom diff` lists the fields that have changed.".to_owned()
    };
    Err(Failure::new(Code::Usage, format!("{option} {text}: no selected class has this column")).advise(advice))
}

fn resolve_condition<'t>(
    views: &Views<'_>,
    scope: &BTreeSet<String>,
    text: &'t str,
) -> Result<(Resolved, &'t str), Failure> {
    let invalid =
        |why: &str, advice: &str| Failure::new(Code::Usage, format!("--where {text}: {why}")).advise(advice.to_owned());
    let Some((name, value)) = text.split_once('=').filter(|(name, _)| !name.ends_with(['!', '<', '>'])) else {
        return Err(invalid("this is not COLUMN=VALUE", "Write it as in --where status=offline, once for each value."));
    };
    let field = resolve_field(views, scope, "--where", name)?;
    if !scope.is_empty() && field.by_class.keys().all(|class| !scope.contains(class)) {
        return Err(invalid(
            "its class is not selected",
            "Add the class with --class, or name a column of a selected one.",
        ));
    }
    Ok((field, if name.ends_with(' ') { value.trim_start() } else { value }))
}

/// The ends of a range. The later one may leave out the source's name.
pub(crate) fn split_range(range: &str) -> Result<(Option<&str>, String), Failure> {
    let Some((earlier, later)) = range.split_once("..").filter(|_| !range.contains("://")) else {
        return Ok((None, range.to_owned()));
    };
    let (earlier, later) = (earlier.trim(), later.trim());
    if earlier.is_empty() || later.is_empty() || later.starts_with('.') {
        return Err(Failure::new(Code::Usage, format!("{range} is not a range of snapshots"))
            .advise("Write both ends with two dots between them, as in cmdb@last-good..cmdb@latest."));
    }
    let source = earlier.rsplit_once('@').filter(|_| !later.contains('@'));
    Ok((Some(earlier), source.map_or_else(|| later.to_owned(), |(name, _)| format!("{name}@{later}"))))
}

fn parse_part(text: &str) -> Result<Part, Failure> {
    let part = text
        .split_once('/')
        .and_then(|(a, b)| Some(Part { number: a.trim().parse().ok()?, count: b.trim().parse().ok()? }));
    part.filter(|part| (1..=part.count).contains(&part.number)).ok_or_else(|| {
        Failure::new(Code::Usage, format!("--part {text} is not valid"))
            .advise("Write the second of three parts as --part 2/3.")
    })
}

/// Collects the changes from one snapshot or point to another. The snapshots between are read only to separate authors.
pub(crate) fn collect_between(
    reader: &SnapshotReader,
    [first, last]: [&OpenSnapshot; 2],
    collector: Result<Collector<'_, DepotStore>, ChangeSetError>,
    filter: &ChangeFilter,
    progress: &Arc<Progress>,
) -> Result<ChangeSet, Failure> {
    let failed = |error| failure(error, filter);
    let (head, mut collector) = (first.manifest.head(), collector.map_err(failed)?);
    let inner = head.sequence + 1..=last.manifest.head().sequence.saturating_sub(1);
    let inner = if filter.names_authors() { reader.manifests().range(head.source, inner)? } else { Vec::new() };
    let mut before = None;
    for manifest in inner.into_iter().filter(|it| it.head().complete) {
        let after = open(reader, manifest, progress)?;
        collector.add_step(&before.as_ref().unwrap_or(first).view()?, &after.view()?, progress).map_err(failed)?;
        before = Some(after);
    }
    collector.add_step(&before.as_ref().unwrap_or(first).view()?, &last.view()?, progress).map_err(failed)?;
    collector.finish().map_err(failed)
}

fn open(
    reader: &SnapshotReader,
    manifest: &VerifiedManifest,
    progress: &Arc<Progress>,
) -> Result<OpenSnapshot, Failure> {
    let mut snapshot = reader.decryptor().snapshot(reader.manifests(), manifest)?;
    snapshot.heed(Arc::clone(progress));
    Ok(snapshot)
}

/// Adds the next step to an error of a collection.
pub(crate) fn failure(error: ChangeSetError, filter: &ChangeFilter) -> Failure {
    let advice = match error {
        ChangeSetError::TooLarge { records, bytes } => {
            // The parts are not exactly equal, and each takes its related records along.
            let parts = (records * 3).div_ceil(RECORDS_MAX * 2).max((bytes * 3).div_ceil(ROW_BYTES_MAX * 2));
            let parts = parts as u64 * filter.part.map_or(1, |part| u64::from(part.count));
            format!(
                "Nothing was changed. Select less with --class, --field or --where, or one share at a time with --part \
                 1/{parts} to --part {parts}/{parts}. `strongroom revert` divides the changes by itself."
            )
        }
        ChangeSetError::NoChangeLog => {
            "Select with --class, --field or --where instead of --by and --change, or describe the log in the profile; \
             docs/guides/timeline.md shows how."
                .to_owned()
        }
        ChangeSetError::NoChangeIds => "Select with --by or a narrower range instead of --change.".to_owned(),
        _ => error.code().remedy().to_owned(),
    };
    Failure::because(error.code(), "can't collect the changes", error).advise(advice)
}
