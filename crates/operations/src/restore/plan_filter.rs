//! Filters what a target has contributed to a plan before a reader sees it: its rows, which no erasure has masked, and its
//! error texts, which may quote any value.

use std::collections::BTreeSet;

use strongroom_backup::repair::partial::{Base, Conflict, Plan, PlannedRecord};
use strongroom_backup::snapshot::erasure::Eraser;
use strongroom_backup::snapshot::secrets::{ClassSecrets, HIDDEN};
use strongroom_backup::snapshot::view::Fields;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};

/// A server may quote only the start of a value. A shorter start than this is not recognised.
const QUOTED_CHARS_MIN: usize = 8;

/// The rules of a plan's source.
#[derive(Clone, Copy)]
pub(super) struct PlanFilter<'a> {
    pub(super) profile: Option<&'a Profile>,
    pub(super) eraser: Option<&'a Eraser>,
}

impl PlanFilter<'_> {
    /// A copy of the plan for readers, unless they may see it as it is. It must not be carried out.
    pub(super) fn shown(self, plan: &Plan) -> Result<Option<Plan>, Failure> {
        let is_rejected = |it: &PlannedRecord| it.conflicts.iter().any(|it| matches!(it, Conflict::Rejected { .. }));
        let has_texts = !plan.refusals.is_empty() || plan.records.iter().any(is_rejected);
        if self.eraser.is_none() && !has_texts {
            return Ok(None);
        }
        let (mut shown, withheld) = (plan.clone(), if has_texts { self.withheld(plan) } else { BTreeSet::new() });
        for PlannedRecord { triple, conflicts, .. } in &mut shown.records {
            if let Some((eraser, class)) = self.eraser.zip(plan.class_of(triple)) {
                let base = if let Base::Known(base) = &mut triple.base { base.as_mut() } else { None };
                for row in [triple.wanted.as_mut(), base, triple.live.as_mut()].into_iter().flatten() {
                    *row = eraser
                        .for_readers(&class.live.schema, row)
                        .attempt(|| "can't apply the erasures to the plan")?;
                }
            }
            for conflict in conflicts {
                match conflict {
                    Conflict::Rejected { reason } => *reason = self.text(reason, &withheld),
                    Conflict::KeyReused { holder: Some(name), .. } => *name = self.text(name, &withheld),
                    _ => {}
                }
            }
        }
        for text in shown.refusals.iter_mut().chain(shown.findings.iter_mut().map(|it| &mut it.message)) {
            *text = self.text(text, &withheld);
        }
        Ok(Some(shown))
    }

    /// The failure of a plan that was carried out, without the values that readers don't see.
    pub(super) fn failure(self, plan: &Plan, failure: Failure) -> Failure {
        let (withheld, chain) = (self.withheld(plan), failure.chain());
        let filtered: Vec<String> = chain.iter().map(|it| self.text(it, &withheld)).collect();
        match filtered.split_first().filter(|_| filtered != chain) {
            Some((what, causes)) => Failure::because(failure.code(), what, causes.join(": ")).advise(failure.next()),
            None => failure,
        }
    }

    /// The values in a plan's rows that are secret or erased.
    fn withheld(self, plan: &Plan) -> BTreeSet<String> {
        let secrets = |name: &str| ClassSecrets::new(self.profile.map_or_default(std::slice::from_ref), name);
        let secrets: Vec<ClassSecrets> = plan.classes.iter().map(|it| secrets(&it.live.schema.name)).collect();
        let mut values = BTreeSet::new();
        for PlannedRecord { triple, .. } in &plan.records {
            let Some((class, secrets)) = plan.class_of(triple).zip(secrets.get(triple.class)) else { continue };
            let schema = &class.live.schema;
            for row in triple.wanted.iter().chain(&triple.live) {
                let Ok(fields) = Fields::new(schema, row.as_bytes(), &[]) else { continue };
                let erased = self
                    .eraser
                    .and_then(|it| Fields::new(schema, it.for_readers(schema, row).ok()?.as_bytes(), &[]).ok());
                for (name, value) in fields.iter() {
                    if secrets.hide_in(&fields, name, value).is_some()
                        || erased.as_ref().is_some_and(|it| it.get(name) != Some(value))
                    {
                        values.extend(value.to_json().as_str().map(str::to_owned));
                    }
                }
            }
        }
        values
    }

    fn text(self, text: &str, withheld: &BTreeSet<String>) -> String {
        let text = withheld.iter().fold(text.to_owned(), |text, value| without(&text, value));
        self.eraser.and_then(|it| it.without_names(&text)).unwrap_or(text)
    }
}

/// A text without its quotations of a value, or of that value's start.
fn without(text: &str, value: &str) -> String {
    let start = value.char_indices().nth(QUOTED_CHARS_MIN).map_or(value, |(end, _)| value.split_at(end).0);
    let (mut shown, mut rest) = (String::new(), text);
    while let Some(at) = rest.find(start).filter(|_| !start.is_empty()) {
        let (before, quotation) = rest.split_at(at);
        let common = quotation.chars().zip(value.chars()).take_while(|(one, other)| one == other);
        let (quoted, after) = quotation.split_at(common.map(|(it, _)| it.len_utf8()).sum());
        // A short value may also be part of another word.
        let is_in_word = before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric);
        shown.extend([before, if is_in_word && start == value { quoted } else { HIDDEN }]);
        rest = after;
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::without;

    #[test]
    fn a_quoted_value_is_hidden_even_if_the_server_cut_it_short() {
        assert_eq!(
            without("Duplicate entry 'planted-ps...' for key 'psk'", "planted-psk-1"),
            "Duplicate entry '(hidden)...' for key 'psk'"
        );
        assert_eq!(without("Key (pin)=(in) exists in index", "in"), "Key (pin)=((hidden)) exists (hidden) index");
    }
}
