//! A linearizability checker for client histories.
//!
//! A history is linearizable if every call can be assigned an instant between its start and end
//! such that the results match those of a single, unreplicated store.
//!
//! Keys are independent, so each is checked separately (locality, Herlihy and Wing 1990). The
//! search follows Wing and Gong (1993) and caches visited states as in Lowe (2017), where a state
//! is the set of linearized calls plus the resulting value.

use std::collections::{BTreeMap, HashSet};

/// A timestamp in arbitrary units.
pub(crate) type CallTime = u64;

#[derive(Clone, Debug)]
pub(crate) struct ClientCall {
    pub(crate) key: String,
    pub(crate) operation: KvOperation,
    pub(crate) begun: CallTime,
    /// `None` if the outcome is unknown, in which case the call may have taken effect at any time
    /// after it began, or not at all.
    pub(crate) ended: Option<CallTime>,
}

/// The value that a call wrote or read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KvOperation {
    Write(String),
    Read(Option<String>),
}

/// Checks a history, returning the number of keys and calls on success, or a description of the
/// offending call.
pub(crate) fn check_linearizable(history: &[ClientCall]) -> Result<(usize, usize), String> {
    let mut by_key: BTreeMap<&str, Vec<&ClientCall>> = BTreeMap::new();
    for call in history {
        by_key.entry(&call.key).or_default().push(call);
    }
    for (key, calls) in &mut by_key {
        let count = calls.len();
        calls.retain(|call| is_relevant(call, history));
        calls.sort_by_key(|call| call.begun);
        LinearizationSearch::new(calls)
            .run()
            .map_err(|stuck| format!("{key}, of {count} calls: {stuck}"))?;
    }
    Ok((by_key.len(), history.len()))
}

/// Returns whether the search has to consider a call. An unanswered call only matters if it is a
/// write whose value was later read.
fn is_relevant(call: &ClientCall, history: &[ClientCall]) -> bool {
    let KvOperation::Write(value) = &call.operation else {
        return call.ended.is_some();
    };
    let read = KvOperation::Read(Some(value.clone()));
    call.ended.is_some()
        || history
            .iter()
            .any(|other| other.key == call.key && other.operation == read)
}

