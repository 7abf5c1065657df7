//! [`Gauge`]: a sum of bytes. [`Charge`]: one part of it, which ends when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A sum of bytes. Clones have the same sum.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicUsize>);

impl Gauge {
    /// Returns the sum of all charges.
    #[must_use]
    pub fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Adds bytes to the sum, until the result is dropped.
    #[must_use]
    pub fn charge(&self, len: usize) -> Charge {
        let mut charge = Charge {
            gauge: self.clone(),
            len: 0,
        };
        charge.set(len);
        charge
    }
}

/// Bytes that count in a [`Gauge`].
#[derive(Debug)]
pub struct Charge {
    gauge: Gauge,
    len: usize,
}

impl Charge {
    /// Returns the number of bytes.
    #[must_use]
    pub const fn get(&self) -> usize {
        self.len
    }

    /// Changes the number of bytes.
    pub fn set(&mut self, len: usize) {
        if len != self.len {
            // The addition wraps, so it also subtracts.
            let difference = len.wrapping_sub(self.len);
            self.gauge.0.fetch_add(difference, Ordering::Relaxed);
            self.len = len;
        }
    }

    pub(super) fn total(&self) -> usize {
        self.gauge.get()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
