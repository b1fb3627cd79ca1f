//! Words a conflict with the labels of classes and fields, and the names of records.

use strongroom_backup::repair::partial::Conflict;

use crate::read::vocabulary::{Labels, Named, field_label};

/// `known` has the conflicting record and those that it refers to. The target's other records get no name, because the
/// snapshot may have another record under the same key.
pub(super) fn sentence(conflict: &Conflict, labels: &Labels, known: &[Named]) -> String {
    let numbered = |class: &str, key: &str| format!("{} #{key}", labels.one(class));
    let named = |class: &str, key: &str| {
        let found = known.iter().find(|it| it.class == class && it.key.as_deref() == Some(key));
        let name = found.and_then(|it| it.name.as_ref());
        name.map_or_else(|| numbered(class, key), |name| format!("{} {name} (#{key})", labels.one(class)))
    };
    let relabel = |selector: &mut String, label: &dyn Fn(&str, &str) -> String| {
        if let Some((class, key)) = selector.split_once(':') {
            *selector = label(class, key);
        }
    };
    let relabel_field = |field: &mut String| *field = field_label(field);
    let mut shown = conflict.clone();
    match &mut shown {
        Conflict::Taken { columns, owner, .. } => {
            columns.iter_mut().for_each(relabel_field);
            relabel(owner, &numbered);
            return format!("its {} must be unique, and {owner} has the same", columns.join(" and "));
        }
        Conflict::MissingParent { class, values, in_snapshot: false, .. } => {
            return format!("it refers to {}, which is in neither the target nor the snapshot", named(class, values));
        }
        Conflict::MissingParent { class, values: key, .. } | Conflict::Dangling { class, key, .. } => {
            return format!("it refers to {}, which is missing from the target", named(class, key));
        }
        Conflict::Referred { class, key } => return format!("{} refers to it", numbered(class, key)),
        Conflict::Edited { fields, .. } | Conflict::MixedAuthors { fields, .. } => {
            fields.iter_mut().for_each(relabel_field);
        }
        Conflict::NoColumn { column } | Conflict::NoDefault { column } | Conflict::OwnAncestor { column } => {
            relabel_field(column);
        }
        Conflict::ColumnUnclear { snapshot, target } => [snapshot, target].into_iter().for_each(relabel_field),
        Conflict::Moved { class } => *class = labels.many(class),
        Conflict::KeyReused { record, .. } | Conflict::Orphan { of: Some(record) } => relabel(record, &named),
        Conflict::Namesake { record, holder, .. } => {
            relabel(record, &named);
            relabel(holder, &numbered);
        }
        Conflict::Circle { with } => with.iter_mut().for_each(|record| relabel(record, &named)),
        Conflict::OtherType { reference, .. } => "the type that it refers to".clone_into(reference),
        _ => {}
    }
    shown.sentence()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_of_the_snapshot_are_named() {
        let known =
            [Named { class: "public.site".to_owned(), key: Some("5".to_owned()), name: Some("Bonn".to_owned()) }];
        let (site, columns) = ("public.site:5".to_owned(), vec!["tenant_id".to_owned(), "slug".to_owned()]);
        let conflicts = [
            Conflict::Orphan { of: Some(site.clone()) },
            Conflict::Taken { constraint: "site_key".to_owned(), columns, owner: site },
        ];
        assert_eq!(
            conflicts.map(|it| sentence(&it, &Labels::default(), &known)),
            [
                "it depends on Site Bonn (#5), which is skipped",
                "its Tenant and Slug must be unique, and Site #5 has the same"
            ]
        );
    }
}
