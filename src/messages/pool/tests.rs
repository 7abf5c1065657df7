use super::*;

const START: Timestamp = Timestamp::from_secs(100);
const LATER: Timestamp = Timestamp::from_secs(160);
/// The certificates of the node before and after a renewal.
const FIRST: Option<[u8; 32]> = Some([0; 32]);
const RENEWED: Option<[u8; 32]> = Some([1; 32]);

fn id(text: &str) -> MemberId {
    MemberId::new(text).unwrap()
}

/// Returns the pool of node `b`, which presents its first certificate.
fn pool() -> ConnectionPool {
    ConnectionPool::new(id("b"), FIRST)
}

fn caller(number: u64, deadline: Timestamp) -> Caller {
    Caller { deadline, number }
}

fn outputs(pool: &mut ConnectionPool) -> Vec<PoolOutput> {
    std::iter::from_fn(|| pool.poll_output()).collect()
}

fn dial(to: &str) -> PoolOutput {
    PoolOutput::Node(NodeTask::Dial(id(to)))
}

fn answer(caller: Caller, result: Result<ConnectionId, MessageError>) -> PoolOutput {
    PoolOutput::Answer { caller, result }
}

fn stopped(reason: &str) -> MessageError {
    MessageError::NodeStopped {
        delivery: Delivery::NotSent,
        reason: reason.to_owned(),
    }
}

fn refused(code: Code) -> MessageError {
    MessageError::Refused { code }
}

const fn dialled(number: u64) -> ConnectionId {
    ConnectionId::Remote(LinkId::dialed(number))
}

const fn accepted(number: u64) -> ConnectionId {
    ConnectionId::Remote(LinkId::accepted(number))
}

#[test]
fn a_member_is_dialled_once_for_all_who_wait_and_then_its_connection_is_used() {
    let mut pool = pool();
    let callers = [1, 2, 3].map(|number| caller(number, LATER));
    let [first, second, third] = callers;
    pool.connect(&id("c"), first);
    pool.connect(&id("c"), second);
    assert_eq!(outputs(&mut pool), [dial("c")]);
    pool.handle_dialled(START, &id("c"), Ok(LinkId::dialed(1)));
    pool.handle_opened(&id("c"), dialled(1), FIRST);
    let answers = [first, second].map(|caller| answer(caller, Ok(dialled(1))));
    assert_eq!(outputs(&mut pool), answers);
    pool.connect(&id("c"), third);
    assert_eq!(outputs(&mut pool), [answer(third, Ok(dialled(1)))]);
    assert_eq!((pool.callers(), pool.next_timeout()), (0, None));
}

/// Each row has the reason why there is no connection, and the error for a caller that has a
/// minute.
#[test]
fn callers_wait_where_the_reason_for_a_failed_dial_passes() {
    let unreachable = |code| MessageError::Unreachable { code };
    let rows: [(Result<Code, ConnectError>, Option<MessageError>); 7] = [
        (Err(ConnectError::NotRunning), None),
        (Err(ConnectError::TooMany), None),
        (
            Err(ConnectError::NotAMember),
            Some(MessageError::NotAMember),
        ),
        (Ok(Code::JoinFirst), None),
        (Ok(Code::Busy), None),
        (Ok(Code::Unreachable), Some(unreachable(Code::Unreachable))),
        (Ok(Code::UnknownIssuer), Some(refused(Code::UnknownIssuer))),
    ];
    for (why, told) in rows {
        let mut pool = pool();
        let patient = caller(1, LATER);
        pool.connect(&id("c"), patient);
        assert_eq!(outputs(&mut pool), [dial("c")]);
        let link = LinkId::dialed(1);
        match why {
            Ok(code) => {
                pool.handle_dialled(START, &id("c"), Ok(link));
                pool.handle_dial_failed(START, link, code);
            }
            Err(why) => pool.handle_dialled(START, &id("c"), Err(why)),
        }
        let again = START + RETRY_PAUSE;
        match told {
            Some(error) => {
                assert_eq!(outputs(&mut pool), [answer(patient, Err(error))], "{why:?}");
                assert_eq!(pool.next_timeout(), None);
                assert!(pool.members.is_empty() && pool.links.is_empty());
            }
            None => {
                assert_eq!(outputs(&mut pool), [], "{why:?}");
                assert_eq!(pool.next_timeout(), Some(again));
                pool.handle_timeout(again);
                assert_eq!(outputs(&mut pool), [dial("c")], "{why:?}");
            }
        }
    }
}

