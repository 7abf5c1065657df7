//! `phalanx leave` and `phalanx forget`.

use std::time::Duration;

use hyper::Method;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::cli::ExitStatus;
use crate::cli::client::{self, ClientArgs};
use crate::cli::term::output::print_result;
use phalanx_gossip::member::MemberId;

/// The longest time in which a node leaves and ends.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval between two checks whether the node still runs.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `phalanx forget`.
#[derive(Debug, clap::Args)]
pub(crate) struct ForgetArgs {
    /// The member id.
    #[arg(value_parser = parse_member_id)]
    id: MemberId,
    #[command(flatten)]
    target: ClientArgs,
}

/// Runs `phalanx leave`.
pub(crate) fn leave(target: &ClientArgs) -> ExitStatus {
    client::run(async {
        client::probe(&target.admin, Method::POST, "/leave").await?;
        eprintln!("the node leaves its cluster");
        let gone = async {
            while client::probe(&target.admin, Method::GET, "/health")
                .await
                .is_ok()
            {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(STOP_TIMEOUT, gone).await.is_err() {
            eprintln!("error: the node still runs after {STOP_TIMEOUT:?}. Its log has the reason");
            return Ok(ExitStatus::CheckFailed);
        }
        let json = json!({ "left": true });
        Ok(print_result(target.format, &json, |_| {
            "the node has left".to_owned()
        }))
    })
}

/// Runs `phalanx forget`.
pub(crate) fn forget(ForgetArgs { id, target }: &ForgetArgs) -> ExitStatus {
    client::run(async {
        let path = format!("/members/{}/forget", percent_encode(id.as_str()));
        client::probe(&target.admin, Method::POST, &path).await?;
        let human = format!("the node tells all others to remove {id}, and then removes it too");
        let json = json!({ "forgotten": id.as_str() });
        Ok(print_result(target.format, &json, |_| human))
    })
}

/// Reads a member id from the command line.
pub(crate) fn parse_member_id(text: &str) -> Result<MemberId, String> {
    MemberId::new(text).map_err(|error| error.to_string())
}

/// Writes a text as one segment of a path.
pub(crate) fn percent_encode(id: &str) -> String {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    let escape = |byte: u8| {
        if is_unreserved(byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    id.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_segments_are_percent_encoded() {
        assert_eq!(percent_encode("gateway-1"), "gateway-1");
        assert_eq!(percent_encode("a/b?c%"), "a%2Fb%3Fc%25");
    }
}
