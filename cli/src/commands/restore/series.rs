//! Shows a revert or an undo that takes several transactions. It asks once, and runs the hooks once.

use std::cell::{Cell, RefCell};

use strongroom_backup::repair::partial::Action;
use strongroom_backup::snapshot::profile::Recovery;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::revert::RevertRange;
use strongroom_operations::restore::series::{Position, SeriesObserver};
use strongroom_operations::restore::{Destination, PartialReport, Subject};

use super::document;
use crate::app::App;
use crate::commands::confirm::confirm;
use crate::exit::Exit;
use crate::render::text;

/// The state of a command that may turn out to need several transactions.
pub(super) struct Transactions<'a> {
    app: &'a App,
    to: Destination<'a>,
    asks: bool,
    is_csv: bool,
    position: Cell<Option<Position>>,
    has_previews: Cell<bool>,
    /// Prepared with the first plan, and started once the plans are confirmed.
    pub(super) freeze: RefCell<Option<Freeze<'a>>>,
    pub(super) range: Cell<Option<RevertRange>>,
    due: Cell<Option<(AfterRestore, Recovery)>>,
    written: Cell<u64>,
    pub(super) skipped: Cell<u64>,
    last: Cell<Option<String>>,
}

impl<'a> Transactions<'a> {
    pub(super) fn new(app: &'a App, to: Destination<'a>, asks: bool, is_csv: bool) -> Self {
        Self {
            app,
            to,
            asks,
            is_csv,
            position: Cell::new(None),
            has_previews: Cell::new(false),
            freeze: RefCell::new(None),
            range: Cell::new(None),
            due: Cell::new(None),
            written: Cell::new(0),
            skipped: Cell::new(0),
            last: Cell::new(None),
        }
    }

    /// The transaction that is being planned; `None` if there is only one.
    pub(super) const fn position(&self) -> Option<Position> {
        self.position.get()
    }

    /// Decides whether a plan is carried out, and starts the freeze hooks if so. `show` prints the plan; its argument says
    /// whether it may ask.
    pub(super) fn decide(
        &self,
        freezes: bool,
        subject: &Subject,
        show: &dyn Fn(bool) -> Result<bool, Failure>,
    ) -> Result<bool, Failure> {
        if freezes && self.freeze.borrow().is_none() {
            self.freeze.replace(Some(Freeze::prepare(self.app, &[&subject.source])?));
        }
        let Some(Position { number, count, is_preview }) = self.position() else {
            let is_approved = show(true)?;
            self.freeze.borrow_mut().as_mut().filter(|_| is_approved).map(Freeze::start).transpose()?;
            return Ok(is_approved);
        };
        let is_new = is_preview || !self.has_previews.get();
        if is_new && number == 1 {
            self.app.output.note(format!(
                "This takes {count} transactions. The application sees each one as it commits; one undo takes back all. \
                 A related record may be in several plans, and is written once."
            ));
        }
        if !self.is_csv {
            self.app.output.say(format!("\nTransaction {number} of {count}:"));
        }
        if is_new {
            show(false)?;
        }
        Ok(!is_preview)
    }

    /// Prints the total and runs the hooks. `None` unless a series has been carried out.
    pub(super) fn finish(&self) -> Result<Option<Exit>, Failure> {
        let Some(Position { count, .. }) = self.position().filter(|it| !it.is_preview) else { return Ok(None) };
        let records = text::plural(self.written.get(), "record", "records");
        self.app.output.say(format!("\nWrote {records} in {count} transactions."));
        if let Some(id) = self.last.take() {
            let to = self.to.shell_word(self.app);
            self.app.output.say(format!("To undo them all: strongroom restore --undo {id} --to {to}"));
        }
        super::hooks::finish(self.app, self.freeze.take(), self.due.take().as_slice()).map(Some)
    }
}

impl SeriesObserver for Transactions<'_> {
    fn planning(&self, position: Position) {
        self.position.set(Some(position));
        self.has_previews.set(self.has_previews.get() || position.is_preview);
    }

    fn confirm(&self, count: usize) -> Result<(), Failure> {
        if self.asks {
            let question = format!("Write the changes of these {count} transactions?");
            confirm(&question, "the command would change records", "nothing was changed")?;
        }
        self.freeze.borrow_mut().as_mut().map_or(Ok(()), Freeze::start)
    }

    fn committed(&self, report: PartialReport) {
        let (PartialReport { subject, carried, .. }, app) = (&report, self.app);
        let hook = AfterRestore::of_partial(app, &self.to, &report);
        document::report(&app.output, &report, &self.to.shell_word(app), hook.is_some(), self.range.get());
        self.due.set(hook.map(|hook| (hook, subject.recovery(&carried.plan))).or(self.due.take()));
        self.last.set(carried.has_written().then(|| text::short(report.restore)).or(self.last.take()));
        self.written.set(self.written.get() + carried.records_written);
        self.skipped.set(self.skipped.get() + carried.plan.count(Action::Skipped));
    }
}
