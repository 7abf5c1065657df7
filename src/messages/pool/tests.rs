use super::*;

const START: Timestamp = Timestamp::from_secs(100);
const LATER: Timestamp = Timestamp::from_secs(160);
/// The node's certificate before and after a renewal.
const FIRST: Option<[u8; 32]> = Some([0; 32]);
const RENEWED: Option<[u8; 32]> = Some([1; 32]);

fn id(text: &str) -> MemberId {
    MemberId::new(text).unwrap()
}

/// Returns a pool for node `b`, using its original certificate.
fn pool() -> ConnectionPool {
    ConnectionPool::new(id("b"), FIRST)
}

fn waiter(id: u64, deadline: Timestamp) -> PoolWaiter {
    PoolWaiter { deadline, id }
}

fn outputs(pool: &mut ConnectionPool) -> Vec<PoolOutput> {
    std::iter::from_fn(|| pool.poll_output()).collect()
}

fn dial(to: &str) -> PoolOutput {
    PoolOutput::Node(PoolNodeTask::Dial(id(to)))
}

fn checkout(waiter: PoolWaiter, result: Result<PoolConnectionId, MessageError>) -> PoolOutput {
    PoolOutput::Checkout { waiter, result }
}

fn stopped(reason: &str) -> MessageError {
    MessageError::NodeStopped {
        delivery: DeliveryStatus::NotSent,
        reason: reason.to_owned(),
    }
}

fn refused(code: RefusalCode) -> MessageError {
    MessageError::Refused { code }
}

const fn dialed(number: u64) -> PoolConnectionId {
    PoolConnectionId::Remote(LinkId::dialed(number))
}

const fn accepted(number: u64) -> PoolConnectionId {
    PoolConnectionId::Remote(LinkId::accepted(number))
}

#[test]
fn concurrent_callers_share_one_pooled_connection() {
    let mut pool = pool();
    let waiters = [1, 2, 3].map(|number| waiter(number, LATER));
    let [first, second, third] = waiters;
    pool.connect(&id("c"), first);
    pool.connect(&id("c"), second);
    assert_eq!(outputs(&mut pool), [dial("c")]);
    pool.handle_dialed(START, &id("c"), Ok(LinkId::dialed(1)));
    pool.handle_opened(&id("c"), dialed(1), FIRST);
    let checkouts = [first, second].map(|waiter| checkout(waiter, Ok(dialed(1))));
    assert_eq!(outputs(&mut pool), checkouts);
    pool.connect(&id("c"), third);
    assert_eq!(outputs(&mut pool), [checkout(third, Ok(dialed(1)))]);
    assert_eq!((pool.waiter_count(), pool.next_timeout()), (0, None));
}

/// Each row pairs a dial failure with the error that the caller sees, or with `None` if the dial is
/// retried. The caller's deadline is a minute away.
#[test]
fn only_transient_dial_failures_are_retried() {
    let unreachable = |code| MessageError::Unreachable { code };
    let rows: [(Result<RefusalCode, ConnectError>, Option<MessageError>); 7] = [
        (Err(ConnectError::NotRunning), None),
        (Err(ConnectError::TooMany), None),
        (
            Err(ConnectError::NotAMember),
            Some(MessageError::NotAMember),
        ),
        (Ok(RefusalCode::JoinFirst), None),
        (Ok(RefusalCode::Busy), None),
        (
            Ok(RefusalCode::Unreachable),
            Some(unreachable(RefusalCode::Unreachable)),
        ),
        (
            Ok(RefusalCode::UnknownIssuer),
            Some(refused(RefusalCode::UnknownIssuer)),
        ),
    ];
    for (cause, expected) in rows {
        let mut pool = pool();
        let long = waiter(1, LATER);
        pool.connect(&id("c"), long);
        assert_eq!(outputs(&mut pool), [dial("c")]);
        let link = LinkId::dialed(1);
        match cause {
            Ok(code) => {
                pool.handle_dialed(START, &id("c"), Ok(link));
                pool.handle_dial_failed(START, link, code);
            }
            Err(cause) => pool.handle_dialed(START, &id("c"), Err(cause)),
        }
        let retry_at = START + RETRY_DELAY;
        match expected {
            Some(error) => {
                assert_eq!(
                    outputs(&mut pool),
                    [checkout(long, Err(error))],
                    "{cause:?}"
                );
                assert_eq!(pool.next_timeout(), None);
                assert!(pool.members.is_empty() && pool.links.is_empty());
            }
            None => {
                assert_eq!(outputs(&mut pool), [], "{cause:?}");
                assert_eq!(pool.next_timeout(), Some(retry_at));
                pool.handle_timeout(retry_at);
                assert_eq!(outputs(&mut pool), [dial("c")], "{cause:?}");
            }
        }
    }
}

