//! Released names that our code no longer uses.

#[doc(hidden)]
pub type Desk = crate::bitlocker::PromptBroker;