struct LinearizationSearch<'a> {
    calls: &'a [&'a ClientCall],
    /// A bitset of the calls linearized so far.
    linearized: Vec<u64>,
    /// The linearized calls in order, each with the previous value for backtracking.
    order: Vec<(usize, Option<&'a str>)>,
    value: Option<&'a str>,
    tried: HashSet<(Vec<u64>, Option<&'a str>)>,
    /// How many calls must be linearized. `done` counts how many of them have been.
    needed: usize,
    done: usize,
    /// The highest `done` reached so far, along with the earliest-ending call that remained at that
    /// point.
    deepest: (usize, Option<usize>),
}

impl<'a> LinearizationSearch<'a> {
    fn new(calls: &'a [&'a ClientCall]) -> Self {
        Self {
            calls,
            linearized: vec![0; calls.len().div_ceil(64)],
            order: Vec::new(),
            value: None,
            tried: HashSet::new(),
            needed: calls.iter().filter(|call| call.ended.is_some()).count(),
            done: 0,
            deepest: (0, None),
        }
    }

    fn run(mut self) -> Result<(), String> {
        let mut from = 0;
        while self.done < self.needed {
            if let Some(next) = self.next(from) {
                self.linearize(next);
                from = 0;
            } else if let Some(last) = self.undo() {
                from = last + 1;
            } else {
                let (done, stuck) = self.deepest;
                let stuck = stuck.map(|index| self.calls[index]);
                return Err(format!("no order beyond {done} calls, before {stuck:?}"));
            }
        }
        Ok(())
    }

    /// Returns the first call at or after `from` that could be linearized next.
    ///
    /// A candidate must have begun before any remaining call ended, and must lead to an unvisited
    /// state. A read must also return the current value.
    fn next(&mut self, from: usize) -> Option<usize> {
        let mut first_end = CallTime::MAX;
        let mut ends_first = None;
        for (index, call) in self.calls.iter().enumerate() {
            if self.is_linearized(index) {
                continue;
            }
            if call.begun > first_end {
                break;
            }
            if let Some(ended) = call.ended.filter(|ended| *ended < first_end) {
                first_end = ended;
                ends_first = Some(index);
            }
            if index >= from && self.fits(call) && self.is_new(index) {
                return Some(index);
            }
        }
        if self.done >= self.deepest.0 {
            self.deepest = (self.done, ends_first);
        }
        None
    }

    fn fits(&self, call: &ClientCall) -> bool {
        match &call.operation {
            KvOperation::Read(value) => value.as_deref() == self.value,
            KvOperation::Write(_) => true,
        }
    }

    fn is_new(&mut self, index: usize) -> bool {
        let mut linearized = self.linearized.clone();
        linearized[index / 64] |= 1 << (index % 64);
        self.tried.insert((linearized, self.value_after(index)))
    }

    fn value_after(&self, index: usize) -> Option<&'a str> {
        match &self.calls[index].operation {
            KvOperation::Read(value) => value.as_deref(),
            KvOperation::Write(value) => Some(value),
        }
    }

    fn is_linearized(&self, index: usize) -> bool {
        self.linearized[index / 64] >> (index % 64) & 1 == 1
    }

    fn linearize(&mut self, index: usize) {
        self.order.push((index, self.value));
        self.value = self.value_after(index);
        self.linearized[index / 64] |= 1 << (index % 64);
        self.done += usize::from(self.calls[index].ended.is_some());
    }

    fn undo(&mut self) -> Option<usize> {
        let (index, value) = self.order.pop()?;
        self.value = value;
        self.linearized[index / 64] &= !(1 << (index % 64));
        self.done -= usize::from(self.calls[index].ended.is_some());
        Some(index)
    }
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use rand::SeedableRng;
    use rand_pcg::Pcg64;

    use super::*;

    fn call(
        operation: KvOperation,
        begun: CallTime,
        ended: impl Into<Option<CallTime>>,
    ) -> ClientCall {
        ClientCall {
            key: "x".to_owned(),
            operation,
            begun,
            ended: ended.into(),
        }
    }

    fn write(value: u64) -> KvOperation {
        KvOperation::Write(value.to_string())
    }

    fn read(value: u64) -> KvOperation {
        KvOperation::Read(Some(value.to_string()))
    }

    #[test]
    fn concurrent_writes_linearize_in_either_order() {
        let mut history = vec![call(write(1), 0, 10), call(write(2), 0, 10)];
        history.push(call(read(1), 11, 12));
        assert_eq!(check_linearizable(&history), Ok((1, 3)));
        history[2].operation = read(2);
        assert_eq!(check_linearizable(&history), Ok((1, 3)));
    }

    #[test]
    fn stale_read_is_not_linearizable() {
        let stale = [
            call(write(1), 0, 1),
            call(write(2), 2, 3),
            call(read(1), 4, 5),
        ];
        check_linearizable(&stale).unwrap_err();
        let lost = [call(write(1), 0, 1), call(KvOperation::Read(None), 2, 3)];
        check_linearizable(&lost).unwrap_err();
        let non_monotonic = [
            call(write(1), 0, 1),
            call(write(2), 2, 9),
            call(read(2), 3, 4),
            call(read(1), 5, 6),
        ];
        check_linearizable(&non_monotonic).unwrap_err();
        let never_written = [call(read(3), 0, 1)];
        check_linearizable(&never_written).unwrap_err();
    }

    #[test]
    fn unacknowledged_write_may_apply_late_or_never() {
        let history = |operation, begun, ended| {
            [
                call(write(1), 0, 1),
                call(write(2), 2, None),
                call(read(1), 3, 4),
                call(operation, begun, ended),
            ]
        };
        assert!(check_linearizable(&history(read(2), 5, 6)).is_ok());
        assert!(check_linearizable(&history(read(1), 5, 6)).is_ok());
        assert!(check_linearizable(&history(read(2), 0, 1)).is_err());
    }

    /// Generates valid histories from a simulated register, then appends a stale read to each.
    #[test]
    fn checker_finds_stale_read_in_random_history() {
        for seed in 0..20 {
            println!("seed {seed}");
            let mut rng = Pcg64::seed_from_u64(seed);
            let mut history = Vec::new();
            let mut value = None::<u64>;
            let mut overwritten = Vec::new();
            for step in 1..400 {
                // Each call overlaps up to four calls on either side.
                let at = step * 10;
                let begun = at - rng.random_range(1..40).min(at);
                let ended = at + rng.random_range(1..40);
                if rng.random_bool(0.5) {
                    overwritten.extend(value.replace(step));
                    let is_known = rng.random_bool(0.9);
                    history.push(call(write(step), begun, is_known.then_some(ended)));
                } else {
                    let value = value.map(|value| value.to_string());
                    history.push(call(KvOperation::Read(value), begun, ended));
                }
            }
            check_linearizable(&history).unwrap();
            // This value has been overwritten and is never written again.
            let stale = overwritten[rng.random_range(0..overwritten.len())];
            history.push(call(read(stale), 5_000, 5_001));
            check_linearizable(&history).unwrap_err();
        }
    }
}
