//! Shows the warnings and the progress that the client reports.

use std::sync::Arc;

use strongroom_connector::source::Finding;
use strongroom_operations::installation::observer::{Activity, Observer, Operation, Tracker};
use strongroom_platform::clock::{Clock, SystemClock};

use super::json::Schema;
use super::progress::{Watch, Watched};
use super::values::show_findings;
use super::{Output, stdout_is_file};

struct Display {
    output: Output,
    watch: Option<Watch>,
}

impl Observer for Output {
    fn warning(&self, message: &str) {
        self.warn(super::redact::without_secrets(message));
    }

    fn notice(&self, message: &str) {
        self.say(message);
    }

    fn remark(&self, message: &str) {
        self.note(message);
    }

    fn begin(&self, activity: Activity) -> Box<dyn Tracker> {
        let Activity { operation, description, progress } = activity;
        let (output, schema) = match operation {
            Operation::Backup => (self.clone(), Schema::Backup),
            Operation::Restore => (self.clone(), Schema::Restore),
            Operation::Export => (self.clone(), Schema::Export),
            Operation::Rescue => (self.clone(), Schema::Rescue),
            Operation::Verify => (self.clone(), Schema::Verify),
            // Standard output carries one document or the export itself, so programs get no status lines.
            Operation::Stream | Operation::Query => (self.within(), Schema::Export),
        };
        // The reader of a pipe sees for itself how far an export is.
        let is_shown = operation != Operation::Stream || stdout_is_file();
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let watch = is_shown.then(|| Watch::start(&output, &clock, Watched { doing: description, schema, progress }));
        Box::new(Display { output, watch })
    }
}

impl Tracker for Display {
    fn findings(&self, findings: &[Finding]) {
        if let Some(watch) = &self.watch {
            watch.aside(|| show_findings(&self.output, findings, false));
        }
    }
}
