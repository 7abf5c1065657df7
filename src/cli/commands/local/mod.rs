//! `phalanx local` runs a cluster of real processes on this machine and shows each node's view.
//!
//! The nodes can't outlive this process. It holds the pipe to each node's standard input, and a
//! node leaves the cluster when its pipe closes.
//!
//! | module | responsibility |
//! |---|---|
//! | `args` | the command's arguments |
//! | `checks` | what `--check` observes once the cluster has formed |
//! | `outsider` | nodes that the cluster should refuse |
//! | `overrides` | which of the user's `ZEEBE_…` variables are passed on |
//! | `plan` | each node's ports, certificates, environment and log file |
//! | `progress` | whether a cluster is still forming or has stalled |
//! | `view_matrix` | how the nodes see each other |
//! | `view_poller` | how often to poll, and keeping the running table up to date |

mod args;
mod checks;
mod outsider;
mod overrides;
mod plan;
mod progress;
mod view_matrix;
mod view_poller;

use std::io::{self, IsTerminal};
use std::process;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout_at};

use super::run::runtime;
use crate::daemon::nonblocking::NonBlockingWriter;
use crate::daemon::signals::{INTERRUPT, SignalListener};
use crate::term::escape;
use crate::term::exit::{CommandError, CommandResult, ExitStatus};
use crate::term::output::{OutputFormat, columns, stdout_closed};
use crate::term::terminal::CLEAR;
use crate::term::traffic::TrafficProtection;
pub(crate) use args::LocalClusterArgs;
use checks::{Check, CheckFailure};
use phalanx_common::escape_line;
use phalanx_node::NodeConfig;
use plan::LocalClusterPlan;
use progress::{Progress, STALL_TIMEOUT};
use view_matrix::MemberStateMatrix;
use view_poller::{DRAW_INTERVAL, ViewPoller, poll_delay};

const LEAVING: &str = "waiting for the nodes to leave; press Ctrl-C to kill them";

pub(crate) fn run(args: &LocalClusterArgs) -> CommandResult {
    let out = NonBlockingWriter::new(io::stdout());
    let err = NonBlockingWriter::new(io::stderr());
    let outcome = runtime().and_then(|runtime| runtime.block_on(run_cluster(args, &out, &err)));
    // Printing from `main` would block if nobody is reading standard error.
    let result = outcome.map_err(|error| {
        error.render().for_each(|text| err.write_line(text));
        CommandError::silent(error.exit)
    });
    out.finish();
    err.finish();
    result
}

async fn run_cluster(
    args: &LocalClusterArgs,
    out: &NonBlockingWriter,
    err: &NonBlockingWriter,
) -> CommandResult {
    let signals = SignalListener::new()?;
    let plan = LocalClusterPlan::new(args)?;
    let loaded = plan.load_settings().inspect_err(|_| {
        // No node has started, so there are no logs worth keeping.
        let _ = plan.remove_logs();
    })?;
    for warning in &loaded.warnings {
        err.write_line(escape_line(&format!("warning: {warning}")));
    }
    let children = plan.nodes.iter().map(|node| node.start(&plan.overrides));
    let mut cluster = LocalCluster {
        children: children.collect::<Result<_, _>>()?,
        plan,
        config: loaded.node,
        last_start: Instant::now(),
        signals,
        format: args.format,
        out,
        err,
    };
    cluster.print(&cluster.describe(args.check), cluster.to_json());
    if args.check {
        cluster.check().await?;
    } else {
        cluster.show().await?;
    }
    if !args.keep
        && let Err(error) = cluster.plan.remove_logs()
    {
        err.write_line(format_args!("warning: {error}"));
    }
    Ok(())
}

/// The running nodes, which are killed on drop.
///
/// Output goes through non-blocking writers so that a stalled reader can't hold up the nodes.
struct LocalCluster<'a> {
    plan: LocalClusterPlan,
    /// Node 0's configuration, including the user's variables.
    config: NodeConfig,
    /// The node processes, in the same order as `plan.nodes`.
    children: Vec<Child>,
    last_start: Instant,
    signals: SignalListener,
    format: OutputFormat,
    out: &'a NonBlockingWriter,
    err: &'a NonBlockingWriter,
}

