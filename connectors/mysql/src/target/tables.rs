//! Creates tables and sequences. A table that the server refuses is created with as many of its parts as it accepts.

use strongroom_connector::comparison::Difference;
use strongroom_connector::source::SourceError;

use super::plan::RestorePlan;
use crate::definitions::{Kind, Layout, Object, TablePart};
use crate::quote;
use crate::session::Session;

/// Creates them in the current database. What is refused is returned, and removed from the plan's definitions.
pub(super) fn create(session: &mut Session, plan: &mut RestorePlan) -> Result<Vec<Difference>, SourceError> {
    let (mut differences, mut created) = (Vec::new(), Vec::new());
    let mut creator = Creator { session, plan };
    for object in &plan.definitions.objects {
        let refusal = if object.kind.holds_data() { creator.create(object)? } else { None };
        let Some(reason) = refusal else {
            created.push(object.clone());
            continue;
        };
        if object.kind == Kind::Table
            && let Some((reduced, lost)) = creator.reduce(object, &reason)?
        {
            created.push(reduced);
            differences.extend(lost);
        } else {
            let sql = String::from_utf8_lossy(&object.sql).into_owned();
            let (object, reason) = (object.label(), Some(reason));
            differences.push(Difference {
                object,
                sql: Some(format!("{sql};")),
                expected: Some(sql),
                found: None,
                reason,
            });
        }
    }
    plan.definitions.objects = created;
    for (name, next) in plan.definitions.sequence_positions() {
        let sequence = quote::name(&plan.names.loaded(name));
        // SETVAL also accepts the value of an exhausted sequence, but a statement-based binlog forbids it.
        if session.attempt(format!("DO SETVAL({sequence}, {next}, 0)"))?.is_some() {
            session.execute(format!("ALTER SEQUENCE {sequence} RESTART WITH {next}"))?;
        }
    }
    Ok(differences)
}

struct Creator<'a> {
    session: &'a mut Session,
    plan: &'a RestorePlan,
}

impl Creator<'_> {
    /// Returns the server's reason if it refuses.
    fn create(&mut self, object: &Object) -> Result<Option<String>, SourceError> {
        let Err(failure) = self.session.execute(self.plan.as_loaded(object).sql) else { return Ok(None) };
        Ok(Some(self.plan.names.in_message(failure.about(&object.label()).object_fault()?)))
    }

    fn reduce(&mut self, table: &Object, reason: &str) -> Result<Option<(Object, Vec<Difference>)>, SourceError> {
        let object = |sql| Object { kind: Kind::Table, sql, name: table.name.clone(), context: None };
        let reduced = reduce(&Layout::parse(&table.name, &table.sql), reason, &mut |sql| {
            self.session.execute(self.plan.as_loaded(table).drop_statement())?;
            self.create(&object(sql))
        })?;
        Ok(reduced.map(|(sql, lost)| (object(sql), lost)))
    }
}

/// Creates a table in place of the previous attempt, and returns the server's reason if it refuses.
type Attempt<'a> = dyn FnMut(Vec<u8>) -> Result<Option<String>, SourceError> + 'a;

/// The statement with which a table was created, and what it lacks.
type Reduced = (Vec<u8>, Vec<Difference>);

/// Creates a table that was refused for `reason`, with as many of its parts as the server accepts.
pub(crate) fn reduce(full: &Layout, reason: &str, attempt: &mut Attempt<'_>) -> Result<Option<Reduced>, SourceError> {
    let refusals = find_refusals(full, reason, attempt)?;
    let lost =
        full.parts.iter().zip(&refusals).filter_map(|(part, it)| Some(difference(&full.name, part, it.clone()?)));
    let sql = without(full, &refusals);
    Ok(attempt(sql.clone())?.is_none().then(|| (sql, lost.collect())))
}

/// The statement with only the essence of each part that has a refusal.
fn without(full: &Layout, refusals: &[Option<String>]) -> Vec<u8> {
    let mut layout = full.clone();
    for (part, _) in layout.parts.iter_mut().zip(refusals).filter(|(_, refusal)| refusal.is_some()) {
        part.sql = part.essence();
    }
    layout.statement()
}

/// Usually one part is at fault. Otherwise, parts are added to the bare columns until no further one is accepted.
fn find_refusals(full: &Layout, reason: &str, attempt: &mut Attempt<'_>) -> Result<Vec<Option<String>>, SourceError> {
    let count = full.parts.len();
    for suspect in (0..count).rev() {
        let refusals: Vec<_> = (0..count).map(|at| (at == suspect).then(|| reason.to_owned())).collect();
        if attempt(without(full, &refusals))?.is_none() {
            return Ok(refusals);
        }
    }
    let mut refusals = vec![Some(reason.to_owned()); count];
    loop {
        let open: Vec<usize> = refusals.iter().enumerate().filter(|(_, it)| it.is_some()).map(|(at, _)| at).collect();
        for &at in &open {
            refusals.splice(at..=at, [None]);
            let refusal = attempt(without(full, &refusals))?;
            refusals.splice(at..=at, [refusal]);
        }
        if refusals.iter().flatten().count() == open.len() {
            return Ok(refusals);
        }
    }
}

fn difference(table: &str, part: &TablePart, reason: String) -> Difference {
    let found = Some(String::from_utf8_lossy(&part.essence()).into_owned()).filter(|found| !found.is_empty());
    let (object, verb) = match (part.kind, &found) {
        ("table", _) => (format!("option of {}", part.label()), ""),
        (_, Some(_)) => (part.label(), "MODIFY "),
        (_, None) => (part.label(), "ADD "),
    };
    let sql = Some(format!("ALTER TABLE {} {verb}{};", quote::name(table), part.text()));
    Difference { object, expected: Some(part.text()), found, reason: Some(reason), sql }
}
