//! Lets tests make a small cluster behave like a large one.

use super::LinkTable;
use super::monitoring::IdleLimits;

impl LinkTable {
    /// Lowers the limits on idle connections, so that the cluster is only partly connected.
    pub(crate) const fn limit_idle_connections(&mut self, target: usize) {
        let max = target + 1;
        self.idle_limits = IdleLimits { target, max };
    }
}
