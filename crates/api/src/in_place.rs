//! Makes a [`Service`] the target of full and partial restores.

use strongroom_connector::live::{LiveSession, LiveTarget};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{ClassReader, Load, LoadPlan, Target, UpsertTarget, Upserted};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::converge::converge;
use crate::document::{from_record, key_of};
use crate::session::BufferedSession;
use crate::store::{FullRestore, Service};

/// A service that is restored record by record.
pub struct InPlace<S>(pub S);

impl<S: Service> LiveTarget for InPlace<S> {
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError> {
        Ok(Box::new(BufferedSession::new(self.0.connect()?, self.0.place())))
    }

    fn place(&self) -> String {
        self.0.place()
    }
}

impl<S: FullRestore> Target for InPlace<S> {
    fn plan(&self, plan: &LoadPlan<'_>) -> Result<Vec<Finding>, SourceError> {
        let (place, engine) = (self.0.place(), &plan.facts.engine);
        if engine != self.0.engine() {
            let message = format!("a snapshot of {engine} can't be restored into {}", self.0.engine());
            return Err(SourceError::engine(Code::Usage, place, message).advise(format!("Give a URL for {engine}.")));
        }
        let message = match self.0.contents(plan.facts)? {
            None => "is restored in place: it is incomplete until the restore ends".to_owned(),
            Some(contents) if plan.over => format!(
                "holds {contents}. Records that differ are overwritten in place, without a safety copy; those that the \
                 snapshot lacks are kept"
            ),
            Some(contents) => {
                return Err(SourceError::engine(Code::TargetNotEmpty, place, format!("it holds {contents}")).advise(
                    "Add --replace to overwrite the records that differ, or to continue an interrupted restore. For a \
                     restore that can be undone, select records with --class or --record.",
                ));
            }
        };
        let (mut findings, mut store) = (vec![Finding::note(place, message)], self.0.connect()?);
        for class in plan.classes {
            let Some(live) = store.describe(&class.name, Some(class))? else {
                findings.push(Finding::warning(&class.name, "does not exist in the target, so it can't be restored"));
                continue;
            };
            let lacking = class.columns.iter().filter(|it| !is_server_owned(it) && live.column(it.id).is_none());
            let lacking: Vec<&str> = lacking.map(|column| column.name.as_str()).collect();
            if !lacking.is_empty() {
                findings
                    .push(Finding::warning(&class.name, format!("the target lacks the fields {}", lacking.join(", "))));
            }
        }
        Ok(findings)
    }

    fn begin(&self, _: &LoadPlan<'_>) -> Result<Box<dyn Load>, SourceError> {
        Err(SourceError::engine(Code::Internal, self.0.place(), "it has no staging location"))
    }

    fn upserts(&self) -> Option<&dyn UpsertTarget> {
        Some(self)
    }
}

impl<S: FullRestore> UpsertTarget for InPlace<S> {
    fn restore(&self, plan: &LoadPlan<'_>, records: &ClassReader<'_>) -> Result<Upserted, SourceError> {
        let mut store = self.0.connect()?;
        let mut classes: Vec<&ClassSchema> = Vec::new();
        for class in plan.classes {
            classes.extend(store.describe(&class.name, Some(class))?.map(|_| class));
        }
        let converged = converge(store.as_mut(), &classes, &|schema, visit| {
            records(schema, &mut |record| {
                let document = from_record(schema, record)?;
                visit((key_of(schema, &document), Some(document)))
            })
        });
        let next =
            "Some records may be restored. Correct the cause, then continue with the same command and --replace.";
        let (last, written) = converged.map_err(|error| error.advise(next))?;
        let unlisted = last.differing - last.examples.len() as u64;
        let mut findings: Vec<Finding> =
            last.examples.into_iter().map(|(name, why)| Finding::warning(name, why)).collect();
        findings.extend(
            (unlisted > 0).then(|| Finding::warning(self.0.place(), format!("{unlisted} more records differ"))),
        );
        Ok(Upserted { written, matching: last.matching, findings })
    }
}
