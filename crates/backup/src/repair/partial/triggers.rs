//! Disables the target's triggers where that is safe, and reports which ones fire and why.
//!
//! PostgreSQL has a single switch for user triggers and for its own checks of foreign keys and deferrable unique keys.
//! Triggers are therefore disabled only if the planner can replace all those checks: it could describe the referring
//! and referenced tables, and the session could lock them. They are never disabled if the profile needs one.

use strongroom_connector::live::{Checked, Fires};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::profile::RecordRule;

use super::error::PartialError;
use super::plan::{Plan, PlannedClass};
use super::session::CachedSession;

/// What became of the triggers.
enum Noise {
    /// They are silent.
    Silenced,
    /// They fire, for a reason.
    Fires(String),
}

/// Keeps triggers from firing where that can be done, and says what is so.
pub(super) fn silence(
    asker: &mut CachedSession<'_>,
    plan: &Plan,
    rules: &[RecordRule],
) -> Result<Vec<Finding>, PartialError> {
    let is_written =
        |number: usize| plan.records.iter().any(|record| record.triple.class == number && record.action.is_change());
    let classes = plan.classes.iter().enumerate();
    let written: Vec<&PlannedClass> =
        classes.filter(|(number, _)| is_written(*number)).map(|(_, class)| class).collect();
    let can_be_silenced =
        |class: &&PlannedClass| class.live.triggers.iter().any(|trigger| trigger.fires == Fires::Usually);
    let is_needed = |class: &&PlannedClass| {
        let rule = RecordRule::of(rules, &class.live.schema.name);
        class.live.triggers.iter().any(|trigger| rule.needs_trigger(&trigger.name))
    };
    let noise = if written.iter().any(is_needed) {
        Noise::Fires("the application needs its own triggers, and all are enabled together".to_owned())
    } else if !written.iter().any(can_be_silenced) {
        Noise::Fires("they can't be disabled".to_owned())
    } else if let Some(reason) = server_checks(asker, &written)? {
        Noise::Fires(format!("the server has to check the restore itself: {reason}"))
    } else if asker.session.silence()? {
        Noise::Silenced
    } else {
        Noise::Fires("the login may not disable them without SET ON PARAMETER session_replication_role".to_owned())
    };
    Ok(written
        .iter()
        .flat_map(|class| findings(class, &noise, &RecordRule::of(rules, &class.live.schema.name)))
        .collect())
}

fn findings(class: &PlannedClass, noise: &Noise, rule: &RecordRule) -> Vec<Finding> {
    let named = |which: &[Fires]| {
        let triggers = class
            .live
            .triggers
            .iter()
            .filter(|trigger| which.contains(&trigger.fires) && !rule.needs_trigger(&trigger.name));
        triggers.map(|trigger| trigger.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let told = match noise {
        Noise::Silenced => vec![
            (
                Severity::Info,
                named(&[Fires::Usually]),
                "do not fire: data that they maintain elsewhere is not updated".to_owned(),
            ),
            (
                Severity::Warning,
                named(&[Fires::Always, Fires::Silenced]),
                "fire although the other triggers are disabled".to_owned(),
            ),
        ],
        Noise::Fires(why) => {
            vec![(Severity::Warning, named(&[Fires::Usually, Fires::Always]), format!("fire, because {why}"))]
        }
    };
    let finding = |(severity, names, what): (Severity, String, String)| Finding {
        severity,
        subject: class.live.schema.name.clone(),
        message: format!("the triggers {names} {what}"),
    };
    told.into_iter().filter(|(_, names, _)| !names.is_empty()).map(finding).collect()
}

/// What the server alone can check of the written classes; nothing if the planner checks all of it.
fn server_checks(asker: &mut CachedSession<'_>, written: &[&PlannedClass]) -> Result<Option<String>, PartialError> {
    for class in written {
        let name = &class.live.schema.name;
        if let Some(late) = class.live.late_uniques.first() {
            return Ok(Some(format!("{late} of {name} is deferrable, or is no comparison of stored columns")));
        }
        for reference in class.live.references.iter().filter(|reference| reference.checked != Checked::Never) {
            if reference.columns.iter().any(|id| !class.common.contains(id) && class.live.defaults.contains(id)) {
                return Ok(Some(format!("{} of {name} gets its value from the target", reference.name)));
            }
            match asker.class(&reference.class, None)? {
                None => return Ok(Some(format!("{}, to which {name} refers, is not a plain table", reference.class))),
                Some(parent) if parent.unwritable.is_some() => {
                    return Ok(Some(format!("the login may not lock {}, to which {name} refers", reference.class)));
                }
                Some(_) => {}
            }
        }
        for referrer in &class.live.referrers {
            if asker.class(&referrer.class, None)?.is_none() {
                return Ok(Some(format!("{}, which refers to {name}, is not a plain table", referrer.class)));
            }
        }
    }
    Ok(None)
}
