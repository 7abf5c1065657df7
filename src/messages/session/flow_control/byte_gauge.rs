//! [`ByteGauge`]: a sum of bytes. [`GaugeGuard`]: one part of it, which is released on drop.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A sum of bytes. Clones have the same sum.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByteGauge(Arc<AtomicUsize>);

impl ByteGauge {
    /// Returns the sum of all guards.
    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Adds bytes to the sum, until the result is dropped.
    pub(crate) fn charge(&self, len: usize) -> GaugeGuard {
        let mut charge = GaugeGuard {
            gauge: self.clone(),
            len: 0,
        };
        charge.set(len);
        charge
    }
}

/// Bytes that count in a [`ByteGauge`].
#[derive(Debug)]
pub(crate) struct GaugeGuard {
    gauge: ByteGauge,
    len: usize,
}

impl GaugeGuard {
    /// Returns the number of bytes.
    pub(crate) const fn get(&self) -> usize {
        self.len
    }

    /// Changes the number of bytes.
    pub(crate) fn set(&mut self, len: usize) {
        if len != self.len {
            // The addition wraps, so it also subtracts.
            let difference = len.wrapping_sub(self.len);
            self.gauge.0.fetch_add(difference, Ordering::Relaxed);
            self.len = len;
        }
    }

    pub(crate) fn total(&self) -> usize {
        self.gauge.get()
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.set(0);
    }
}
