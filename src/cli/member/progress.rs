//! The progress of a membership change, on a terminal only.

use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration, ProgressBar};
use strongroom_protocol::proto::MemberProgress;

use crate::Printer;

/// How often the spinner turns while nothing is reported.
const TICK: Duration = Duration::from_millis(120);

/// An empty progress bar for the steps of a change.
pub(super) fn bar(printer: Printer) -> ProgressBar {
    let bar = printer.progress_bar(Some(1), "{spinner} {prefix:12} {bar:20} {msg}");
    bar.set_prefix("connecting");
    bar.enable_steady_tick(TICK);
    bar
}

/// Shows one step.
pub(super) fn show(step: &MemberProgress, bar: &ProgressBar) {
    bar.set_prefix(step.step.clone());
    if step.target > 0 {
        bar.set_length(step.target);
        bar.set_position(if step.applied > 0 { step.applied } else { step.matched });
    }
    bar.set_message(message(step));
}

/// Entries, bytes and the remaining time.
fn message(step: &MemberProgress) -> String {
    if step.target == 0 {
        return String::new();
    }
    let MemberProgress { matched, target, sent_bytes, total_bytes, applied, .. } = step;
    if *applied > 0 {
        return format!("applied {applied} of {target}");
    }
    let bytes = format!("{} of {}", HumanBytes(*sent_bytes), HumanBytes(*total_bytes));
    let left = match step.seconds_left {
        Some(seconds) => format!(", {} left", HumanDuration(Duration::from_secs(seconds))),
        None => String::new(),
    };
    format!("entry {matched} of {target}, {bytes}{left}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_told_in_entries_bytes_and_time() {
        let step = MemberProgress {
            matched: 5,
            target: 9,
            sent_bytes: 1_024,
            total_bytes: 4_096,
            seconds_left: Some(3),
            ..MemberProgress::default()
        };
        assert_eq!(message(&step), "entry 5 of 9, 1.00 KiB of 4.00 KiB, 3 seconds left");
        assert_eq!(
            message(&MemberProgress { seconds_left: None, ..step }),
            "entry 5 of 9, 1.00 KiB of 4.00 KiB"
        );
        let applying = MemberProgress { matched: 9, target: 9, applied: 7, ..MemberProgress::default() };
        assert_eq!(message(&applying), "applied 7 of 9");
        assert_eq!(message(&MemberProgress::default()), "");
    }
}
