//! A warning to people whose certificate expires soon. Otherwise they would only notice when it is refused.

use std::sync::Once;
use std::time::Duration;

use strongroom_protocol::clock::{calendar, unix_now};
use strongroom_protocol::tls::{CertificateExpiry, CertificateKind, EXPIRY_WARNING_SHARE, Tls};

use super::Printer;
use super::output::minute_of;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The warning begins this long before the end, or at the last third of the certificate's time if that is
/// shorter.
const NOTICE: Duration = Duration::from_secs(14 * DAY.as_secs());

/// Warns that the certificate of `tls` expires soon, once in a process and only on a terminal.
pub(super) fn warn_once(tls: &Tls, printer: Printer) {
    static WARNED: Once = Once::new();
    if !printer.is_watched() {
        return;
    }
    let own = tls.expiries().into_iter().find(|expiry| expiry.kind == CertificateKind::Own);
    if let Some(warning) = own.and_then(|own| warning(&own, unix_now())) {
        WARNED.call_once(|| printer.note(&warning));
    }
}

/// The warning about a certificate at `now` (Unix seconds); `None` while its end is far off.
fn warning(own: &CertificateExpiry, now: u64) -> Option<String> {
    let lifetime = own.not_after.saturating_sub(own.not_before);
    let notice = NOTICE.as_secs().min(lifetime / EXPIRY_WARNING_SHARE);
    let left = own.not_after.checked_sub(now).filter(|left| *left < notice)?;
    let when = match left / DAY.as_secs() {
        0 => "within a day".to_owned(),
        1 => "in 1 day".to_owned(),
        days => format!("in {days} days"),
    };
    let until = minute_of(&calendar(own.not_after));
    Some(format!(
        "warning: your certificate expires {when}, at {until}. Ask your administrator to renew it with \
         `strongroom cert renew`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_told_in_the_last_two_weeks() {
        let day = DAY.as_secs();
        let lasting = |days: u64| CertificateExpiry {
            kind: CertificateKind::Own,
            subject: "spiffe://acme/helpdesk/jo".into(),
            serial: "00".into(),
            not_before: day,
            not_after: (1 + days) * day,
        };
        let told = |days, left: u64| {
            let own = lasting(days);
            warning(&own, own.not_after - left)
        };
        assert_eq!(told(90, 14 * day), None);
        assert!(told(90, 14 * day - 1).unwrap().contains("in 13 days, at 1970-04-02 00:00 UTC"));
        assert!(told(90, day).unwrap().contains("in 1 day,"));
        assert!(told(90, 60).unwrap().contains("within a day"));
        assert_eq!(told(1, day / 2), None, "one that is short-lived is not always about to end");
        assert!(told(1, day / 4).is_some());
        assert_eq!(warning(&lasting(1), 3 * day), None, "what has ended is refused, with the reason");
    }
}
