//! A writer for the standard streams that never blocks or panics.
//!
//! Writing to a terminal, pipe or disk can block or fail, and `println!` panics on failure. This
//! writer hands lines to a background thread instead. Lines that can't be written are dropped and
//! counted in a metric.
//!
//! We don't use `tracing-appender` because it doesn't count failed writes. Also, if its queue is
//! full at exit, it prints to a standard stream, which will block if that stream is the pipe that
//! filled up.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use phalanx_admin::LOG_LINES_LOST;

/// The maximum number of queued lines.
const QUEUE_LEN_MAX: usize = 4_096;
/// How often `finish` checks whether the queue has drained.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How many times `finish` polls before giving up, which adds up to two seconds.
const FLUSH_POLLS_MAX: usize = 200;

/// A handle to a standard stream. Clones share the same queue.
#[derive(Clone, Debug)]
pub(crate) struct NonBlockingWriter {
    queue: SyncSender<Vec<u8>>,
    /// How many writes are still outstanding.
    pending: Arc<AtomicUsize>,
}

impl NonBlockingWriter {
    pub(crate) fn new(mut stream: impl Write + Send + 'static) -> Self {
        let (sender, texts) = sync_channel::<Vec<u8>>(QUEUE_LEN_MAX);
        let pending = Arc::new(AtomicUsize::new(0));
        let left = Arc::clone(&pending);
        thread::spawn(move || {
            for text in texts {
                let written = stream.write_all(&text).and_then(|()| stream.flush());
                if written.is_err() {
                    LOG_LINES_LOST.fetch_add(1, Ordering::Relaxed);
                }
                left.fetch_sub(1, Ordering::Relaxed);
            }
        });
        Self {
            queue: sender,
            pending,
        }
    }

    pub(crate) fn write_line(&self, text: impl Display) {
        self.send(format!("{text}\n").into_bytes());
    }

    /// Waits up to two seconds for pending output to be written. Call this just before exiting.
    pub(crate) fn finish(&self) {
        for _ in 0..FLUSH_POLLS_MAX {
            if self.pending.load(Ordering::Relaxed) == 0 {
                return;
            }
            thread::sleep(FLUSH_POLL_INTERVAL);
        }
    }

    fn send(&self, text: Vec<u8>) {
        self.pending.fetch_add(1, Ordering::Relaxed);
        if self.queue.try_send(text).is_err() {
            self.pending.fetch_sub(1, Ordering::Relaxed);
            LOG_LINES_LOST.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Write for NonBlockingWriter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.send(text.to_vec());
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use super::*;

    /// A stream that completes one write each time the test releases it.
    struct GatedWriter(Receiver<()>, std::sync::mpsc::Sender<Vec<u8>>);

    impl Write for GatedWriter {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            self.0.recv().map_err(io::Error::other)?;
            self.1.send(text.to_vec()).unwrap();
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn log_writer_drops_lines_instead_of_blocking() {
        let lost = || LOG_LINES_LOST.load(Ordering::Relaxed);
        let (release, gate) = channel();
        let (sink, written) = channel();
        let writer = NonBlockingWriter::new(GatedWriter(gate, sink));
        for line in 0..QUEUE_LEN_MAX + 10 {
            writer.write_line(line);
        }
        // The thread may already have taken one line off the queue.
        assert!(
            (9..=10).contains(&lost()),
            "expected 9 or 10 lost lines, got {}",
            lost()
        );
        release.send(()).unwrap();
        release.send(()).unwrap();
        let lines: Vec<_> = written.iter().take(2).collect();
        assert_eq!(lines, [b"0\n", b"1\n"]);
        let before = lost();
        // From here on, every write fails.
        drop(release);
        // Each call gives up after two seconds, and a busy machine may starve the thread for
        // longer.
        for _ in 0..30 {
            writer.finish();
        }
        assert!(lost() >= before + QUEUE_LEN_MAX as u64 - 2);
    }
}
