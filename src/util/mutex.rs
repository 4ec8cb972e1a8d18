//! Locking a mutex.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a value, also after a panic while it was locked. For values that no code leaves half changed where it
/// can panic.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
