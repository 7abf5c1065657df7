//! Commands that read settings, certificates and scenarios without a running node.

use std::fs;

use anyhow::Result;
use phalanx_test_support::TestCa;

use crate::meter::{Meter, list};

const TLS: &str = "zeebe.broker.network.security:
  enabled: true
  certificateChainPath: nodes/node0.pem
  privateKeyPath: nodes/node0.key
";

pub(crate) async fn measure(meter: &mut Meter, scale: usize) -> Result<()> {
    meter.run("certs ca ca").await?;
    meter.run("certs node nodes --ca ca/ca.pem --id 0").await?;
    settings(meter, scale).await?;
    issuing(meter, scale).await?;
    trust_files(meter, scale).await?;
    scenarios(meter, scale).await
}

async fn settings(meter: &mut Meter, scale: usize) -> Result<()> {
    let sequence = |key: &str, count, element: fn(usize) -> String| {
        let elements = list(count, "", |n| format!("    - {}\n", element(n)));
        (count, format!("{TLS}zeebe.broker:\n  {key}:\n{elements}"))
    };
    let lines = |count, line: fn(usize) -> String| (count, list(count, "\n", line));
    let files = [
        (
            "contact points",
            sequence("cluster.initialContactPoints", 93 * scale, |n| {
                format!("127.3.{}.{}:26502", n / 200, n % 200 + 1)
            }),
        ),
        (
            "metadata",
            sequence("cluster.metadata", 23 * scale, |n| {
                format!("label.example.org/{n}={n:0170}")
            }),
        ),
        (
            "common names",
            sequence(
                "network.security.peerIdentity.commonName",
                21 * scale,
                |n| format!("'(team{n}|node)-{{memberId}}'"),
            ),
        ),
        (
            "DNS rules",
            sequence(
                "network.security.peerIdentity.dns",
                23 * scale,
                |n| match n {
                    0 => "localhost".to_owned(),
                    _ => format!("host-{n}.example.org"),
                },
            ),
        ),
        (
            "misspelt keys",
            lines(83 * scale, |n| {
                format!("zeebe.broker.cluster.probe{n}Interval: 1s")
            }),
        ),
        (
            "other programs' keys",
            lines(113 * scale, |n| {
                format!("app{}.part{n}: {{size: {n}, tags: [a, b]}}", n % 17)
            }),
        ),
    ];
    for (name, (size, text)) in files {
        meter.write("config.yaml", text)?;
        for command in ["config check", "config show"] {
            let args = format!("{command} --config config.yaml");
            meter
                .command(&format!("{command}: {name}"), size, &args)
                .await?;
        }
    }
    Ok(())
}

async fn issuing(meter: &mut Meter, scale: usize) -> Result<()> {
    let size = 9 * scale;
    let args = format!("certs dev out --nodes {size}");
    meter.command("certs dev: nodes", size, &args).await?;
    let size = 47 * scale;
    let issue = "certs node out --ca ca/ca.pem";
    let ids = list(size, ",", |n| match n % 3 {
        0 => format!("{}", n / 3),
        _ => format!("gateway-{n}"),
    });
    for settings in ["yaml", "env"] {
        let args = format!("{issue} --id {ids} --contact seed:26502 --settings {settings}");
        meter
            .command(
                &format!("certs node --settings {settings}: ids"),
                size,
                &args,
            )
            .await?;
    }
    let contacts = list(size, " ", |n| format!("--contact seed-{n}:26502"));
    let args = format!("{issue} --id 0,1,2 {contacts}");
    meter
        .command("certs node: contact points", size, &args)
        .await?;
    let size = 17 * scale;
    let hosts = list(size, " ", |n| format!("--host h{n}.example"));
    meter
        .command(
            "certs node: hosts",
            size,
            &format!("{issue} --id 0 {hosts}"),
        )
        .await
}

