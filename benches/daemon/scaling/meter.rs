//! Measures a case's CPU time and peak memory.
//!
//! Both include fixed costs such as starting the process, so a small case's ratio stays below ten.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{self, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use phalanx_test_support::isolated_command;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::process::{cpu_time, stat_times, status_number};

/// A case is repeated until it has used this much CPU time, since `/proc` counts in steps of 10 ms.
const CPU_TIME_MIN: Duration = Duration::from_millis(200);
/// How often a command's peak memory is read. It is no longer available once the command exits.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);
/// The field of `proc_pid_stat(5)` with the user time of children that have exited.
const CHILDREN_TIME_FIELD: usize = 16;

/// The average CPU time and the peak memory of one case at one size.
pub(crate) struct Cost {
    pub(crate) case: String,
    pub(crate) size: usize,
    pub(crate) cpu_millis: f64,
    pub(crate) memory_mib: f64,
}

/// Runs cases in a temporary directory and collects their costs.
pub(crate) struct Meter {
    pub(crate) costs: Vec<Cost>,
    /// The cases that could not be measured, and why.
    pub(crate) failures: Vec<String>,
    filter: String,
    directory: TempDir,
}

impl Meter {
    pub(crate) fn new(filter: &str) -> Result<Self> {
        Ok(Self {
            costs: Vec::new(),
            failures: Vec::new(),
            filter: filter.to_owned(),
            directory: tempfile::tempdir()?,
        })
    }

    /// Measures a `phalanx` command, whose arguments are separated by spaces. It may create a
    /// directory or file named `out`.
    pub(crate) async fn command(&mut self, case: &str, size: usize, args: &str) -> Result<()> {
        let cpu = || stat_times(process::id(), CHILDREN_TIME_FIELD);
        let cost = self.repeat(case, size, cpu, async || self.run(args).await);
        let cost = cost.await;
        self.record(case, size, cost);
        Ok(())
    }

    /// Measures work done by this process, including the nodes and servers that run in it.
    pub(crate) async fn call<T>(
        &mut self,
        case: &str,
        size: usize,
        mut work: impl AsyncFnMut() -> Result<T>,
    ) -> Result<()> {
        // This resets the peak to the current size, as described in `proc_pid_clear_refs(5)`.
        fs::write("/proc/self/clear_refs", "5")?;
        let cpu = || cpu_time(process::id());
        let cost = self.repeat(case, size, cpu, async || {
            std::hint::black_box(work().await?);
            status_number(process::id(), "VmHWM")
        });
        let cost = cost.await;
        self.record(case, size, cost);
        Ok(())
    }

    /// Runs a command without recording its cost, and returns its peak memory in KiB.
    pub(crate) async fn run(&self, args: &str) -> Result<u32> {
        let (out, log) = (self.path("out"), self.path("stderr"));
        let _ = fs::remove_dir_all(&out).or_else(|_| fs::remove_file(&out));
        let mut child = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
            .args(args.split(' '))
            .current_dir(&self.directory)
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .spawn()?;
        let mut memory_kib = 0;
        let status = loop {
            memory_kib = status_number(child.id(), "VmHWM").unwrap_or(memory_kib);
            if let Some(status) = child.try_wait()? {
                break status;
            }
            sleep(SAMPLE_INTERVAL).await;
        };
        ensure!(status.success(), "{status}: {}", fs::read_to_string(log)?);
        Ok(memory_kib)
    }

    /// Returns whether the filter includes `case`.
    pub(crate) fn selects(&self, case: &str) -> bool {
        case.contains(&self.filter)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: impl AsRef<[u8]>) -> Result<()> {
        Ok(fs::write(self.path(name), text)?)
    }

    fn record(&mut self, case: &str, size: usize, cost: Result<Option<Cost>>) {
        match cost {
            Ok(cost) => self.costs.extend(cost),
            Err(error) => self.failures.push(format!("{case}, {size}: {error:#}")),
        }
    }

    /// Repeats `work`, which returns its peak memory in KiB, unless the filter excludes the case.
    async fn repeat(
        &self,
        case: &str,
        size: usize,
        cpu: impl Fn() -> Result<Duration>,
        mut work: impl AsyncFnMut() -> Result<u32>,
    ) -> Result<Option<Cost>> {
        if !self.selects(case) {
            return Ok(None);
        }
        eprintln!("{case}, {size}");
        let (start, mut runs, mut memory_kib) = (cpu()?, 0, 0);
        while cpu()? - start < CPU_TIME_MIN {
            memory_kib = memory_kib.max(work().await?);
            runs += 1;
        }
        Ok(Some(Cost {
            case: case.to_owned(),
            size,
            cpu_millis: 1e3 * (cpu()? - start).as_secs_f64() / f64::from(runs),
            memory_mib: f64::from(memory_kib) / 1024.0,
        }))
    }
}

/// Concatenates `element` for each number below `count`, with `separator` in between.
pub(crate) fn list(count: usize, separator: &str, element: impl Fn(usize) -> String) -> String {
    (0..count).map(element).collect::<Vec<_>>().join(separator)
}
