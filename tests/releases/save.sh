#!/usr/bin/env bash
# Saves one of each kind of file that a release's commands write, and some that users write themselves.
# `tests/it/cli/saved_files.rs` checks that the current binary still opens them, so never edit or
# regenerate an existing directory.
#
#   faketime 2025-01-01 tests/releases/save.sh BINARY tests/releases/VERSION
#
# Backdating the certificates keeps them valid on machines whose clocks are behind.
set -euo pipefail
phalanx=$(realpath "${1:?expected the path to the release binary}")
mkdir "${2:?expected the directory to create}"
cd "$2"
# The maximum lifetime. Development certificates last a year at most, so no test may rely on their dates.
days=(--days 36500)

echo 'not a secret' >password
"$phalanx" certs ca . --name 'Saved CA' --key-password-file password "${days[@]}"
"$phalanx" certs dev .
issue() {
    "$phalanx" certs node . --ca ca.pem --ca-key-password-file password "${days[@]}" --installed-in . \
        --contact 127.0.0.1:26502 --contact 127.0.0.1:26512 "$@"
}
issue --id 0,1 --settings yaml
issue --id 2 --settings env
issue --id east --settings yaml
issue --id west --settings env
# Punctuation in a common name is escaped with brackets, so this rule both starts and ends with one.
name='(Zürich) {memberId}.example (east)'
issue --id 3 --cn "$name" --settings yaml
issue --id 4 --cn "$name" --settings env

# Node 1 stays revoked, while node 2's revocation is undone by commenting out its entry.
"$phalanx" certs revoke node1.pem --to revoked.txt
"$phalanx" certs revoke node2.pem --to revoked.txt
sed -i '/CN=node-2/s/^/# /' revoked.txt

# An isolated node can never join, so this scenario will keep failing the same way in every release.
cat >failing.yaml <<'END'
nodes: {count: 4, tls: true, config: {zeebe.broker.cluster.membership.probeInterval: 2s}}
timeline:
  - {at: 0s, isolate: n3}
  - {at: 5s, pause: n1, for: 1s}
expect:
  eventually:
    - {within: 20s, views: truth}
END
"$phalanx" simulate failing.yaml || [ $? = 1 ]
rm failing.yaml
test -s failing-seed-1-shrunk.yaml

# Windows PowerShell saves text as UTF-16 with a byte order mark and CRLF.
as_utf16() { printf '\xff\xfe'; sed 's/$/\r/' | iconv -f UTF-8 -t UTF-16LE; }
as_utf16 <revoked.txt >windows-revoked.txt
as_utf16 >windows.yaml <<'END'
zeebe.broker.cluster:
  clusterName: Zürich
  membership:
    gossipInterval: PT0.5S
    failureTimeout: PT1M30S
  metadata:
    rack: r1
    dsn: jdbc:sqlserver://db;databaseName=shop
---
END
"$phalanx" config check --config windows.yaml --settings-only

# Explicit list elements are taken literally, even if they look like lists themselves.
cat >lists.yaml <<'END'
zeebe.broker.cluster.metadata: ["dsn=db;name=shop", "tags=a,b=c"]
END
"$phalanx" config check --config lists.yaml --settings-only
cat >lists.env <<'END'
ZEEBE_BROKER_CLUSTER_METADATA_0_=dsn=db;name=shop
ZEEBE_BROKER_CLUSTER_METADATA_1_=tags=a,b=c
END
mapfile -t variables <lists.env
env "${variables[@]}" "$phalanx" config check --settings-only

cat >reachability.yaml <<'END'
duration: PT1M
nodes: {count: 5}
timeline:
  - {at: 10s, partition: [n1..n4, n5], for: PT30S}
expect:
  always:
    - {reachability: {who: n1..n4, as: connected}, from: 5s}
  eventually:
    - {within: 25s, reachability: {who: n5, as: cut_off}}
END
"$phalanx" simulate reachability.yaml
