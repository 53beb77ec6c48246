identity=@IDENTITY@ # of this deployment
memory=/var/lib/respkv-setup
proxy_unit=/etc/systemd/system/respkv-proxy.service

fail() { echo "$*" >&2; exit 1; }

# is_edited PATH: has somebody edited that file on this host? A private copy of the last version tells.
is_edited() { [ -e "$1" ] && ! cmp -s "$1" "$memory$1"; }

# put MODE GROUP PATH: write the input to PATH, unless somebody has edited that file on this host.
put() {
    last=$memory$3
    (umask 077; mkdir -p "${last%/*}"; cat > "$last.new")
    if is_edited "$3" && ! cmp -s "$3" "$last.new"; then
        echo "kept $3, which was edited here: merge $last.new into it, or delete it and run this again"
    else
        cmp -s "$3" "$last.new" || install -m "$1" -g "$2" "$last.new" "$3"
        mv "$last.new" "$last"
        sync "$3" "${3%/*}" "$last" "${last%/*}"
    fi
}

# find_program: set $program to the respkv that the units run.
find_program() {
    [ "$(id -u)" = 0 ] || fail "run this script as root"
    program=/opt/respkv/bin/respkv
    [ -x "$program" ] || program=$(command -v respkv) || fail "install respkv into /opt/respkv first"
    real_program=$(readlink -f "$program")
    for file in "$real_program" "$(readlink -f "${real_program%/*}/python")"; do
        case $file in /home/* | /root/* | /tmp/*)
            fail "the service's sandbox hides $file: install Python under /opt, and with it respkv into a \
new /opt/respkv" ;;
        esac
    done
}

# put_unit FILE: install a unit of this folder, which then runs $program.
put_unit() {
    text=$(sed "s|/opt/respkv/bin/respkv|$program|" "$1")
    printf '%s\n' "$text" | put 644 root "/etc/systemd/system/$1"
}

# claim DIRECTORY FILE[=NAME_THERE]...: record that the directory is this deployment's. Fails if it
# is another's, and one of the files would replace a different one. A directory that 0.7.0 has set
# up has no record, and counts as this deployment's if one of the files is the same.
claim() {
    directory=$1 record=$memory$1/deployment same= other=
    shift
    for file; do
        there=$directory/${file#*=}
        if cmp -s "${file%=*}" "$there"; then same=yes; elif [ -e "$there" ]; then other=yes; fi
    done
    if [ -s "$record" ]; then
        [ "$(cat "$record")" = "$identity" ] && same=yes || same=
    fi
    [ -z "$other" ] || [ -n "$same" ] || return 1
    (umask 077; mkdir -p "${record%/*}"; echo "$identity" > "$record")
}

# option NAME FILE...: print the last value of a node's option.
option() {
    name=$1
    shift
    cat "$@" 2> /dev/null | tr -d '\r' | sed -n "s/^ *$name  *//p" | tail -n 1
}

# ports FILE...: print the ports of a node with these files, if it also listens on 127.0.0.1.
ports() {
    option bind "$@" | grep -Eq '\*|0\.0\.0\.0|127\.0\.0\.1' || return 0
    tls=$(option tls-port "$@") peer=$(option cluster-port "$@")
    [ "${peer:-0}" != 0 ] || peer=$((${tls:-6379} + 10000))
    printf '%s\n' $tls $peer $(option port "$@") $(option http-port "$@") | grep -vx 0
}

# proxy_ports FILE: print the local ports in a configuration of HAProxy, or in the unit of respkv proxy.
proxy_ports() {
    sed -En -e 's/^\s*bind\s+(127\.0\.0\.1|0\.0\.0\.0|\*)?:([0-9]+).*/\2/p' \
        -e 's/^ExecStart=.* --port[ =]([0-9]+).*/\1/p' "$1" 2> /dev/null || :
}

# is_listening PORT ADDRESS: does a program listen there? ADDRESS is a pattern for /proc/net/tcp.
is_listening() { grep -Eqs "^ *[0-9]+: $2:$(printf %04X "$1") [0:]+ 0A " /proc/net/tcp /proc/net/tcp6; }
