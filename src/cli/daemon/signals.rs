//! Signal handling. SIGINT and SIGTERM request a shutdown, and SIGHUP requests a reload.

use std::io;

use crate::term::exit::{CommandError, ExitStatus};

/// The name of the signal that Ctrl-C sends.
///
/// Only this signal may cut a leave short. SIGTERM often arrives twice, once for the process group
/// and once from a wrapper that forwards it.
pub(crate) const INTERRUPT: &str = if cfg!(windows) { "Ctrl-C" } else { "SIGINT" };

/// Receives this process's signals. Once a listener has been created, those signals no longer
/// terminate the process.
pub(crate) struct SignalListener {
    #[cfg(unix)]
    hangup: tokio::signal::unix::Signal,
    #[cfg(unix)]
    interrupt: tokio::signal::unix::Signal,
    #[cfg(unix)]
    terminate: tokio::signal::unix::Signal,
    #[cfg(windows)]
    ctrl_c: tokio::signal::windows::CtrlC,
}

#[cfg(unix)]
impl SignalListener {
    pub(crate) fn new() -> Result<Self, CommandError> {
        use tokio::signal::unix::{SignalKind, signal};
        let listen = |kind| signal(kind).map_err(listen_error);
        // Log rotation and other tools send these signals. tokio never uninstalls a handler, so
        // registering a handler and then dropping it makes the process ignore them for good.
        drop(listen(SignalKind::user_defined1())?);
        drop(listen(SignalKind::user_defined2())?);
        Ok(Self {
            hangup: listen(SignalKind::hangup())?,
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.interrupt.recv() => SignalAction::Shutdown(INTERRUPT),
            _ = self.terminate.recv() => SignalAction::Shutdown("SIGTERM"),
        }
    }
}

#[cfg(windows)]
impl SignalListener {
    pub(crate) fn new() -> Result<Self, CommandError> {
        let ctrl_c = tokio::signal::windows::ctrl_c().map_err(listen_error)?;
        Ok(Self { ctrl_c })
    }

    /// Waits for the next signal. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> SignalAction {
        self.ctrl_c.recv().await;
        SignalAction::Shutdown(INTERRUPT)
    }
}

fn listen_error(error: io::Error) -> CommandError {
    let text = format!("cannot install signal handlers: {error}");
    CommandError::new(ExitStatus::CannotStart, text)
}

impl SignalListener {
    /// Waits for a shutdown signal and returns its name. This method is cancel safe.
    pub(crate) async fn next_shutdown(&mut self) -> &'static str {
        loop {
            if let SignalAction::Shutdown(signal) = self.next().await {
                return signal;
            }
        }
    }

    /// Waits for [`INTERRUPT`], ignoring all other signals. This method is cancel safe.
    pub(crate) async fn next_interrupt(&mut self) {
        while self.next_shutdown().await != INTERRUPT {}
    }
}

/// The action requested by a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignalAction {
    /// Shut down in response to the named signal.
    Shutdown(&'static str),
    /// Reload the configuration and certificate files (SIGHUP).
    #[cfg_attr(windows, expect(dead_code, reason = "Windows has no SIGHUP"))]
    Reload,
}
