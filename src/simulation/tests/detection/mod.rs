//! Tests of failure detection on slow, broken and filtered links.

mod blocked_udp;
mod broken_links;
mod detection_time;
mod slow_links;
mod suspension;
