//! The released methods of [`Comparison`] that the product does not use.

use std::collections::{BTreeMap, BTreeSet};

use crate::capture::comparison::{Anomaly, AnomalyKind, Comparison};

impl Comparison {
    /// The unquoted filters of each `revert` command that is needed to take back the suspect changes, and no others.
    pub fn revert_arguments(&self) -> Vec<Vec<String>> {
        let mut groups: BTreeMap<(Option<String>, &str), BTreeSet<&str>> = BTreeMap::new();
        let mut fields = BTreeSet::new();
        for Anomaly { kind, class, field, filter, .. } in &self.anomalies {
            let only = match kind {
                AnomalyKind::Emptied | AnomalyKind::Deleted => "removed",
                AnomalyKind::Replaced => "added,removed",
                AnomalyKind::Flood => "added",
                _ => {
                    fields.extend(field.iter().map(|field| format!("{class}.{field}")));
                    continue;
                }
            };
            groups.entry((filter.as_ref().map(|it| format!("{class}.{it}")), only)).or_default().insert(class);
        }
        let option = |name: &str, value: &str| [name.to_owned(), value.to_owned()];
        let mut fields: Vec<String> = fields.iter().flat_map(|field| option("--field", field)).collect();
        let mut commands = Vec::new();
        for ((filter, only), classes) in groups {
            let mut arguments: Vec<String> = classes.iter().flat_map(|class| option("--class", class)).collect();
            arguments.extend(option("--only", only));
            match filter {
                Some(filter) => arguments.extend(option("--where", &filter)),
                None => arguments.append(&mut fields),
            }
            commands.push(arguments);
        }
        commands.extend((!fields.is_empty()).then_some(fields));
        commands
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revert_arguments_select_only_the_suspect_changes() {
        let anomalies = vec![
            Anomaly::new(AnomalyKind::Emptied, "a", 9, 9),
            Anomaly::new(AnomalyKind::Deleted, "b", 9, 10),
            Anomaly::new(AnomalyKind::Dropped, "gone", 9, 9),
            Anomaly { field: Some("owner".into()), ..Anomaly::new(AnomalyKind::Blanked, "c", 9, 9) },
            Anomaly { filter: Some("kind=x".into()), ..Anomaly::new(AnomalyKind::Deleted, "d", 9, 9) },
        ];
        let commands = Comparison { anomalies, ..Comparison::default() }.revert_arguments();
        assert_eq!(
            commands.iter().map(|it| it.join(" ")).collect::<Vec<_>>(),
            ["--class a --class b --only removed --field c.owner", "--class d --only removed --where d.kind=x"]
        );
    }
}
