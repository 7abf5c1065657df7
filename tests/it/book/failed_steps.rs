//! Runs the book's recipes with a step that fails, and checks what survives.

use super::commands::run_page;
use super::page::MarkdownPage;

const RESTART: &str = "docs/howto/rolling-restart.md";
const ROTATION: &str = "docs/howto/rotate-certificates.md";

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_cannot_be_repeated_while_broker_is_down() {
    Walkthrough::new(RESTART)
        .shell("echo 'mistyped: [' >> nodes/node1.yaml")
        .paste_failing("restart()", "timed out")
        .expect_alive(&[0, 2])
        // Broker 0 wouldn't return either if a second attempt stopped it.
        .shell("echo 'mistyped: [' >> nodes/node0.yaml")
        .paste_failing("restart()", "timed out")
        .expect_alive(&[0, 2])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_with_mistyped_setting_stops_one_broker() {
    Walkthrough::new(RESTART)
        .shell("export ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT=30x")
        .paste_failing("restart()", "timed out")
        .expect_alive(&[1, 2])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_stops_nothing_while_broker_is_cut_off() {
    Walkthrough::new(RESTART)
        // As the only broker with TLS, broker 2 is ready but can't reach its peers.
        .shell("phalanx leave --admin :9620")
        .shell("export ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED=true")
        .shell("ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=true start 2")
        .expect_alive(&[2])
        // Broker 0 wouldn't return if the rollout stopped it.
        .shell("echo 'mistyped: [' >> nodes/node0.yaml")
        .paste_failing("restart()", "timed out")
        .expect_alive(&[0, 1])
        .run();
}

/// Nothing listens at the advertised address, and only Linux routes it to loopback by default.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_halts_at_unreachable_broker_and_can_be_repeated() {
    Walkthrough::new(RESTART)
        .shell("export ZEEBE_BROKER_NETWORK_ADVERTISEDHOST=127.0.0.99")
        // Broker 1 wouldn't return if the rollout stopped it.
        .shell("cp nodes/node1.yaml .; echo 'mistyped: [' >> nodes/node1.yaml")
        .paste_failing("restart()", "1 -> 0: ")
        .expect_alive(&[1, 2])
        .shell("mv node1.yaml nodes; unset ZEEBE_BROKER_NETWORK_ADVERTISEDHOST")
        .shell("phalanx leave --admin :9600; start 0")
        .paste("restart()")
        .shell("phalanx doctor --admin :9600")
        .run();
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_rolls_out_fix_for_unreachable_broker() {
    Walkthrough::new(RESTART)
        .shell("phalanx leave --admin :9620")
        .shell("ZEEBE_BROKER_NETWORK_ADVERTISEDHOST=127.0.0.99 start 2")
        .paste("restart()")
        .shell("phalanx doctor --admin :9600")
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_finishes_in_cluster_too_large_for_doctor() {
    Walkthrough::new(RESTART)
        .start_gateways(130)
        .paste("restart()")
        .expect_output("at most 128 members")
        .expect_alive(&[0, 1, 2])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn rolling_restart_finishes_if_doctor_runs_out_of_time() {
    Walkthrough::new(RESTART)
        // Keep the paused gateways from being declared dead.
        .shell("export ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT=5m")
        .paste("restart()")
        // Broker 1 dials the gateways before broker 0, and twelve timeouts use up all of its time.
        .start_gateways(12)
        .shell("kill -STOP $(cat gateways.pid)")
        .shell("restart 0")
        .shell("phalanx doctor --admin :9610 || true")
        .expect_output("1 -> 0: not tested")
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn tls_rollout_needs_every_key_and_broker() {
    Walkthrough::new(RESTART)
        .shell("mv nodes/node1.key .")
        .paste_failing("JOINRETRYREFUSED", "node1.key")
        .expect_alive(&[0, 1, 2])
        .shell("mv node1.key nodes; phalanx leave --admin :9610")
        .paste_failing("JOINRETRYREFUSED", "no response")
        .expect_alive(&[0, 2])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn halted_tls_rollout_can_be_rolled_back() {
    Walkthrough::new(RESTART)
        // Without the CA, each chain file is valid on its own but trusts no peer.
        .shell("for file in nodes/*.pem; do sed '/^-----END/q' $file > leaf; mv leaf $file; done")
        .paste_failing("JOINRETRYREFUSED", "timed out")
        .shell("export ZEEBE_BROKER_NETWORK_SECURITY_ENABLED=false; switch_tls 2 1 0")
        .expect_alive(&[0, 1, 2])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn retirement_keeps_broker_after_failed_restart() {
    Walkthrough::new(RESTART)
        .paste("restart()")
        .paste("issue 3")
        .paste("check()")
        .shell("echo 'mistyped: [' >> nodes/node0.yaml")
        .paste_failing("VOTERS=0,1,3", "timed out")
        .expect_alive(&[1, 2, 3])
        .run();
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn ca_rotation_keeps_files_after_failed_step() {
    for missing in ["next/ca.key", "authority/ca.pem"] {
        Walkthrough::new(ROTATION)
            .paste("certs ca next")
            .shell(&format!("cp -R nodes before; rm {missing}"))
            .paste_failing("certs node new", missing)
            .shell("for file in before/*; do cmp $file nodes/$(basename $file); done")
            // Even a reader who overlooks the error must be left with usable files.
            .paste_failing("cp new/node*", "")
            .shell("for n in 0 1 2; do phalanx config check --config nodes/node$n.yaml; done")
            .expect_alive(&[0, 1, 2])
            .run();
    }
}

#[test]
#[ignore = "slow; run by `.ci/run book`"]
fn revocation_fails_if_nodes_read_other_token_files() {
    Walkthrough::new(ROTATION)
        .shell("export PHALANX_ADMIN_TOKEN_FILE=$PWD/admin-token; mkdir elsewhere; cd elsewhere")
        .paste_failing("> admin-token", "was rejected")
        .run();
}

/// A selection of one page's blocks, interleaved with the test's own commands.
struct Walkthrough {
    page: MarkdownPage,
    markdown: String,
}

impl Walkthrough {
    /// Begins with the block that starts the page's cluster.
    fn new(file: &str) -> Self {
        let empty = Self {
            page: MarkdownPage::open(file),
            markdown: String::new(),
        };
        empty.paste("phalanx broker")
    }

    /// Adds commands that must succeed.
    fn shell(mut self, commands: &str) -> Self {
        self.markdown += &format!("```sh\n{commands}\n```\n");
        self
    }

    /// Adds the first block that contains `marker`. Its commands must succeed.
    fn paste(self, marker: &str) -> Self {
        let block = self.block(marker);
        self.shell(&block)
    }

    /// Like `paste`, but the commands may fail, and must print `error`.
    fn paste_failing(self, marker: &str, error: &str) -> Self {
        let block = self.block(marker);
        self.shell(&format!("{{\n{block}\n}} || true"))
            .expect_output(error)
    }

    /// Adds gateways to the cluster, and lists their process ids in `gateways.pid`.
    fn start_gateways(self, count: usize) -> Self {
        // `nice` keeps a large cluster from starving other tests.
        self.shell(&format!(
            "for n in $(seq {count}); do
               nice phalanx gateway --id app-$n --bind 127.0.0.1:0 --join 127.0.0.1:26502 \
                 --management-port -1 2>> gateways.log &
               echo $! >> gateways.pid
             done
             phalanx members --admin :9610 --until $(seq -s , -f app-%g=alive {count})"
        ))
    }

    /// Checks that the previous step printed `text`.
    fn expect_output(mut self, text: &str) -> Self {
        self.markdown += &format!("```console\n…\n…{text}…\n…\n```\n");
        self
    }

    /// Checks that the brokers are running and see each other.
    fn expect_alive(self, brokers: &[u16]) -> Self {
        let states: Vec<_> = brokers.iter().map(|id| format!("{id}=alive")).collect();
        let states = states.join(",");
        brokers.iter().fold(self, |walkthrough, id| {
            let port = 9600 + 10 * id;
            walkthrough.shell(&format!("phalanx members --admin :{port} --until {states}"))
        })
    }

    /// Returns a block's commands, shortening the wait for a broker that will never return.
    fn block(&self, marker: &str) -> String {
        let blocks = self.page.blocks();
        let mut texts = blocks.iter().map(|block| block.lines.join("\n"));
        let text = texts.find(|text| text.contains(marker));
        text.unwrap_or_else(|| panic!("{} should have a block with {marker:?}", self.page.file))
            .replace("--until $n", "--within 20s --until $n")
    }

    fn run(self) {
        let page = MarkdownPage {
            file: format!("walkthrough of {}", self.page.file),
            text: self.markdown,
        };
        for shell in ["bash", "zsh"] {
            run_page(&page, shell);
        }
    }
}
