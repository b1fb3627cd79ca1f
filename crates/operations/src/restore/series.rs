//! Runs a revert or an undo that is too large for one transaction as a series of them.
//!
//! Only one plan is in memory at a time. So unless nobody is asked, all plans are made and shown first, and each is made
//! again when its turn comes. Each safety copy names the earlier ones, so the last one's id undoes them all.

use strongroom_core::id::RestoreId;
use strongroom_model::failure::Failure;

use super::session::PartialReport;

/// A transaction of a series.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// Its number, from 1.
    pub number: usize,
    /// The number of transactions. It grows if one turns out to be too large.
    pub count: usize,
    /// Whether it is only planned now.
    pub is_preview: bool,
}

/// The caller's part in a series.
pub trait SeriesObserver {
    /// The next plan is that of this transaction.
    fn planning(&self, position: Position);

    /// Called once, before anything is locked. An error ends the series.
    fn confirm(&self, count: usize) -> Result<(), Failure>;

    /// A transaction has ended.
    fn committed(&self, report: PartialReport);
}

/// How a step of a series has ended.
pub(super) enum Ran<T> {
    /// It was planned, and carried out if there is a report.
    Done(Option<Box<PartialReport>>),
    /// It must be replaced by these smaller steps.
    Split(Vec<T>),
}

/// Plans a step, or carries it out after the restores with these ids.
pub(super) type RunStep<'a, T> = dyn FnMut(&T, Position, &[RestoreId]) -> Result<Ran<T>, Failure> + 'a;

/// The steps of a series.
pub(super) struct Series<'a, T> {
    pub(super) steps: Vec<T>,
    pub(super) observer: &'a dyn SeriesObserver,
    pub(super) is_plan_only: bool,
    /// Whether nobody is asked about the plans.
    pub(super) is_consented: bool,
}

impl<T> Series<'_, T> {
    /// `authorize` is called before the first write.
    pub(super) fn run(
        mut self,
        authorize: &dyn Fn() -> Result<(), Failure>,
        run: &mut RunStep<'_, T>,
    ) -> Result<(), Failure> {
        if self.is_plan_only || !self.is_consented {
            self.pass(true, run)?;
        }
        if self.is_plan_only {
            return Ok(());
        }
        authorize()?;
        self.observer.confirm(self.steps.len())?;
        self.pass(false, run)
    }

    fn pass(&mut self, is_preview: bool, run: &mut RunStep<'_, T>) -> Result<(), Failure> {
        let (mut done, mut written) = (0, Vec::new());
        while let Some(step) = self.steps.get(done) {
            let position = Position { number: done + 1, count: self.steps.len(), is_preview };
            self.observer.planning(position);
            match run(step, position, &written).map_err(|failure| after_writes(failure, &written))? {
                Ran::Split(steps) => drop(self.steps.splice(done..=done, steps)),
                Ran::Done(report) => {
                    done += 1;
                    if let Some(report) = report {
                        written.extend(report.carried.has_written().then_some(report.restore));
                        self.observer.committed(*report);
                    }
                }
            }
        }
        Ok(())
    }
}

/// The error of one transaction says that nothing was changed, which is not true of the series.
fn after_writes(failure: Failure, written: &[RestoreId]) -> Failure {
    if written.is_empty() {
        return failure;
    }
    let what = format!("transaction {} failed, and the earlier ones stay committed", written.len() + 1);
    Failure::because(failure.code(), what, failure).advise(
        "Correct the cause and run the same command again, or take the earlier ones back with the last undo command above.",
    )
}
