//! Checks the intervals and timeouts that depend on each other.

use std::time::Duration;

use super::ConfigValidator;
use crate::schema::{SettingSpec, table};
use crate::value::parse::format_duration;
use phalanx_gossip::swim::{SwimConfig, SwimConfigError};

impl ConfigValidator<'_> {
    pub(super) fn timings(&mut self, swim: &SwimConfig) {
        self.heartbeats();
        self.suspicion_floor(swim);
        self.overridden_timings(swim);
    }

    fn heartbeats(&mut self) {
        if self.settings.get(&table::HEARTBEAT_TIMEOUT)
            <= self.settings.get(&table::HEARTBEAT_INTERVAL)
        {
            let timeout = self.setting(&table::HEARTBEAT_TIMEOUT);
            let interval = self.setting(&table::HEARTBEAT_INTERVAL);
            let text = format!("must be longer than {}", interval.name(&timeout.source));
            self.error(timeout, text, "raise the timeout or lower the interval");
        }
    }

    fn suspicion_floor(&mut self, swim: &SwimConfig) {
        if let Err(SwimConfigError::FloorAboveCeiling { floor, ceiling }) = swim.validate()
            && !self.diagnostics.has_error_for(&table::FAILURE_TIMEOUT)
        {
            let setting = self.setting(&table::SUSPICION_FLOOR);
            let timeout = self.setting(&table::FAILURE_TIMEOUT).name(&setting.source);
            let [floor, ceiling] = [floor, ceiling].map(format_duration);
            let text = format!("must not exceed {timeout} ({ceiling}), got {floor}");
            let remedy = "raise the timeout to tolerate longer pauses, or lower the floor";
            self.error(setting, text, remedy);
        }
    }

    /// Warns about timings that the failure detector lengthens to accommodate another setting.
    fn overridden_timings(&mut self, swim: &SwimConfig) {
        let interval = swim.effective_probe_interval();
        let interval_source = if interval > swim.probe_interval {
            self.warn_raised(
                &table::PROBE_INTERVAL,
                swim.probe_interval,
                interval,
                &table::PROBE_TIMEOUT,
            );
            &table::PROBE_TIMEOUT
        } else {
            &table::PROBE_INTERVAL
        };
        let floor = swim.effective_suspicion_floor();
        if let Some(configured) = swim.suspicion_floor
            && configured < floor
        {
            self.warn_raised(&table::SUSPICION_FLOOR, configured, floor, interval_source);
        }
        if swim.failure_timeout < interval {
            let setting = self.setting(&table::FAILURE_TIMEOUT);
            let cause = self.setting(interval_source).name(&setting.source);
            let [timeout, interval] = [swim.failure_timeout, interval].map(format_duration);
            let text =
                format!("{timeout} is too short for {cause}, since one probe takes {interval}");
            self.warning(
                setting,
                text,
                "raise the timeout, or lower the other setting",
            );
        }
    }

    fn warn_raised(
        &mut self,
        row: &SettingSpec,
        from: Duration,
        to: Duration,
        cause: &SettingSpec,
    ) {
        let setting = self.setting(row);
        let cause = self.setting(cause).name(&setting.source);
        let [from, to] = [from, to].map(format_duration);
        let text = format!("{from} is too short for {cause} and will be raised to {to}");
        let remedy = format!("use at least {to}, or lower the other setting");
        self.warning(setting, text, &remedy);
    }
}