/// Returns a pool with a waiting caller, its original dial and two hedged dials.
fn pool_with_hedged_dials(caller: PoolWaiter) -> ConnectionPool {
    let mut pool = pool();
    pool.connect(&id("c"), caller);
    let mut now = START;
    for number in 1..=3 {
        pool.handle_timeout(now);
        assert_eq!(outputs(&mut pool), [dial("c")]);
        pool.handle_dialed(now, &id("c"), Ok(LinkId::dialed(number)));
        now = hedge_at(now, START);
        assert_eq!(pool.next_timeout(), Some(now));
    }
    pool
}

#[test]
fn hedged_dial_serves_waiting_callers() {
    let caller = waiter(1, LATER);
    let mut pool = pool_with_hedged_dials(caller);
    pool.handle_opened(&id("c"), dialed(2), FIRST);
    assert_eq!(outputs(&mut pool), [checkout(caller, Ok(dialed(2)))]);
    assert_eq!(pool.next_timeout(), None);
}

#[test]
fn only_first_dial_fails_waiting_callers() {
    let caller = waiter(1, LATER);
    let mut pool = pool_with_hedged_dials(caller);
    let code = RefusalCode::Unreachable;
    pool.handle_dial_failed(START, LinkId::dialed(2), code);
    pool.handle_dialed(START, &id("c"), Err(ConnectError::TooMany));
    assert_eq!(outputs(&mut pool), []);
    pool.handle_dial_failed(START, LinkId::dialed(1), code);
    let error = MessageError::Unreachable { code };
    assert_eq!(outputs(&mut pool), [checkout(caller, Err(error))]);
    pool.handle_dial_failed(START, LinkId::dialed(3), code);
    assert!(pool.members.is_empty() && pool.links.is_empty());
}

#[test]
fn join_first_on_hedged_dial_starts_another() {
    let mut pool = pool_with_hedged_dials(waiter(1, LATER));
    pool.handle_dial_failed(START, LinkId::dialed(3), RefusalCode::JoinFirst);
    pool.handle_timeout(START + RETRY_DELAY);
    assert_eq!(outputs(&mut pool), [dial("c")]);
}

#[test]
fn hedged_dials_are_limited() {
    let mut pool = pool_with_hedged_dials(waiter(1, LATER));
    pool.handle_timeout(pool.next_timeout().unwrap());
    assert_eq!(outputs(&mut pool), [dial("c")]);
    assert_eq!(pool.next_timeout(), Some(LATER));
}

#[test]
fn dial_without_callers_is_not_hedged() {
    let caller = waiter(1, LATER);
    let mut pool = pool_with_hedged_dials(caller);
    pool.cancel(&id("c"), caller);
    assert_eq!(pool.next_timeout(), None);
}

/// Returns a pool whose preferred connection has stalled, leaving a caller waiting for a new dial.
fn pool_with_stalled_connection(caller: PoolWaiter) -> ConnectionPool {
    let mut pool = pool();
    pool.handle_opened(&id("c"), dialed(1), FIRST);
    pool.handle_opened(&id("c"), accepted(2), FIRST);
    pool.set_stalled(&id("c"), dialed(1), true);
    assert_eq!(outputs(&mut pool), [dial("c")]);
    pool.connect(&id("c"), caller);
    assert_eq!(outputs(&mut pool), []);
    pool.handle_dialed(START, &id("c"), Ok(LinkId::dialed(3)));
    pool
}

#[test]
fn new_connection_replaces_stalled_and_idle_ones() {
    let caller = waiter(1, LATER);
    let mut pool = pool_with_stalled_connection(caller);
    pool.handle_opened(&id("c"), dialed(3), FIRST);
    let [stalled, idle] = [dialed(1), accepted(2)].map(PoolOutput::Shutdown);
    assert_eq!(
        outputs(&mut pool),
        [stalled, idle, checkout(caller, Ok(dialed(3)))]
    );
}

