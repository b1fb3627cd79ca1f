//! Validates a profile beyond what deserialisation checks. Every error names the invalid key.

use super::model::{ClassRule, Profile, Role};
use super::pattern::{is_pattern, names_class};
use super::records::RecordRule;

/// Maximum length of a profile's name, which is typed on the command line.
const NAME_CHARS_MAX: usize = 60;

/// Maximum number of class rules. A product has a few hundred classes, so more rules than this indicate a mistake.
const RULES_MAX: usize = 10_000;

/// A profile that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", key.join("."))]
pub struct ProfileFault {
    /// The path to the invalid setting in the profile document.
    pub key: Vec<String>,
    /// What is wrong.
    pub message: String,
}

impl ProfileFault {
    fn new(key: &[&str], message: impl Into<String>) -> Self {
        Self { key: key.iter().map(|part| (*part).to_owned()).collect(), message: message.into() }
    }
}

impl Profile {
    /// Checks the constraints that deserialisation can't.
    pub fn check(&self) -> Result<(), ProfileFault> {
        self.check_names()?;
        if self.classes.len() > RULES_MAX {
            return Err(ProfileFault::new(&["classes"], format!("there are more than {RULES_MAX} rules")));
        }
        self.classes.iter().try_for_each(|(class, rule)| check_rule(class, rule))?;
        self.check_integrations()?;
        self.check_entities()?;
        if let Some(message) = self.records.iter().find_map(RecordRule::fault) {
            return Err(ProfileFault::new(&["records"], message));
        }
        let steps = self.after_restore.iter().map(|step| ("after_restore", &step.step));
        if self.after_partial_restore.iter().any(|step| step.classes.is_empty()) {
            return Err(ProfileFault::new(&["after_partial_restore"], "a step names no classes"));
        }
        let steps = steps.chain(self.after_partial_restore.iter().map(|step| ("after_partial_restore", &step.step)));
        let secrets = self.external_secrets.iter().map(|secret| ("external_secrets", &secret.name));
        match steps.chain(secrets).find(|(_, text)| text.trim().is_empty()) {
            Some((key, _)) => Err(ProfileFault::new(&[key], "one of them is empty")),
            None => Ok(()),
        }
    }

    fn check_names(&self) -> Result<(), ProfileFault> {
        let is_fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
        let reserved = ["auto", "none"].contains(&self.name.as_str());
        if self.name.is_empty() || self.name.len() > NAME_CHARS_MAX || !self.name.chars().all(is_fine) || reserved {
            let message = format!("{:?} is not a valid profile name: use a-z, 0-9, - and _", self.name);
            return Err(ProfileFault::new(&["name"], message));
        }
        if self.product.trim().is_empty() {
            return Err(ProfileFault::new(&["product"], "the product has no name"));
        }
        let Some(recognise) = &self.recognise else { return Ok(()) };
        if recognise.classes.is_empty() {
            let message = "at least one required class is needed, or the profile would match every source";
            return Err(ProfileFault::new(&["recognise", "classes"], message));
        }
        let plain = |name: &&String| name.is_empty() || is_pattern(name);
        for (key, names) in [("classes", &recognise.classes), ("absent", &recognise.absent)] {
            if let Some(name) = names.iter().find(plain) {
                return Err(ProfileFault::new(&["recognise", key], format!("{name:?} is not the name of a class")));
            }
        }
        Ok(())
    }

    /// Checks that the `of` setting of each `EntityPart` names an earlier part of the same entity. Also checks that no
    /// `[[changes]]` rule would show a secret column in the timeline.
    fn check_entities(&self) -> Result<(), ProfileFault> {
        for rule in &self.entities {
            for (at, part) in rule.parts.iter().enumerate() {
                let earlier = rule.parts.iter().take(at).flat_map(|part| &part.classes);
                if let Some(of) = part.of.as_ref().filter(|of| !earlier.clone().any(|class| names_class(class, of))) {
                    return Err(ProfileFault::new(
                        &["entities"],
                        format!("{of} is not an earlier part of {}", rule.label),
                    ));
                }
                if part.below.as_ref().is_some_and(String::is_empty) {
                    return Err(ProfileFault::new(&["entities"], "`below` is empty"));
                }
            }
        }
        for rule in &self.changes {
            let secret = self.facts(&rule.class).secret;
            let log = RecordRule::of(&self.records, &rule.class).log.unwrap_or_default();
            let logged = log.id.iter().chain(&log.name).chain(&log.user).chain(&log.change);
            if let Some(column) = rule.what.iter().chain(&rule.user).chain(logged).find(|it| secret.contains(*it)) {
                return Err(ProfileFault::new(&["changes"], format!("{}.{column} is secret", rule.class)));
            }
        }
        Ok(())
    }

