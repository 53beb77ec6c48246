#!/bin/sh
# Sets up the respkv node on @HOST@. Run it as root, and again whenever this folder has changed.
set -eu
cd "$(dirname "$0")"
runs_backup=@RUNS_BACKUP@ # yes on exactly one host
backup_path=@BACKUP_PATH@

@FUNCTIONS@
find_program
if [ ! -e /etc/systemd/system/respkv.service ]; then # later, the node itself has the ports
    for port in $(ports settings.conf respkv.conf); do
        ! proxy_ports /etc/haproxy/haproxy.cfg | grep -qx "$port" ||
            fail "HAProxy has port $port here: give it another, as with respkv init --proxy-port 6380"
        ! proxy_ports "$proxy_unit" | grep -qx "$port" ||
            fail "respkv proxy has port $port here: give it another, as with respkv init --proxy-port 6380"
        ! is_listening "$port" '[0-9A-F]+' ||
            fail "port $port is in use: stop the program that 'ss -ltnp sport = $port' names"
    done
fi
claim /etc/respkv ca.crt password cluster-secret ||
    fail "this host has the secrets of another deployment. Run respkv init in the directory that \
the host was set up from. To give up that deployment here, stop its units, and move /etc/respkv and \
/var/lib/respkv/data away"

command -v respkv > /dev/null || ln -sf "$program" /usr/local/bin/respkv
id respkv > /dev/null 2>&1 ||
    useradd --system --user-group --home-dir /var/lib/respkv --shell /usr/sbin/nologin respkv
if ! runuser -u respkv -- test -O /var/lib/respkv; then
    ! ls -A /var/lib/respkv 2> /dev/null | grep -qvx -e data -e lost+found ||
        fail "systemd would give all files in /var/lib/respkv to the user respkv. Move other \
programs' files away, and run: chown -R respkv: /var/lib/respkv"
fi

install -d -m 750 -g respkv /etc/respkv
for file in settings.conf peers.conf respkv.conf tools.env password cluster-secret ca.crt node.key node.crt; do
    put 640 respkv "/etc/respkv/$file" < "$file"
done
put 600 root /etc/respkv/backup.env < backup.env
put_unit respkv.service
put_unit respkv-backup.service

# A running node only reloads its certificate, so this is safe on all hosts at once.
systemctl daemon-reload
systemctl enable respkv
systemctl reload-or-restart respkv
[ -e /var/lib/respkv-backup ] || install -d -m 700 -o respkv -g respkv /var/lib/respkv-backup
if [ "$runs_backup" = yes ]; then
    if [ -n "$backup_path" ]; then
        # A directory that already has files keeps its owner.
        [ -n "$(ls -A "$backup_path" 2> /dev/null)" ] || install -d -m 700 -o respkv -g respkv "$backup_path"
        runuser -u respkv -- test -w "$backup_path" ||
            fail "the backup cannot start, because the user respkv cannot write to $backup_path. Let it \
enter the parent directories. If the files there are this deployment's backup, also run: \
chown -R respkv: $backup_path. Then run this script again"
    fi
    systemctl enable respkv-backup
    systemctl restart respkv-backup
fi
sync -f /etc/ "$memory" # also the user, the enabled units and the new directories
echo "respkv is running. If it ran before, changed settings need: systemctl restart respkv"
echo "You can delete $PWD, which has secrets."