#[test]
fn resumed_connection_serves_callers_and_stays() {
    let caller = waiter(1, LATER);
    let mut pool = pool_with_stalled_connection(caller);
    pool.set_stalled(&id("c"), dialed(1), false);
    assert_eq!(outputs(&mut pool), [checkout(caller, Ok(dialed(1)))]);
    pool.handle_opened(&id("c"), dialed(3), FIRST);
    assert_eq!(outputs(&mut pool), []);
}

#[test]
fn callers_outwait_failed_dial_during_stall() {
    let mut pool = pool_with_stalled_connection(waiter(1, LATER));
    pool.handle_dial_failed(START, LinkId::dialed(3), RefusalCode::Unreachable);
    assert_eq!(outputs(&mut pool), []);
    assert_eq!(pool.next_timeout(), Some(START + RETRY_DELAY));
}

#[test]
fn caller_near_deadline_gets_dial_error_without_retry() {
    let mut pool = pool();
    let short = waiter(1, START + RETRY_DELAY);
    let long = waiter(2, START + 2 * RETRY_DELAY);
    pool.connect(&id("c"), short);
    pool.connect(&id("c"), long);
    pool.handle_dialed(START, &id("c"), Err(ConnectError::TooMany));
    let expected = checkout(short, Err(refused(RefusalCode::Busy)));
    assert_eq!(outputs(&mut pool), [dial("c"), expected]);
    assert_eq!(pool.waiter_count(), 1);
}

#[test]
fn caller_waiting_for_connection_times_out_at_deadline() {
    let mut pool = pool();
    let [short, long] = [1, 60].map(|secs| waiter(secs, START + Duration::from_secs(secs)));
    for waiter in [short, long] {
        pool.connect(&id("c"), waiter);
    }
    assert_eq!(pool.next_timeout(), Some(short.deadline));
    pool.handle_timeout(short.deadline);
    let delivery = DeliveryStatus::NotSent;
    let timed_out = checkout(short, Err(MessageError::TimedOut { delivery }));
    assert_eq!(outputs(&mut pool), [dial("c"), timed_out]);
    pool.cancel(&id("c"), long);
    assert_eq!((pool.waiter_count(), pool.next_timeout()), (0, None));
}

#[test]
fn connection_pool_refuses_callers_above_queue_limit() {
    let mut pool = pool();
    for number in 0..WAITERS_MAX as u64 {
        pool.connect(&id("c"), waiter(number, LATER));
    }
    let one_more = waiter(u64::MAX, LATER);
    pool.connect(&id("c"), one_more);
    let busy = checkout(one_more, Err(refused(RefusalCode::Busy)));
    assert_eq!(outputs(&mut pool), [dial("c"), busy]);
}

#[test]
fn pool_prefers_connection_dialed_by_lower_id() {
    for (peer, best) in [("a", accepted(7)), ("c", dialed(7))] {
        let mut pool = pool();
        for connection in [dialed(7), accepted(7), dialed(8), accepted(8)] {
            pool.handle_opened(&id(peer), connection, FIRST);
        }
        let waiter = waiter(1, LATER);
        pool.connect(&id(peer), waiter);
        assert_eq!(outputs(&mut pool), [checkout(waiter, Ok(best))]);
        pool.handle_unusable(&id(peer), best);
        pool.connect(&id(peer), waiter);
        let [PoolOutput::Checkout { result, .. }] = &outputs(&mut pool)[..] else {
            panic!("others are open");
        };
        assert!(*result != Ok(best) && result.is_ok());
    }
}

