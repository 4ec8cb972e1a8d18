//! Warnings before certificates expire.

use std::time::Duration;

use super::calendar;

/// Remaining time at the first warning: 30 days, or a third of the whole validity if that is less.
pub const EXPIRY_WARNING: Duration = days(30);
/// Remaining time from which a renewal is urgent: 7 days, or a tenth of the whole validity if that is less.
pub const EXPIRY_URGENT: Duration = days(7);
/// As [`EXPIRY_WARNING`], for a CA: its replacement takes several steps on every machine.
pub const AUTHORITY_EXPIRY_WARNING: Duration = days(90);
/// As [`EXPIRY_URGENT`], for a CA.
pub const AUTHORITY_EXPIRY_URGENT: Duration = days(30);
/// The share of the validity that remains at the first warning about a short-lived certificate: a third.
pub const EXPIRY_WARNING_SHARE: u64 = 3;
/// The share that remains when it becomes urgent: a tenth.
pub const EXPIRY_URGENT_SHARE: u64 = 10;

pub(super) const fn days(days: u64) -> Duration {
    Duration::from_secs(days * 24 * 3600)
}

/// The kind of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateKind {
    /// The certificate of this process.
    Own,
    /// A CA that it trusts.
    Authority,
}

/// The urgency of a renewal, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The certificate expires much later.
    None,
    /// It is time to plan the renewal.
    Soon,
    /// It is time for the renewal.
    Urgent,
    /// The certificate has expired.
    Over,
}

/// The validity of a certificate in use. Times are Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateExpiry {
    /// The kind of certificate.
    pub kind: CertificateKind,
    /// The own identity, or the CA's subject.
    pub subject: String,
    /// The serial number, hexadecimal.
    pub serial: String,
    /// First valid second.
    pub not_before: u64,
    /// Last valid second.
    pub not_after: u64,
}

impl Urgency {
    /// The urgency at `now` for a certificate that is valid from `not_before` to `not_after` (Unix seconds).
    /// Logs, `status`, `--check` and the alert rules in `cluster/observability` all follow this rule.
    pub fn of(kind: CertificateKind, not_before: u64, not_after: u64, now: u64) -> Self {
        let lifetime = not_after.saturating_sub(not_before);
        let (warning, urgent) = match kind {
            CertificateKind::Own => (EXPIRY_WARNING, EXPIRY_URGENT),
            CertificateKind::Authority => (AUTHORITY_EXPIRY_WARNING, AUTHORITY_EXPIRY_URGENT),
        };
        let warning = warning.as_secs().min(lifetime / EXPIRY_WARNING_SHARE);
        let urgent = urgent.as_secs().min(lifetime / EXPIRY_URGENT_SHARE);
        match not_after.checked_sub(now) {
            None => Self::Over,
            Some(left) if left < urgent => Self::Urgent,
            Some(left) if left < warning => Self::Soon,
            Some(_) => Self::None,
        }
    }
}

impl CertificateExpiry {
    /// The urgency at `now` (Unix seconds).
    pub fn urgency(&self, now: u64) -> Urgency {
        Urgency::of(self.kind, self.not_before, self.not_after, now)
    }

    /// Advice for a person at `now`, as a sentence; `None` if there is nothing to do.
    pub fn advice(&self, now: u64) -> Option<String> {
        let verb = match self.urgency(now) {
            Urgency::None => return None,
            Urgency::Soon | Urgency::Urgent => "expires",
            Urgency::Over => "expired",
        };
        let at = calendar(self.not_after);
        let subject = &self.subject;
        Some(match self.kind {
            CertificateKind::Own => format!(
                "the certificate of {subject} {verb} at {at}. Renew it (with your own CA, run `strongroom \
                 cert renew`)"
            ),
            CertificateKind::Authority => {
                format!(
                    "the CA certificate {subject} {verb} at {at}. Replace it, or remove it from ca.crt \
                     with `strongroom cert trust`"
                )
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600;

    fn expiry(kind: CertificateKind, days: u64) -> CertificateExpiry {
        let (subject, serial) = ("spiffe://acme/node/1".to_owned(), "00".to_owned());
        CertificateExpiry { kind, subject, serial, not_before: 1_000, not_after: 1_000 + days * DAY }
    }

    #[test]
    fn warnings_begin_at_a_fixed_time_before_the_end_or_at_a_share_of_a_short_life() {
        use Urgency::{None, Over, Soon, Urgent};
        let left = |kind, days, left: u64| {
            let expiry = expiry(kind, days);
            expiry.urgency(expiry.not_after - left * 3600)
        };
        for (kind, days, hours, expected) in [
            (CertificateKind::Own, 365, 31 * 24, None),
            (CertificateKind::Own, 365, 29 * 24, Soon),
            (CertificateKind::Own, 365, 6 * 24, Urgent),
            (CertificateKind::Own, 30, 11 * 24, None),
            (CertificateKind::Own, 30, 9 * 24, Soon),
            (CertificateKind::Own, 30, 2 * 24, Urgent),
            (CertificateKind::Own, 1, 9, None),
            (CertificateKind::Own, 1, 7, Soon),
            (CertificateKind::Own, 1, 2, Urgent),
            (CertificateKind::Own, 1, 0, Urgent),
            (CertificateKind::Authority, 3_650, 91 * 24, None),
            (CertificateKind::Authority, 3_650, 89 * 24, Soon),
            (CertificateKind::Authority, 3_650, 29 * 24, Urgent),
        ] {
            assert_eq!(left(kind, days, hours), expected, "{kind:?} of {days} days, {hours} hours left");
        }
        let ended = expiry(CertificateKind::Own, 1);
        assert_eq!(ended.urgency(ended.not_after + 1), Over);
        assert!(ended.advice(ended.not_after + 1).unwrap().contains("expired at"));
        assert_eq!(ended.advice(ended.not_before), Option::None);
    }
}