impl LocalCluster<'_> {
    /// Waits for the cluster to form, runs the checks, shuts it down and prints the timings.
    async fn check(&mut self) -> CommandResult {
        let mut progress = Progress::default();
        let formed = loop {
            let polled_at = Instant::now();
            let views = MemberStateMatrix::fetch(&self.plan).await;
            let took = self.last_start.elapsed();
            let Some(unconverged) = views.least_converged() else {
                self.print(&format!("{}\n", views.to_table()), views.to_json());
                break took.as_secs_f64();
            };
            if let Some(exited) = self.exit_errors(|_| true).pop() {
                return Err(exited);
            }
            progress.record(took, views.alive_counts());
            if progress.has_stalled(took) {
                let text = format!(
                    "does not see all nodes as alive, and the cluster has made no progress for \
                     {STALL_TIMEOUT:?}:\n{}",
                    views.to_table()
                );
                return Err(self.plan.nodes[unconverged].error(&text));
            }
            tokio::select! {
                () = sleep(poll_delay(polled_at)) => {}
                signal = self.signals.next_shutdown() => {
                    self.leave(true).await?;
                    return Err(interrupted(signal));
                }
            }
        };
        self.run_checks().await?;
        let left = self.leave(false).await?.as_secs_f64();
        self.print(
            &format!(
                "\ncluster formed {formed:.3} s after the last node started, shut down in \
                {left:.3} s"
            ),
            json!({ "formed_secs": formed, "left_secs": left }),
        );
        Ok(())
    }

    /// Prints a line for each check, stopping at the first failure.
    async fn run_checks(&mut self) -> CommandResult {
        for check in Check::applicable(&self.plan, &self.config) {
            let outcome = tokio::select! {
                outcome = check.run(&self.plan.nodes, &self.config) => outcome,
                signal = self.signals.next_shutdown() => {
                    self.leave(true).await?;
                    return Err(interrupted(signal));
                }
            };
            let name = check.name();
            let (verdict, text) = match &outcome {
                Ok(text) => ("ok", text.clone()),
                Err(CheckFailure { node, cause }) => ("FAIL", format!("node {}: {cause}", node.id)),
            };
            self.print(
                &format!(" {verdict:<6}{name:<16}{}", escape_line(&text)),
                json!({ "check": name, "ok": outcome.is_ok(), "text": text }),
            );
            let failure = outcome.err().map(|CheckFailure { node, cause }| {
                node.error(&format!("failed the {name} check: {cause}"))
            });
            // A crash would explain a failure, and the refusal checks can pass despite one.
            if let Some(error) = self.exit_errors(|_| true).pop().or(failure) {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Displays the nodes' views until a signal arrives, standard output is closed, a node fails or
    /// every node has exited.
    async fn show(&mut self) -> CommandResult {
        let is_live = self.format == OutputFormat::Human && io::stdout().is_terminal();
        let mut poller = ViewPoller::start(&self.plan);
        let mut drawn = String::new();
        loop {
            // Sleep first, since the nodes need a moment to start responding.
            tokio::select! {
                () = sleep(DRAW_INTERVAL) => {}
                _ = self.signals.next_shutdown() => break,
                () = stdout_closed() => break,
            }
            let views = poller.refresh();
            let table = views.to_table();
            let human = if is_live {
                let nodes = self.describe(false);
                format!("{CLEAR}{nodes}\n{table}\n\nPress Ctrl-C to stop all nodes")
            } else {
                format!("{table}\n")
            };
            if human != drawn {
                self.print(&human, views.to_json());
                drawn = human;
            }
            if let Some(failed) = self.exit_errors(is_failure).pop() {
                return Err(failed);
            }
            let mut exited = self.exit_errors(|_| true);
            if exited.len() == self.children.len() {
                return Err(exited.swap_remove(0));
            }
        }
        let total = self.children.len();
        let running = total - self.exit_errors(|_| true).len();
        let left = self.leave(true).await?.as_secs_f64();
        if let Some(failed) = self.exit_errors(is_failure).pop() {
            return Err(failed);
        }
        self.print(
            &format!("{running} of {total} nodes left in {left:.3} s"),
            json!({ "left_secs": left }),
        );
        Ok(())
    }

    /// Tells every running node to leave and returns how long they took. Once a shutdown signal has
    /// been received, a further SIGINT kills them.
    async fn leave(&mut self, mut is_signaled: bool) -> Result<Duration, CommandError> {
        let start = Instant::now();
        if is_signaled {
            self.err.write_line(LEAVING);
        }
        let running = self
            .plan
            .nodes
            .iter()
            .zip(&mut self.children)
            .filter_map(|(node, child)| {
                child.stdin = None;
                matches!(child.try_wait(), Ok(None)).then_some((node, child))
            });
        for (node, child) in running.collect::<Vec<_>>() {
            let deadline = Instant::now() + STALL_TIMEOUT;
            let left = loop {
                tokio::select! {
                    left = timeout_at(deadline, child.wait()) => break left,
                    signal = self.signals.next_shutdown() => {
                        if !is_signaled {
                            self.err.write_line(LEAVING);
                        } else if signal == INTERRUPT {
                            return Err(interrupted(signal));
                        }
                    }
                }
                is_signaled = true;
            };
            let problem = match left {
                Ok(Ok(status)) if status.success() => continue,
                Ok(Ok(status)) => format!("failed while leaving ({status})"),
                Ok(Err(error)) => format!("has an unknown exit status: {error}"),
                Err(_) => format!("did not leave within {STALL_TIMEOUT:?}"),
            };
            return Err(node.error(&problem));
        }
        Ok(start.elapsed())
    }

    /// Returns an error for each node that has exited with an unexpected status.
    fn exit_errors(&mut self, is_unexpected: fn(process::ExitStatus) -> bool) -> Vec<CommandError> {
        self.plan
            .nodes
            .iter()
            .zip(&mut self.children)
            .filter_map(|(node, child)| {
                let status = child.try_wait().ok()??;
                is_unexpected(status)
                    .then(|| node.error(&format!("exited unexpectedly ({status})")))
            })
            .collect()
    }

    /// Prints either `human` or `json`, depending on `--format`.
    fn print(&self, human: &str, json: Value) {
        match self.format {
            OutputFormat::Human => self.out.write_line(human),
            OutputFormat::Json => self.out.write_line(escape::json(&json.to_string())),
        }
    }

    /// Formats a table of the nodes' process ids and addresses, followed by the log directory.
    fn describe(&self, is_check: bool) -> String {
        let rows = self
            .plan
            .nodes
            .iter()
            .zip(&self.children)
            .map(|(node, child)| {
                [
                    node.id.to_string(),
                    child
                        .id()
                        .map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
                    node.addr.to_string(),
                    format!("http://{}", node.admin),
                ]
            });
        let hint = if is_check {
            "Logs are deleted on success unless you pass --keep.\n".to_owned()
        } else {
            let command = self.plan.members_command();
            let traffic = self.traffic();
            format!("Traffic: {traffic}\nOpen a dashboard in a browser, or run: {command}\n")
        };
        format!(
            "{}\n\n{}{hint}Logs: {}\n",
            columns(["node", "pid", "address", "dashboard"], rows),
            self.plan.overrides,
            escape::path(&self.plan.directory)
        )
    }

    /// The JSON equivalent of `describe`.
    fn to_json(&self) -> Value {
        let nodes = self
            .plan
            .nodes
            .iter()
            .zip(&self.children)
            .map(|(node, child)| {
                json!({
                    "id": node.id,
                    "pid": child.id(),
                    "address": node.addr,
                    "admin": format!("http://{}", node.admin),
                    "log": node.log.to_string_lossy(),
                })
            });
        json!({
            "nodes": nodes.collect::<Vec<_>>(),
            "traffic": self.traffic(),
            "variables": self.plan.overrides,
        })
    }

    const fn traffic(&self) -> TrafficProtection {
        TrafficProtection {
            tls: self.config.credentials.is_some(),
            udp: self.config.udp,
        }
    }
}

/// Returns whether a node failed by itself, as opposed to being stopped or killed by the user.
fn is_failure(status: process::ExitStatus) -> bool {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        // SIGINT, SIGKILL and SIGTERM.
        return ![2, 9, 15].contains(&signal);
    }
    match status.code() {
        // On Windows, this is also how a killed process exits.
        Some(1) => cfg!(unix),
        // Our other error codes, and a panic on the main thread.
        code => matches!(code, Some(2..=4 | 101)),
    }
}

fn interrupted(signal: &str) -> CommandError {
    let text = format!("interrupted by {signal}");
    CommandError::new(ExitStatus::Interrupted, text)
}
