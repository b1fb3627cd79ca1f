//! Merges the rules of a profile into the effective settings of one class.

use std::collections::BTreeSet;

use super::model::{ClassRule, Profile, Role, Tier};
use super::pattern::{fits, names_class, specificity, unqualified};
use super::span::Span;
use crate::manifest::ClassTags;

/// The effective settings of one class, merged from all matching rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassFacts {
    /// Whether any rule matches the class.
    pub is_known: bool,
    /// How early the class is needed after a disaster. Defaults to the second tier.
    pub tier: Tier,
    /// Where the class's records come from, which determines whether they can be recreated.
    pub role: Role,
    /// How to rebuild the class, if its records are computed from other classes.
    pub rebuild: Option<String>,
    /// The user-facing name for a record of the class, such as `device`.
    pub label: Option<String>,
    /// The columns that identify a record to users.
    pub display: Vec<String>,
    /// Sets of columns that identify a record, other than its key.
    pub natural_keys: Vec<Vec<String>>,
    /// Columns with personal data.
    pub personal: BTreeSet<String>,
    /// Columns with credentials.
    pub secret: BTreeSet<String>,
    /// The column with the time of a record's last change.
    pub updated: Option<String>,
    /// The class is reported as stale if none of its records has changed for this long.
    pub stale_after: Option<Span>,
    /// The percentage by which the class's record count may fall between two snapshots before the drop is reported.
    pub shrink_percent_max: Option<u8>,
}

impl Profile {
    /// Returns the settings of a class, combined from all of the profile's rules that match it.
    ///
    /// - If a rule's name or pattern contains a dot, it is matched against the full class name. Otherwise it is matched
    ///   against the class name without the SQL schema.
    /// - Each setting comes from the most specific matching rule that sets it.
    /// - The lists of personal and secret columns are merged from all matching rules.
    /// - A system-versioned table's row history is a separate class. It is masked and excluded like the table itself.
    pub fn facts(&self, class: &str) -> ClassFacts {
        let Some(table) = ClassFacts::versioned_class(class) else { return self.merge_rules(class) };
        let table = self.merge_rules(&table);
        let role = if table.role.is_left_out() { table.role } else { Role::History };
        ClassFacts { role, label: None, natural_keys: Vec::new(), stale_after: None, shrink_percent_max: None, ..table }
    }

    /// The person or team that is responsible for a class.
    pub fn owner(&self, class: &str) -> Option<&str> {
        let applies = |patterns: &[String]| patterns.iter().any(|pattern| names_class(pattern, class));
        self.records.iter().rev().find_map(|rule| rule.owner.as_deref().filter(|_| applies(&rule.classes)))
    }

    /// The subject of a finding about a class, followed by the class's owner if it has one.
    pub fn with_owner(&self, class: &str, subject: &str) -> String {
        self.owner(class).map_or_else(|| subject.to_owned(), |owner| format!("{subject} (owner: {owner})"))
    }

    fn merge_rules(&self, class: &str) -> ClassFacts {
        let short = unqualified(class);
        let fitting = |name: &&String| fits(name, if name.contains('.') { class } else { short });
        let mut names: Vec<&String> = self.classes.keys().filter(fitting).collect();
        names.sort_by(|a, b| specificity(b).cmp(&specificity(a)));
        let rules: Vec<&ClassRule> = names.iter().filter_map(|name| self.classes.get(*name)).collect();
        let all = |columns: fn(&ClassRule) -> &Option<Vec<String>>| {
            rules.iter().filter_map(|rule| columns(rule).as_ref()).flatten().cloned().collect()
        };
        let role = first(&rules, |rule| rule.role).unwrap_or_default();
        ClassFacts {
            is_known: !rules.is_empty(),
            tier: first(&rules, |rule| rule.tier).unwrap_or(Tier::Second),
            role,
            rebuild: first(&rules, |rule| rule.rebuild.clone()).filter(|_| role == Role::Derived),
            label: first(&rules, |rule| rule.label.clone()),
            display: first(&rules, |rule| rule.display.clone()).unwrap_or_default(),
            natural_keys: first(&rules, |rule| rule.natural_keys.clone()).unwrap_or_default(),
            personal: all(|rule| &rule.personal),
            secret: all(|rule| &rule.secret),
            updated: first(&rules, |rule| rule.updated.clone()),
            stale_after: first(&rules, |rule| rule.stale_after),
            shrink_percent_max: first(&rules, |rule| rule.shrink_percent_max),
        }
    }
}

/// Returns a setting from the first rule in `rules` that sets it.
fn first<T>(rules: &[&ClassRule], value: impl Fn(&ClassRule) -> Option<T>) -> Option<T> {
    rules.iter().find_map(|rule| value(rule))
}

impl ClassFacts {
    /// Appended to the name of a system-versioned table to name the class that holds all versions of the table's rows.
    pub const VERSIONS_SUFFIX: &str = "__system_history";

    /// If `class` holds the row history of a system-versioned table, returns the class name of that table.
    pub fn versioned_class(class: &str) -> Option<String> {
        let (table, quote) = class.rsplit_once(Self::VERSIONS_SUFFIX)?;
        matches!(quote, "" | "\"").then(|| format!("{table}{quote}"))
    }

    /// The default settings, for a class that no rule matches.
    pub fn unknown() -> Self {
        Profile::default().facts("")
    }

    /// The class's tags, such as its tier. They are stored unencrypted in the manifest's head, so policies can use
    /// them.
    pub fn tags(&self) -> ClassTags {
        let tier = match self.tier {
            Tier::First => ClassTags::TIER_1,
            Tier::Second => ClassTags::TIER_2,
            Tier::Third => ClassTags::TIER_3,
        };
        let flags = [
            (self.role == Role::History, ClassTags::HISTORY),
            (!self.personal.is_empty(), ClassTags::PERSONAL),
            (!self.secret.is_empty(), ClassTags::SECRET),
        ];
        flags.into_iter().filter(|(is_set, _)| *is_set).fold(tier, |tags, (_, tag)| tags.with(tag))
    }

    /// The class's name for messages: `device (public.dcim_device)`, or just the name if it has no label.
    pub fn called(&self, class: &str) -> String {
        self.label.as_ref().map_or_else(|| class.to_owned(), |label| format!("{label} ({class})"))
    }
}
