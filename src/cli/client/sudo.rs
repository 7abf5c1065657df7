//! Suggests repeating a refused command as root.
//!
//! sudo resets the environment and `PATH`, so the suggestion spells out everything that the command
//! took from them. Without `--admin`, it would act on whichever node has the default port.

use std::env;
use std::net::SocketAddr;

use hyper::body::Incoming;
use hyper::{Response, Uri};

use super::connection::CA_VAR;
use phalanx_admin::REFUSED_SOCKET;
use phalanx_common::shell_quote;

/// Returns the command to run, if the node refused our own socket only because of its user.
pub(super) fn advice(response: &Response<Incoming>, admin: &Uri) -> Option<String> {
    let own = super::connection_of(response).local;
    let own = SocketAddr::new(own.ip().to_canonical(), own.port());
    if *response.headers().get(REFUSED_SOCKET)? != own.to_string() {
        return None;
    }
    let mut args: Vec<_> = env::args_os().skip(1).collect();
    let options_len = args.iter().take_while(|arg| *arg != "--").count();
    let has_admin = (args[..options_len].iter())
        .any(|arg| arg == "--admin" || arg.as_encoded_bytes().starts_with(b"--admin="));
    if !has_admin {
        let option = ["--admin".into(), admin.to_string().into()];
        args.splice(options_len..options_len, option);
    }
    let ca = env::var_os(CA_VAR).map(|file| format!("env {CA_VAR}={} ", shell_quote(file)));
    let program = shell_quote(env::current_exe().ok()?);
    let args: Vec<_> = args.iter().map(shell_quote).collect();
    Some(format!(
        "run: sudo {}{program} {}",
        ca.unwrap_or_default(),
        args.join(" ")
    ))
}
