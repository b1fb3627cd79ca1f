//! Bars on a terminal that keeps what is written.

use std::io;
use std::sync::{Mutex, PoisonError};

use indicatif::TermLike;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::SimClock;

use super::*;
use crate::render::Readers;

/// All that was written since it was last looked at.
#[derive(Clone, Debug, Default)]
struct Screen(Arc<Mutex<String>>);

impl Screen {
    fn take(&self) -> String {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl TermLike for Screen {
    fn width(&self) -> u16 {
        100
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(text)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_str(text);
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_bar_follows_the_counters_as_soon_as_its_end_is_known() {
    let (clock, screen, progress) =
        (SimClock::starting_at(WallTime(0)), Screen::default(), Arc::new(Progress::default()));
    let watched = Watched { doing: "backing up cmdb".into(), schema: Schema::Backup, progress: Arc::clone(&progress) };
    let eye = Watcher {
        output: Output { readers: Readers::People, colour: false, verbose: 0, context: Arc::default() },
        clock: Arc::new(clock.clone()),
        started: clock.monotonic(),
        bar: Some(bar(&watched, ProgressDrawTarget::term_like(Box::new(screen.clone())))),
        watched,
    };
    let after = |records, seconds| {
        progress.records.store(records, Ordering::Relaxed);
        clock.advance(Duration::from_secs(seconds));
        screen.take();
        eye.tick(1);
        // A bar is drawn anew for each part that changes; what stays is the last.
        screen.take().split("backing").last().unwrap().to_owned()
    };
    let shown = after(1000, 1);
    assert!(shown.contains("up cmdb: 1,000 records, 1,000/s") && !shown.contains('%'), "{shown}");
    progress.expected.store(8000, Ordering::Relaxed);
    let shown = after(2000, 1);
    assert!(shown.contains("25 %: 2,000 of 8,000 records, 1,000/s, 6.0 s left"), "{shown}");
    let shown = after(9000, 1);
    assert!(shown.contains("100 %: 9,000 of 9,000 records, 3,000/s") && !shown.contains("left"), "{shown}");
    assert_eq!(eye.sentence(), "backing up cmdb: 9,000 of 9,000 records, 3,000/s, after 3.0 s");
}

#[test]
fn the_first_signal_stops_a_later_run_of_a_process_too() {
    let clock: Arc<dyn Clock> = Arc::new(SimClock::starting_at(WallTime(0)));
    let output = Output { readers: Readers::People, colour: false, verbose: 0, context: Arc::default() };
    let watch = |progress: &Arc<Progress>| {
        let watched = Watched { doing: "restoring".into(), schema: Schema::Restore, progress: Arc::clone(progress) };
        Watch::start(&output, &clock, watched)
    };
    let (plan, restore) = (Arc::new(Progress::default()), Arc::new(Progress::default()));
    drop(watch(&plan));
    let watched = watch(&restore);
    // Would end the tests, if it were not heeded.
    signal_hook::low_level::raise(SIGINT).unwrap();
    drop(watched);
    let is_stopped = |progress: &Progress| progress.stop.load(Ordering::SeqCst);
    assert_eq!((is_stopped(&plan), is_stopped(&restore)), (false, true));
}
