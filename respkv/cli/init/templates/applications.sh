#!/bin/sh
# Connects this host's applications or its Prometheus to the respkv nodes. Run it as root.
set -eu
cd "$(dirname "$0")"

@FUNCTIONS@
# check_ports NEW INSTALLED RIVAL RIVAL_FILE: fail unless a proxy can have its ports. The unit RIVAL is
# the other kind of proxy. Sets $new_config to NEW, or to nothing if an edited file will stay.
check_ports() {
    [ -e "$1" ] || fail "in cluster mode, clients connect to the nodes"
    if is_edited "$2"; then
        new_config= advice="Change that port in $2"
    else
        new_config=$1 advice="Run respkv init --proxy-port 6380, and copy this folder again"
    fi
    for port in $(proxy_ports "${new_config:-$2}"); do
        ! ports /etc/respkv/settings.conf /etc/respkv/respkv.conf | grep -qx "$port" ||
            fail "the respkv node on this host needs port $port. $advice"
        if proxy_ports "$4" | grep -qx "$port"; then
            ! { systemctl is-enabled -q "$3" || systemctl is-active -q "$3"; } ||
                fail "$3 has port $port here. To replace it, first run: systemctl disable --now $3"
        fi
        proxy_ports "$2" | grep -qx "$port" || ! is_listening "$port" '(0100007F|0+)' ||
            fail "port $port is in use. $advice"
    done
}

case ${1-} in
proxy)
    check_ports respkv-proxy.service "$proxy_unit" haproxy /etc/haproxy/haproxy.cfg
    find_program
    "$program" proxy --help > /dev/null 2>&1 || fail "$program has no proxy: install respkv 0.10.0 or later"
    claim /etc/respkv-proxy ca.crt ${new_config:+$new_config=../systemd/system/$new_config} ||
        fail "this host's proxy serves another deployment. To replace that, run: systemctl stop \
respkv-proxy; rm -r /etc/respkv-proxy. To serve both, install this folder's unit under another name, \
with another port and CA file"
    install -d -m 755 /etc/respkv-proxy
    put 644 root /etc/respkv-proxy/ca.crt < ca.crt
    old_port=$(proxy_ports "$proxy_unit")
    put_unit respkv-proxy.service
    port=$(proxy_ports "$proxy_unit")
    # A restart closes all clients, and new nodes or certificates need none.
    [ "$port" = "$old_port" ] && action=start || action=restart
    systemctl daemon-reload
    systemctl enable respkv-proxy
    systemctl $action respkv-proxy
    tries=0
    until RESPKV_TLS_PORT=0 "$program" healthcheck --host 127.0.0.1 --port "${port:-6379}" --password= > /dev/null 2>&1; do
        [ $((tries += 1)) -lt 15 ] ||
            fail "the proxy is installed, but no node serves through it yet. See: journalctl -u respkv-proxy"
        sleep 1
    done
    echo "The proxy serves 127.0.0.1:${port:-6379}. If it ran before, changed options need: systemctl restart respkv-proxy"
    ;;
haproxy)
    check_ports haproxy.cfg /etc/haproxy/haproxy.cfg respkv-proxy "$proxy_unit"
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
    echo "usage: sh setup.sh proxy | haproxy | prometheus" >&2
    exit 2
    ;;
esac
sync -f /etc/ "$memory" # also the new directories
