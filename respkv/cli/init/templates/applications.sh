#!/bin/sh
# Connects this host's HAProxy or Prometheus to the respkv nodes. Run it as root.
set -eu
cd "$(dirname "$0")"

@PUT@
case ${1-} in
haproxy)
    [ -e haproxy.cfg ] || { echo "in cluster mode, clients connect to the nodes" >&2; exit 1; }
    if [ ! -d /etc/haproxy ]; then
        apt-get update
        apt-get install -y haproxy
        rm /etc/haproxy/haproxy.cfg # the package's example
    fi
    put 644 root /etc/haproxy/respkv-ca.crt < ca.crt
    put 644 root /etc/haproxy/haproxy.cfg < haproxy.cfg
    grep -q respkv /etc/haproxy/haproxy.cfg # stop if the file was kept, and is not merged yet
    systemctl reload-or-restart haproxy
    ;;
prometheus)
    install -d -m 750 -g prometheus /etc/prometheus/respkv
    for file in ca.crt password alerts.yml; do
        put 640 prometheus "/etc/prometheus/respkv/$file" < "$file"
    done
    echo "Merge $PWD/prometheus.yml into the configuration of Prometheus, and reload it."
    ;;
*)
    echo "usage: sh setup.sh haproxy | prometheus" >&2
    exit 2
    ;;
esac
