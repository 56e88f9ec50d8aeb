#!/bin/sh
# Runs a member of etcd as a broker of kafka.rs. The arguments are the published ports of all brokers:
#
#     {"config": {"command": "exec etcd.sh 7000,7001 7010,7011 7020,7021",
#                 "ports": [[7000, 7001], [7010, 7011], [7020, 7021]]}}
#
# The first port of a pair is for clients, and the second for peers. Every machine forwards them, so the addresses of a
# member never change. Neither port has authentication.
set -eu
id=0 members=
for pair; do
    members=$members,$id=http://127.0.0.1:${pair#*,}
    id=$((id + 1))
done
shift "$BROKER"
exec etcd --name="$BROKER" --data-dir=data/etcd --initial-cluster="${members#,}" --pre-vote \
    --listen-client-urls="http://${LISTEN_IP:=0.0.0.0}:$PORT0" --advertise-client-urls="http://127.0.0.1:${1%,*}" \
    --listen-peer-urls="http://$LISTEN_IP:$PORT1" --initial-advertise-peer-urls="http://127.0.0.1:${1#*,}"
