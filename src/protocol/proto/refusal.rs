//! Joins the repeats of a refusal, within the list of a node and between nodes.

use super::DeviceRefusal;

impl DeviceRefusal {
    /// What all repeats have in common. Their messages may differ, as in the time at which a limit ends.
    pub fn subject(&self) -> (&str, &str, &str, &str, bool) {
        (&self.machine, &self.address, &self.request, &self.reason, self.authenticated)
    }

    /// Adds an entry with the same [subject](Self::subject).
    pub fn absorb(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.first_at_ms = self.first_at_ms.min(other.first_at_ms);
        if other.last_at_ms > self.last_at_ms {
            (self.last_at_ms, self.message) = (other.last_at_ms, other.message);
        }
        self.nodes.extend(other.nodes);
        self.nodes.sort_unstable();
        self.nodes.dedup();
    }
}
