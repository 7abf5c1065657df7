//! Turns the replies to an operator's check into one result for each pair of members.

use std::collections::BTreeMap;

use super::poll::{Poll, PollReply};
use crate::interface::PeerCheckReport;
use crate::wire::frame::PeerCheckFailure;
use phalanx_common::RefusalCode;
use phalanx_gossip::member::MemberId;

/// Converts members' verdicts on our certificate chain into reports.
pub(super) fn verdicts(own: &MemberId, check: Poll) -> Vec<PeerCheckReport> {
    let report = |(from, reply): (MemberId, PollReply)| {
        let fault = reply.err();
        PeerCheckReport {
            is_tested: !is_busy(fault.as_ref()) && !check.no_reply.contains_key(&from),
            from,
            to: own.clone(),
            fault,
        }
    };
    check.replies.into_iter().map(report).collect()
}

/// Returns whether a member was too busy to run a test.
fn is_busy(fault: Option<&PeerCheckFailure>) -> bool {
    fault.is_some_and(|fault| fault.code == RefusalCode::Busy)
}

/// Builds a report for every ordered pair of members.
pub(super) fn matrix(replies: &BTreeMap<MemberId, PollReply>) -> Vec<PeerCheckReport> {
    replies
        .keys()
        .flat_map(|from| {
            replies
                .keys()
                .filter(move |to| *to != from)
                .map(move |to| (from, to))
        })
        .map(|(from, to)| pair_report(replies, from, to))
        .collect()
}

/// Reports whether `from` can reach and trust `to`.
///
/// If `from` refused a dial from `to`, that refusal takes precedence. Otherwise we use the result
/// of `from`'s own dial. If `to` refused that dial, the refusal is ignored, since `from` must
/// already have verified `to` to get that far.
fn pair_report(
    replies: &BTreeMap<MemberId, PollReply>,
    from: &MemberId,
    to: &MemberId,
) -> PeerCheckReport {
    let dialed = |dialer: &MemberId, target: &MemberId| match &replies[dialer] {
        Ok(results) => results.iter().find(|result| result.id == target.as_str()),
        Err(_) => None,
    };
    let refused = dialed(to, from).and_then(|result| result.failure.as_ref());
    let refused = refused.filter(|fault| fault.by_peer);
    let fault = match (refused, &replies[from], dialed(from, to)) {
        (Some(fault), ..) => Some(PeerCheckFailure::new(
            fault.code,
            format!("{from} refused a connection from {to}"),
        )),
        (None, Err(fault), _) => Some(fault.clone()),
        (None, Ok(_), None) => Some(PeerCheckFailure::new(
            RefusalCode::JoinFirst,
            format!("{from} does not consider {to} a member"),
        )),
        (None, Ok(_), Some(result)) => result.failure.clone().filter(|fault| !fault.by_peer),
    };
    PeerCheckReport {
        from: from.clone(),
        to: to.clone(),
        is_tested: refused.is_some() || (replies[from].is_ok() && !is_busy(fault.as_ref())),
        fault,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::frame::PeerCheck;

    fn id(text: &str) -> MemberId {
        MemberId::new(text).unwrap()
    }

    fn fault(code: RefusalCode, by_peer: bool) -> Option<PeerCheckFailure> {
        Some(PeerCheckFailure {
            by_peer,
            ..PeerCheckFailure::new(code, "")
        })
    }

    fn peer_check(id: &str, failure: Option<PeerCheckFailure>) -> PeerCheck {
        PeerCheck {
            id: id.to_owned(),
            failure,
        }
    }

    fn failures(matrix: &[PeerCheckReport]) -> Vec<(&str, &str, RefusalCode)> {
        matrix
            .iter()
            .filter_map(|one| {
                let fault = one.fault.as_ref()?;
                Some((one.from.as_str(), one.to.as_str(), fault.code))
            })
            .collect()
    }

    /// Member c trusts nobody and so answers no requests. Its row has to be inferred from the
    /// refusals that the other members saw.
    #[test]
    fn connectivity_matrix_blames_member_that_trusts_nobody() {
        use RefusalCode::UnknownIssuer;
        let refused = || fault(UnknownIssuer, true);
        let replies = BTreeMap::from([
            (
                id("a"),
                Ok(vec![peer_check("b", None), peer_check("c", refused())]),
            ),
            (
                id("b"),
                Ok(vec![peer_check("a", None), peer_check("c", refused())]),
            ),
            (id("c"), Err(PeerCheckFailure::new(UnknownIssuer, ""))),
        ]);
        let matrix = matrix(&replies);
        assert_eq!(matrix.len(), 6);
        let expected = [("c", "a", UnknownIssuer), ("c", "b", UnknownIssuer)];
        assert_eq!(failures(&matrix), expected);
    }

    /// Member b is paused, so it neither answers requests nor accepts connections.
    #[test]
    fn connectivity_matrix_shows_paused_member_unreachable_both_ways() {
        use RefusalCode::HandshakeTimeout;
        let silent = || fault(HandshakeTimeout, false);
        let replies = BTreeMap::from([
            (
                id("a"),
                Ok(vec![peer_check("b", silent()), peer_check("c", None)]),
            ),
            (id("b"), Err(PeerCheckFailure::new(HandshakeTimeout, ""))),
            (
                id("c"),
                Ok(vec![peer_check("a", None), peer_check("b", silent())]),
            ),
        ]);
        let expected = [("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")];
        let expected = expected.map(|(from, to)| (from, to, HandshakeTimeout));
        assert_eq!(failures(&matrix(&replies)), expected);
    }
}
