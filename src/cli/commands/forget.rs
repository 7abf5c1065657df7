//! `phalanx forget` removes a dead member from every node's view.

use hyper::Method;
use serde_json::json;

use crate::client::{self, ClientArgs, percent_encode};
use crate::term::exit::CommandResult;
use crate::term::output::print_result;
use phalanx_gossip::member::MemberId;

#[derive(Debug, clap::Args)]
pub(crate) struct ForgetArgs {
    /// Member id.
    #[arg(value_parser = parse_member_id)]
    id: MemberId,
    #[command(flatten)]
    target: ClientArgs,
}

pub(crate) fn run(ForgetArgs { id, target }: &ForgetArgs) -> CommandResult {
    client::block_on(async {
        let path = format!("/members/{}/forget", percent_encode(id.as_str()));
        client::probe(&target.admin, Method::POST, &path).await?;
        let human = format!("removing member {id} from this node and all nodes it can reach");
        let json = json!({ "forgotten": id.as_str() });
        print_result(target.format, &json, |_| human)
    })
}

pub(crate) fn parse_member_id(text: &str) -> Result<MemberId, String> {
    MemberId::new(text).map_err(|error| error.to_string())
}