    /// Checks the profile's `integrations`, whose column values are recorded with each snapshot. The columns must not
    /// be secret, and their classes must be included in snapshots.
    fn check_integrations(&self) -> Result<(), ProfileFault> {
        for integration in &self.integrations {
            let fault = |message: String| Err(ProfileFault::new(&["integrations"], message));
            let (name, class) = (&integration.name, &integration.class);
            if name.trim().is_empty() || class.is_empty() || is_pattern(class) || integration.columns.is_empty() {
                return fault(format!("{name:?} needs a name, the name of a class and at least one column"));
            }
            let facts = self.facts(class);
            if let Some(column) = integration.columns.iter().find(|column| facts.secret.contains(*column)) {
                return fault(format!("{name:?} would record {class}.{column}, which is secret"));
            }
            if facts.role.is_left_out() {
                return fault(format!("{name:?} records {class}, which is {} and left out", facts.role.word()));
            }
        }
        match &self.versions {
            Some(table) if self.facts(&table.class).role.is_left_out() => {
                Err(ProfileFault::new(&["versions", "class"], format!("{} is left out", table.class)))
            }
            _ => Ok(()),
        }
    }
}

fn check_rule(class: &str, rule: &ClassRule) -> Result<(), ProfileFault> {
    let fault = |key: &str, message: &str| Err(ProfileFault::new(&["classes", class, key], message));
    if class.is_empty() {
        return Err(ProfileFault::new(&["classes"], "a rule has an empty name"));
    }
    let is_derived = rule.role == Some(Role::Derived);
    if is_derived && rule.rebuild.as_ref().is_none_or(|rebuild| rebuild.trim().is_empty()) {
        return fault("role", "a derived class needs `rebuild`: how its records are regenerated after a restore");
    }
    if rule.rebuild.is_some() && !is_derived {
        return fault("rebuild", "only a class whose role is `derived` is rebuilt");
    }
    if rule.role.is_some_and(Role::is_left_out) && class == "*" {
        return fault("role", "this would leave everything out");
    }
    if rule.stale_after.is_some() && rule.updated.is_none() {
        return fault("stale_after", "needs `updated`: the column of a record's last change");
    }
    if rule.shrink_percent_max.is_some_and(|percent| percent > 100) {
        return fault("shrink_percent_max", "must be a percentage of the records, from 0 to 100");
    }
    let empty = |columns: &Option<Vec<String>>| columns.iter().flatten().any(String::is_empty);
    for (key, columns) in [("display", &rule.display), ("personal", &rule.personal), ("secret", &rule.secret)] {
        if empty(columns) {
            return fault(key, "a column has an empty name");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::{Integration, Recognition};

    fn profile() -> Profile {
        Profile { name: "x".into(), product: "X".into(), ..Profile::default() }
    }

    fn with_rule(class: &str, rule: ClassRule) -> Profile {
        Profile { classes: [(class.to_owned(), rule)].into(), ..profile() }
    }

    fn key_of(profile: &Profile) -> String {
        profile.check().unwrap_err().key.join(".")
    }

    #[test]
    fn faults_name_their_keys() {
        assert_eq!(profile().check(), Ok(()));
        let role = |role| ClassRule { role: Some(role), ..ClassRule::default() };
        assert_eq!(key_of(&Profile { name: "A b".into(), ..profile() }), "name");
        assert_eq!(key_of(&Profile { name: "none".into(), ..profile() }), "name");
        assert_eq!(key_of(&Profile { product: " ".into(), ..profile() }), "product");
        assert_eq!(key_of(&with_rule("a", role(Role::Derived))), "classes.a.role");
        assert_eq!(key_of(&with_rule("*", role(Role::Transient))), "classes.*.role");
        let rebuild = ClassRule { rebuild: Some("x".into()), ..ClassRule::default() };
        assert_eq!(key_of(&with_rule("a", rebuild)), "classes.a.rebuild");
        let stale = ClassRule { stale_after: "1d".to_owned().try_into().ok(), ..ClassRule::default() };
        assert_eq!(key_of(&with_rule("a", stale)), "classes.a.stale_after");
        let recognise = Some(Recognition { classes: vec!["a*".into()], absent: Vec::new() });
        assert_eq!(key_of(&Profile { recognise, ..profile() }), "recognise.classes");
    }

    #[test]
    fn an_integration_may_not_record_a_secret_column() {
        let rule = ClassRule { secret: Some(vec!["secret".into()]), ..ClassRule::default() };
        let hook = |column: &str| Integration {
            name: "webhooks".into(),
            class: "hook".into(),
            columns: vec!["name".into(), column.into()],
        };
        let mut profile = with_rule("hook", rule);
        profile.integrations = vec![hook("payload_url")];
        assert_eq!(profile.check(), Ok(()));
        profile.integrations = vec![hook("secret")];
        assert!(profile.check().unwrap_err().message.contains("hook.secret, which is secret"));
    }
}
