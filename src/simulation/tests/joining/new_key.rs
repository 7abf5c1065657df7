//! Tests restarting a member with a new key when no identity rule ties the key to its id.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::tests::{secs, seeds};
use crate::{CertValidity, CertificateAuthority, NodeCertificate, TranscriptEntry, for_each_seed};
use phalanx_trust::Credentials;

const IDS: [&str; 3] = ["1", "2", "3"];
const DOWNTIME: Duration = secs(2);

#[ignore = "takes seconds without --release"]
#[test]
fn restart_with_new_key_rejoins_without_warnings() {
    for is_graceful in [true, false] {
        for_each_seed(seeds(1..=10), async |network| {
            let run = network.transcript();
            let validity = CertValidity::lasting(run.start() - secs(3_600), secs(365 * 86_400));
            let mut authority = CertificateAuthority::new(run.seed(), "pods", validity);
            let mut start = |id: &str| {
                let NodeCertificate { chain, key } = authority.issue(id, validity, &[id]);
                network.spawn(
                    id,
                    network
                        .node(id)
                        .credentials(Credentials::pem(chain, key.as_str()))
                        .start(),
                )
            };
            let mut nodes = Vec::new();
            for id in IDS {
                nodes.push(start(id).await??);
            }
            sleep(secs(10)).await;
            let old = nodes.pop().ok_or("expected three nodes")?;
            if is_graceful {
                old.leave(secs(5)).await;
            } else {
                network.crash("3");
            }
            sleep(DOWNTIME).await;

            let before = network.transcript().entries().len();
            nodes.push(start("3").await??);
            for node in &nodes {
                timeout(secs(1), node.wait_until(|live| live.len() == IDS.len())).await??;
            }
            sleep(secs(30)).await;
            let run = network.transcript();
            let warnings = run.entries()[before..].iter().filter(|entry| {
                matches!(entry, TranscriptEntry::Log { text, .. } if text.starts_with("WARN") || text.starts_with("ERROR"))
            });
            assert_eq!(warnings.count(), 0, "{run}");
            Ok(())
        });
    }
}