#[test]
fn a_caller_without_time_for_another_dial_is_told_why_the_last_one_failed() {
    let mut pool = pool();
    let hasty = caller(1, START + RETRY_PAUSE);
    let patient = caller(2, START + 2 * RETRY_PAUSE);
    pool.connect(&id("c"), hasty);
    pool.connect(&id("c"), patient);
    pool.handle_dialled(START, &id("c"), Err(ConnectError::TooMany));
    let told = answer(hasty, Err(refused(Code::Busy)));
    assert_eq!(outputs(&mut pool), [dial("c"), told]);
    assert_eq!(pool.callers(), 1);
}

#[test]
fn a_caller_waits_no_longer_than_its_deadline() {
    let mut pool = pool();
    let [hasty, patient] = [1, 60].map(|secs| caller(secs, START + Duration::from_secs(secs)));
    for caller in [hasty, patient] {
        pool.connect(&id("c"), caller);
    }
    assert_eq!(pool.next_timeout(), Some(hasty.deadline));
    pool.handle_timeout(hasty.deadline);
    let delivery = Delivery::NotSent;
    let timed_out = answer(hasty, Err(MessageError::TimedOut { delivery }));
    assert_eq!(outputs(&mut pool), [dial("c"), timed_out]);
    pool.give_up(&id("c"), patient);
    assert_eq!((pool.callers(), pool.next_timeout()), (0, None));
}

#[test]
fn too_many_callers_for_one_member_are_refused() {
    let mut pool = pool();
    for number in 0..CALLERS_MAX as u64 {
        pool.connect(&id("c"), caller(number, LATER));
    }
    let one_more = caller(u64::MAX, LATER);
    pool.connect(&id("c"), one_more);
    let busy = answer(one_more, Err(refused(Code::Busy)));
    assert_eq!(outputs(&mut pool), [dial("c"), busy]);
}

#[test]
fn both_ends_prefer_the_connection_that_the_lower_id_dialled() {
    for (peer, best) in [("a", accepted(7)), ("c", dialled(7))] {
        let mut pool = pool();
        for connection in [dialled(7), accepted(7), dialled(8), accepted(8)] {
            pool.handle_opened(&id(peer), connection, FIRST);
        }
        let caller = caller(1, LATER);
        pool.connect(&id(peer), caller);
        assert_eq!(outputs(&mut pool), [answer(caller, Ok(best))]);
        pool.handle_unusable(&id(peer), best);
        pool.connect(&id(peer), caller);
        let [PoolOutput::Answer { result, .. }] = &outputs(&mut pool)[..] else {
            panic!("others are open");
        };
        assert!(*result != Ok(best) && result.is_ok());
    }
}

#[test]
fn a_connection_with_a_former_certificate_is_used_and_dialled_anew_until_there_is_another() {
    let mut pool = pool();
    let peer = id("c");
    pool.handle_opened(&peer, accepted(1), FIRST);
    pool.show_certificate([0; 32]);
    assert_eq!(outputs(&mut pool), [], "it is not outdated");
    pool.show_certificate([1; 32]);
    let mut now = START;
    for number in 2..5 {
        assert_eq!(outputs(&mut pool), [dial("c")]);
        let link = LinkId::dialed(number);
        pool.handle_dialled(now, &peer, Ok(link));
        assert_eq!(pool.next_timeout(), None, "it is being dialled");
        pool.handle_dial_failed(now, link, Code::Unreachable);
        let caller = caller(number, LATER);
        pool.connect(&peer, caller);
        assert_eq!(outputs(&mut pool), [answer(caller, Ok(accepted(1)))]);
        assert_eq!(pool.next_timeout(), Some(now + REPLACE_PAUSE));
        now += REPLACE_PAUSE;
        pool.handle_timeout(now);
    }
    assert_eq!(outputs(&mut pool), [dial("c")]);
    pool.handle_opened(&peer, dialled(5), RENEWED);
    assert_eq!(outputs(&mut pool), [PoolOutput::Drain(accepted(1))]);
    assert_eq!(pool.next_timeout(), None);
}