#[test]
fn connection_with_old_certificate_serves_until_replaced() {
    let mut pool = pool();
    let peer = id("c");
    pool.handle_opened(&peer, accepted(1), FIRST);
    pool.set_certificate([0; 32]);
    assert_eq!(outputs(&mut pool), [], "it is not outdated");
    pool.set_certificate([1; 32]);
    let mut now = START;
    for number in 2..5 {
        assert_eq!(outputs(&mut pool), [dial("c")]);
        let link = LinkId::dialed(number);
        pool.handle_dialed(now, &peer, Ok(link));
        assert_eq!(pool.next_timeout(), None, "it is being dialed");
        pool.handle_dial_failed(now, link, RefusalCode::Unreachable);
        let waiter = waiter(number, LATER);
        pool.connect(&peer, waiter);
        assert_eq!(outputs(&mut pool), [checkout(waiter, Ok(accepted(1)))]);
        assert_eq!(pool.next_timeout(), Some(now + REPLACE_DELAY));
        now += REPLACE_DELAY;
        pool.handle_timeout(now);
    }
    assert_eq!(outputs(&mut pool), [dial("c")]);
    pool.handle_opened(&peer, dialed(5), RENEWED);
    assert_eq!(outputs(&mut pool), [PoolOutput::Shutdown(accepted(1))]);
    assert_eq!(pool.next_timeout(), None);
}

/// Both sides dial before the renewal, but the handshakes complete after it.
#[test]
fn connection_opened_across_certificate_renewal_is_replaced() {
    for (first, late) in [(dialed(1), accepted(3)), (accepted(1), dialed(3))] {
        let mut pool = pool();
        pool.set_certificate([1; 32]);
        pool.handle_opened(&id("c"), first, FIRST);
        assert_eq!(outputs(&mut pool), [dial("c")]);
        pool.handle_opened(&id("c"), dialed(2), RENEWED);
        pool.handle_opened(&id("c"), late, FIRST);
        assert_eq!(outputs(&mut pool), [first, late].map(PoolOutput::Shutdown));
    }
}

#[test]
fn closing_one_loopback_connection_keeps_other() {
    let mut pool = pool();
    let local = id("b");
    let waiter = waiter(1, LATER);
    let [first, second] = [1, 2].map(PoolConnectionId::Local);
    pool.connect(&local, waiter);
    let connect = PoolOutput::Node(PoolNodeTask::ConnectLocally(first));
    assert_eq!(outputs(&mut pool), [connect]);
    pool.handle_opened(&local, first, None);
    pool.handle_opened(&local, second, None);
    pool.set_certificate([1; 32]);
    pool.handle_closed(second);
    pool.connect(&local, waiter);
    let checkout = checkout(waiter, Ok(first));
    assert_eq!(outputs(&mut pool), [checkout.clone(), checkout]);
    pool.handle_closed(first);
    assert!(pool.members.is_empty());
}

#[test]
fn shutdown_refuses_callers_and_new_connections() {
    let mut pool = pool();
    pool.handle_opened(&id("c"), dialed(1), FIRST);
    pool.connect(&id("d"), waiter(1, LATER));
    pool.shutdown();
    let stopped = checkout(waiter(1, LATER), Err(stopped("")));
    let shutdown = PoolOutput::Shutdown(dialed(1));
    assert_eq!(outputs(&mut pool), [dial("d"), stopped, shutdown]);
    assert_eq!(pool.connections().count(), 1);
    pool.handle_closed(dialed(1));
    assert_eq!(pool.connections().count(), 0);
    pool.handle_opened(&id("e"), accepted(2), FIRST);
    let closed = PoolOutput::Close(accepted(2), RefusalCode::Leaving);
    assert_eq!(outputs(&mut pool), [closed]);
}

#[test]
fn only_unsent_calls_retry_up_to_limit() {
    let closed = |delivery| MessageError::Closed {
        code: RefusalCode::ConnectionClosed,
        delivery,
    };
    let mut pool = pool();
    let mut retries = 0;
    let unknown = closed(DeliveryStatus::Unknown);
    assert_eq!(
        pool.check_retry(unknown.clone(), &mut retries),
        Err(unknown)
    );
    let unsent = closed(DeliveryStatus::NotSent);
    for _ in 0..RETRIES_MAX {
        assert_eq!(pool.check_retry(unsent.clone(), &mut retries), Ok(()));
    }
    assert_eq!(
        pool.check_retry(unsent.clone(), &mut retries),
        Err(unsent.clone())
    );
    pool.stop(RefusalCode::MemberIdInUse, "refused".to_owned());
    pool.stop(RefusalCode::Leaving, String::new());
    assert_eq!(pool.check_retry(unsent, &mut 0), Err(stopped("refused")));
}