async fn trust_files(meter: &mut Meter, scale: usize) -> Result<()> {
    let size = 137 * scale;
    let root = TestCa::new("root");
    let with_key = |name: &str, n: usize| TestCa::with_key(name, &n.to_be_bytes()).pem();
    let bundles = [
        (
            "roots",
            list(size, "", |n| with_key(&format!("root {n}"), n)),
        ),
        (
            "roots with one name",
            list(size, "", |n| with_key("renewed", n)),
        ),
        (
            "intermediates",
            list(size, "", |n| root.intermediate(&format!("team {n}")).pem()),
        ),
    ];
    meter.write(
        "config.yaml",
        format!("{TLS}  trustedCertificatesPath: bundle.pem"),
    )?;
    let chain = fs::read_to_string(meter.path("nodes/node0.pem"))?;
    for (name, bundle) in bundles {
        meter.write("bundle.pem", &bundle)?;
        meter.write("chain.pem", format!("{chain}{bundle}"))?;
        for (command, args) in [
            ("config check", "--config config.yaml"),
            ("certs inspect", "chain.pem"),
        ] {
            meter
                .command(
                    &format!("{command}: {name}"),
                    size,
                    &format!("{command} {args}"),
                )
                .await?;
        }
    }

    let size = 2_900 * scale;
    let revoked = list(size, "", |n| format!("# laptop {n}\n{:064x}\n", n * 7_919));
    meter.write("revoked.txt", revoked)?;
    meter.write(
        "config.yaml",
        format!("{TLS}  revokedCertificatesPath: revoked.txt"),
    )?;
    for (command, args) in [
        ("config check", "--config config.yaml"),
        (
            "certs inspect",
            "nodes/node0.pem --chain nodes/node0.pem --key nodes/node0.key --revoked revoked.txt",
        ),
        ("certs revoke", "nodes/node0.pem --to revoked.txt"),
    ] {
        meter
            .command(
                &format!("{command}: revoked keys"),
                size,
                &format!("{command} {args}"),
            )
            .await?;
    }
    Ok(())
}

async fn scenarios(meter: &mut Meter, scale: usize) -> Result<()> {
    let scenario = |nodes: usize, timeline: &str| {
        format!(
            "nodes: {{count: {nodes}}}\ntimeline: [{timeline}]\nexpect: {{only_invariants: true}}\n"
        )
    };
    let size = 43 * scale;
    let pause = |n| {
        format!(
            "{{id: p{n}, at: {}s, pause: n{}, for: 2s}}",
            10 + 7 * n,
            n % 4 + 1
        )
    };
    let pauses = list(size, ", ", pause);
    let repeated = format!("{{at: 10s, isolate: n2, for: 9s, every: 23s, times: {size}}}");
    let chaos = format!("{{at: 10s, chaos: {{mean_gap: 13s, until: {size}m}}}}");
    let checks = list(size, ", ", |n| {
        format!("{{within: 30s, of: p{n}.end, seen: {{who: n1, as: alive}}}}")
    });
    let expecting =
        format!("nodes: {{count: 4}}\ntimeline: [{pauses}]\nexpect: {{eventually: [{checks}]}}\n");
    for (name, text) in [
        ("timeline entries", scenario(4, &pauses)),
        ("repetitions", scenario(4, &repeated)),
        ("minutes of chaos", scenario(4, &chaos)),
        ("expectations", expecting),
    ] {
        meter.write("scenario.yaml", text)?;
        for (command, args) in [("simulate", ""), ("simulate --report", " out")] {
            let args = format!("{command}{args} scenario.yaml --no-shrink");
            meter
                .command(&format!("{command}: {name}"), size, &args)
                .await?;
        }
    }

    let crash = "{at: 10s, crash: n2}";
    let size = 7 * scale;
    meter.write("scenario.yaml", scenario(size, crash))?;
    meter
        .command(
            "simulate: nodes",
            size,
            "simulate scenario.yaml --no-shrink",
        )
        .await?;
    meter.write("scenario.yaml", scenario(3, crash))?;
    let args = format!("simulate scenario.yaml --seeds 1..{size} --report out");
    meter
        .command("simulate --report: seeds", size, &args)
        .await?;

    let size = 130 * scale;
    for n in 0..size {
        fs::create_dir_all(meter.path(&format!("suite/{}", n % 11)))?;
        meter.write(
            &format!("suite/{}/case-{n}.yaml", n % 11),
            scenario(3, crash),
        )?;
    }
    meter
        .command("simulate --check: files", size, "simulate --check suite")
        .await
}
