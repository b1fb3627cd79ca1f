//! Collects the files of a batch that can't be imported, so that one run names them all.

use strongroom_core::error::Code;
use strongroom_model::failure::{ErrorDetails, Failure};

#[derive(Default)]
pub(super) struct BadFiles(Vec<Failure>);

impl BadFiles {
    /// Returns the value, or records the failure.
    pub(super) fn keep<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.0.push(failure)).ok()
    }

    /// Whether a file's contents are at fault, rather than an option or a date.
    pub(super) fn has_unusable(&self) -> bool {
        self.0.iter().any(|it| it.code() == Code::DumpUnusable)
    }

    /// The first failure, on one line.
    pub(super) fn first(&self) -> String {
        self.0.first().map_or_default(|it| it.chain().join(": "))
    }

    /// Fails if any of the `total` files is bad. `outcome` says what has become of the others.
    pub(super) fn conclude(mut self, total: usize, outcome: &str) -> Result<(), Failure> {
        let Some(first) = self.0.first() else { return Ok(()) };
        if total == 1 {
            return Err(self.0.swap_remove(0));
        }
        let code = if self.has_unusable() { Code::DumpUnusable } else { first.code() };
        let mut steps: Vec<&str> = Vec::new();
        for step in self.0.iter().map(Failure::next) {
            steps.extend((!steps.contains(&step)).then_some(step));
        }
        let next = Some(format!("{} A file that you leave out can be added later.", steps.join(" ")));
        let causes = self.0.iter().map(|it| it.chain().join(": ")).collect();
        let what = format!("{} of {total} files can't be imported; {outcome}", self.0.len());
        Err(Failure::relayed(code, &what, ErrorDetails { causes, next }))
    }
}
