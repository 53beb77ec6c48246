#!/bin/sh
# Connects this host's HAProxy or Prometheus to the respkv nodes. Run it as root.
set -eu
cd "$(dirname "$0")"

@FUNCTIONS@
case ${1-} in
haproxy)
    [ -e haproxy.cfg ] || fail "in cluster mode, clients connect to the nodes"
    if is_edited /etc/haproxy/haproxy.cfg; then
        new_config= advice="Change that port in /etc/haproxy/haproxy.cfg"
    else
        new_config=haproxy.cfg advice="Run respkv init --proxy-port 6380, and copy this folder again"
    fi
    for port in $(proxy_ports "${new_config:-/etc/haproxy/haproxy.cfg}"); do
        ! ports /etc/respkv/settings.conf /etc/respkv/respkv.conf | grep -qx "$port" ||
            fail "the respkv node on this host needs port $port. $advice"
        proxy_ports /etc/haproxy/haproxy.cfg | grep -qx "$port" || ! is_listening "$port" '(0100007F|0+)' ||
            fail "port $port is in use. $advice"
    done
    claim /etc/haproxy ca.crt=respkv-ca.crt $new_config ||
        fail "this host's HAProxy serves another deployment. To replace that, delete haproxy.cfg and \
respkv-ca.crt in /etc/haproxy. To serve both, add this folder's 'listen' and 'peers' sections to its \
configuration, with other names, addresses and CA file"
    if [ ! -d /etc/haproxy ]; then
        apt-get update
        apt-get install -y haproxy
        rm /etc/haproxy/haproxy.cfg # the package's example
    fi
    action=reload-or-restart
    # A process without this limit would keep its clients for good, and run no checks for them.
    [ -z "$new_config" ] || grep -qs hard-stop-after /etc/haproxy/haproxy.cfg || action=restart
    put 644 root /etc/haproxy/respkv-ca.crt < ca.crt
    put 644 root /etc/haproxy/haproxy.cfg < haproxy.cfg
    grep -q respkv /etc/haproxy/haproxy.cfg # stop if the file was kept, and is not merged yet
    systemctl $action haproxy
    ;;
prometheus)
    claim @CREDENTIALS@ ca.crt password ||
        fail "@CREDENTIALS@ has the credentials of another deployment. Run respkv init --name with \
another name, and copy this folder again"
    install -d -m 750 -g prometheus /etc/prometheus/respkv @CREDENTIALS@
    put 640 prometheus /etc/prometheus/respkv/alerts.yml < alerts.yml
    for file in ca.crt password; do
        put 640 prometheus "@CREDENTIALS@/$file" < "$file"
    done
    echo "Merge $PWD/prometheus.yml into the configuration of Prometheus, and reload it."
    ;;
*)
    echo "usage: sh setup.sh haproxy | prometheus" >&2
    exit 2
    ;;
esac
sync -f /etc/ "$memory" # also the new directories