/// Both ends have dialled before the renewal, and the handshakes end after it.
#[test]
fn connections_that_open_late_with_a_former_certificate_are_replaced() {
    for (first, late) in [(dialled(1), accepted(3)), (accepted(1), dialled(3))] {
        let mut pool = pool();
        pool.show_certificate([1; 32]);
        pool.handle_opened(&id("c"), first, FIRST);
        assert_eq!(outputs(&mut pool), [dial("c")]);
        pool.handle_opened(&id("c"), dialled(2), RENEWED);
        pool.handle_opened(&id("c"), late, FIRST);
        assert_eq!(outputs(&mut pool), [first, late].map(PoolOutput::Drain));
    }
}

#[test]
fn of_two_connections_to_oneself_the_one_that_ends_goes() {
    let mut pool = pool();
    let (oneself, caller) = (id("b"), caller(1, LATER));
    let [first, second] = [1, 2].map(ConnectionId::Local);
    pool.connect(&oneself, caller);
    let connect = PoolOutput::Node(NodeTask::ConnectLocally(first));
    assert_eq!(outputs(&mut pool), [connect]);
    pool.handle_opened(&oneself, first, None);
    pool.handle_opened(&oneself, second, None);
    pool.show_certificate([1; 32]);
    pool.handle_closed(second);
    pool.connect(&oneself, caller);
    let answer = answer(caller, Ok(first));
    assert_eq!(outputs(&mut pool), [answer.clone(), answer]);
    pool.handle_closed(first);
    assert!(pool.members.is_empty());
}

#[test]
fn a_node_leaves_once_nothing_is_under_way_or_its_patience_ends() {
    let leave = || PoolOutput::Node(NodeTask::Leave(LATER + FAREWELL_MIN));
    let mut idle = pool();
    idle.leave(LATER);
    assert_eq!(outputs(&mut idle), [], "handlers may be at work");
    idle.drain();
    assert_eq!(outputs(&mut idle), [leave()]);
    for is_drained in [true, false] {
        let mut pool = pool();
        pool.handle_opened(&id("c"), dialled(1), FIRST);
        pool.connect(&id("d"), caller(1, LATER));
        pool.leave(LATER);
        pool.leave(LATER + Duration::from_secs(1));
        pool.drain();
        let stopped = answer(caller(1, LATER), Err(stopped("")));
        let drained = PoolOutput::Drain(dialled(1));
        assert_eq!(outputs(&mut pool), [dial("d"), stopped, drained]);
        match is_drained {
            true => pool.handle_closed(dialled(1)),
            false => {
                assert_eq!(pool.next_timeout(), Some(LATER));
                pool.handle_timeout(LATER);
            }
        }
        assert_eq!(outputs(&mut pool), [leave()]);
        pool.handle_opened(&id("e"), accepted(2), FIRST);
        let closed = PoolOutput::Close(accepted(2), Code::Leaving);
        assert_eq!(outputs(&mut pool), [closed]);
    }
}

#[test]
fn only_a_call_that_was_not_sent_is_begun_anew_and_not_for_ever() {
    let closed = |delivery| MessageError::Closed {
        code: Code::ConnectionClosed,
        delivery,
    };
    let mut pool = pool();
    let mut retries = 0;
    let unknown = closed(Delivery::Unknown);
    assert_eq!(pool.judge(unknown.clone(), &mut retries), Err(unknown));
    let unsent = closed(Delivery::NotSent);
    for _ in 0..RETRIES_MAX {
        assert_eq!(pool.judge(unsent.clone(), &mut retries), Ok(()));
    }
    assert_eq!(
        pool.judge(unsent.clone(), &mut retries),
        Err(unsent.clone())
    );
    pool.stop(Code::MemberIdInUse, "refused".to_owned());
    pool.stop(Code::Leaving, String::new());
    assert_eq!(pool.judge(unsent, &mut 0), Err(stopped("refused")));
}
