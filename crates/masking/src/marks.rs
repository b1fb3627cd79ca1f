//! Which columns and JSON members of one class are personal or secret.

use std::ops::Range;

use strongroom_core::profile::{ClassFacts, FieldPath, MaskRule, Profile, ValuePatterns, is_pattern, names_class};

use crate::credentials;
use crate::json::{self, Splice, TokenKind};

/// Why a value is masked. The greater mark wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// It is about a person.
    Personal,
    /// It is a credential.
    Secret,
}

impl Mark {
    pub(crate) fn fields(self, rule: &MaskRule) -> &[FieldPath] {
        match self {
            Self::Personal => &rule.personal,
            Self::Secret => &rule.secret,
        }
    }
}

/// The parts of one value that have a mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Marked {
    /// None.
    Nothing,
    /// All of it.
    Whole,
    /// These literals of its JSON.
    Members(Vec<Range<usize>>),
}

/// Returns the text of a record's column, whose name may be in any case.
pub(crate) type ColumnText<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The marks of one class.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    columns: Vec<(Mark, String)>,
    pub(crate) rules: Vec<MaskRule>,
}

/// Whether a rule names a class, or the table whose row versions the class holds.
pub(crate) fn applies_to(pattern: &str, class: &str) -> bool {
    names_class(pattern, ClassFacts::versioned_class(class).as_deref().unwrap_or(class))
}

impl Marks {
    /// What a profile says about a class.
    pub fn of(profile: &Profile, class: &str) -> Self {
        let records = profile.records.iter().filter(|it| !it.mask.is_empty());
        let records = records.filter(|it| it.classes.iter().any(|pattern| applies_to(pattern, class)));
        let rules: Vec<MaskRule> = records.flat_map(|it| it.mask.iter().cloned()).collect();
        let ClassFacts { personal, secret, .. } = profile.facts(class);
        let columns = personal.into_iter().map(|it| (Mark::Personal, it));
        let mut columns: Vec<_> = columns.chain(secret.into_iter().map(|it| (Mark::Secret, it))).collect();
        columns.retain(|(_, name)| !rules.iter().flat_map(|it| &it.partial).any(|it| it.eq_ignore_ascii_case(name)));
        Self { columns, rules }
    }

    /// The same for deciding what a reader sees. A column that masking replaces only in part is secret all the same.
    #[doc(hidden)]
    pub fn for_readers(profile: &Profile, class: &str) -> Self {
        let columns = profile.facts(class).secret.into_iter().map(|it| (Mark::Secret, it)).collect();
        Self { columns, ..Self::of(profile, class) }
    }

    /// Whether all of a column has the mark, in every record.
    pub fn covers(&self, mark: Mark, column: &str) -> bool {
        let mut fields = self.rules.iter().filter(|it| !it.is_conditional()).flat_map(|it| mark.fields(it));
        self.columns.iter().any(|(own, name)| *own == mark && name.eq_ignore_ascii_case(column))
            || fields.any(|it| it.is_whole_column() && it.is_in(column))
    }

    /// Whether a rule gives the mark to a column or to members in it, in any record.
    pub fn touches(&self, mark: Mark, column: &str) -> bool {
        self.covers(mark, column) || self.rules.iter().flat_map(|it| mark.fields(it)).any(|it| it.is_in(column))
    }

    /// The parts of a column's value that have the mark. Members with names such as `password` are always secret.
    pub fn select(&self, mark: Mark, column: &str, text: &str, row: ColumnText<'_>) -> Marked {
        let rules = self.rules.iter().filter(|it| mark.fields(it).iter().any(|it| it.is_in(column)) && is_met(it, row));
        let fields: Vec<_> = rules.flat_map(|it| mark.fields(it)).filter(|it| it.is_in(column)).collect();
        if self.covers(mark, column) || fields.iter().any(|it| it.is_whole_column()) {
            return Marked::Whole;
        }
        let mut found = Vec::new();
        if json::is_document(text) {
            json::for_each_token(text, &[], |token| {
                let mut is_marked = fields.iter().any(|it| it.contains(token.path));
                if mark == Mark::Secret {
                    is_marked |= credentials::is_member(token.path, token.text);
                    credentials::find(token.text, |_| is_marked = true);
                }
                if is_marked && matches!(token.kind, TokenKind::Text | TokenKind::Number) {
                    found.push(token.range);
                }
            });
        } else if fields.iter().any(|it| expects_json(it, text)) {
            return Marked::Whole;
        }
        if found.is_empty() { Marked::Nothing } else { Marked::Members(found) }
    }

    /// The value with each marked part replaced; `None` if it has none. Members become JSON strings.
    pub fn replace(
        &self,
        mark: Mark,
        column: &str,
        text: &str,
        row: ColumnText<'_>,
        with: &dyn Fn(&str) -> String,
    ) -> Option<String> {
        let ranges = match self.select(mark, column, text, row) {
            Marked::Nothing => return None,
            Marked::Whole => return Some(with(text)),
            Marked::Members(ranges) => ranges,
        };
        let mut splice = Splice::new(text);
        for range in ranges {
            let literal = text.get(range.clone()).unwrap_or_default();
            let decoded = serde_json::from_str::<String>(literal);
            splice.replace(range, &json::quoted(with(decoded.as_deref().unwrap_or(literal))));
        }
        splice.finish()
    }

    /// Whether a personal value gets no pseudonym.
    pub(crate) fn is_exempt(&self, value: &str) -> bool {
        self.rules.iter().any(|it| it.except.matches(value))
    }
}

/// Whether a rule needs this value of its column to be JSON.
pub(crate) fn expects_json(field: &FieldPath, text: &str) -> bool {
    !field.is_whole_column() && !is_pattern(field.column()) && !matches!(text, "" | "null")
}

/// The values of a field, given the text of its column.
pub(crate) fn values_of(field: &FieldPath, text: String) -> Vec<String> {
    let mut values = Vec::new();
    if field.is_whole_column() {
        values.push(text);
    } else if json::is_document(&text) {
        json::for_each_token(&text, &[], |token| {
            let is_null = token.kind == TokenKind::Keyword && token.text == "null";
            if token.kind != TokenKind::Name && !is_null && field.contains(token.path) {
                values.push(token.text.to_owned());
            }
        });
    }
    values
}

/// Whether a record meets a rule's conditions. NULL and a missing member count as the empty text.
pub(crate) fn is_met(rule: &MaskRule, row: ColumnText<'_>) -> bool {
    let holds = |(field, patterns): (&FieldPath, &ValuePatterns)| {
        let values = values_of(field, row(field.column()).unwrap_or_default());
        if values.is_empty() { patterns.matches("") } else { values.iter().any(|it| patterns.matches(it)) }
    };
    rule.when.iter().all(holds) && !rule.unless.iter().any(holds)
}
