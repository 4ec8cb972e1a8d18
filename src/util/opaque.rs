//! An `Arc` whose content the compiler does not look into.
//!
//! To prove that a future is `Send`, the compiler visits every type that the future can reach, and it often cannot reuse
//! the result. Thousands of futures reach the whole node, and these proofs can take half of its compile time. A trait
//! object ends the visit, at the price of one indirect call for each access. Use it for large structures only.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::{Arc, Weak};

/// As [`Arc`].
pub struct OpaqueArc<T>(Arc<dyn Borrow<T> + Send + Sync>);

/// As [`Weak`].
pub struct OpaqueWeak<T>(Weak<dyn Borrow<T> + Send + Sync>);

impl<T> OpaqueArc<T> {
    /// As [`Arc::new`].
    pub fn new(value: T) -> Self
    where
        T: Send + Sync + 'static,
    {
        Self(Arc::new(value))
    }

    /// As [`Arc::downgrade`].
    pub fn downgrade(this: &Self) -> OpaqueWeak<T> {
        OpaqueWeak(Arc::downgrade(&this.0))
    }
}

impl<T> OpaqueWeak<T> {
    /// As [`Weak::upgrade`].
    pub fn upgrade(&self) -> Option<OpaqueArc<T>> {
        self.0.upgrade().map(OpaqueArc)
    }
}

impl<T> Deref for OpaqueArc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> Clone for OpaqueArc<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Clone for OpaqueWeak<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
