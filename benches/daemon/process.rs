//! Reads a process's resource usage from `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// The unit of CPU time in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Returns a process's user and system time, which are fields 14 and 15 in `proc_pid_stat(5)`.
pub(crate) fn cpu_time(pid: u32) -> Result<Duration> {
    stat_times(pid, 14)
}

/// Adds up the user time in `field` of `proc_pid_stat(5)` and the system time that follows it.
pub(crate) fn stat_times(pid: u32, field: usize) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let times = stat.split(' ').skip(field - 1).take(2);
    times.map(|ticks| Ok(CLOCK_TICK * ticks.parse()?)).sum()
}

/// Returns the first number in a field of `proc_pid_status(5)`.
pub(crate) fn status_number(pid: u32, field: &str) -> Result<u32> {
    fs::read_to_string(format!("/proc/{pid}/status"))
        .context("this benchmark requires Linux")?
        .lines()
        .filter_map(|line| line.strip_prefix(field))
        .flat_map(|value| value.split(|c: char| !c.is_ascii_digit()))
        .find_map(|digits| digits.parse().ok())
        .with_context(|| format!("process {pid} has no {field}"))
}
