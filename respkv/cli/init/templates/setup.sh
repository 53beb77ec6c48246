#!/bin/sh
# Sets up the respkv node on @HOST@. Run it as root, and again whenever this folder has changed.
set -eu
cd "$(dirname "$0")"
runs_backup=@RUNS_BACKUP@ # yes on exactly one host
backup_path=@BACKUP_PATH@

fail() { echo "$*" >&2; exit 1; }

@PUT@
[ "$(id -u)" = 0 ] || fail "run this script as root"
program=/opt/respkv/bin/respkv
[ -x "$program" ] || program=$(command -v respkv) || fail "install respkv into /opt/respkv first"
case $(readlink -f "$program") in
    /home/* | /root/* | /tmp/*) fail "the service's sandbox hides $program: install respkv into /opt/respkv" ;;
esac
command -v respkv > /dev/null || ln -sf "$program" /usr/local/bin/respkv
id respkv > /dev/null 2>&1 ||
    useradd --system --user-group --home-dir /var/lib/respkv --shell /usr/sbin/nologin respkv

install -d -m 750 -g respkv /etc/respkv
for file in respkv.conf tools.env password cluster-secret ca.crt node.key node.crt; do
    put 640 respkv "/etc/respkv/$file" < "$file"
done
put 600 root /etc/respkv/backup.env < backup.env
for unit in respkv.service respkv-backup.service; do
    text=$(sed "s|/opt/respkv/bin/respkv|$program|" "$unit")
    printf '%s\n' "$text" | put 644 root "/etc/systemd/system/$unit"
done

# A running node only reloads its certificate, so this is safe on all hosts at once.
systemctl daemon-reload
systemctl enable respkv
systemctl reload-or-restart respkv
if [ "$runs_backup" = yes ]; then
    if [ -n "$backup_path" ]; then
        # A directory that already has files keeps its owner.
        [ -n "$(ls -A "$backup_path" 2> /dev/null)" ] || install -d -m 700 -o respkv -g respkv "$backup_path"
        runuser -u respkv -- test -w "$backup_path" || fail "let the user respkv write to $backup_path"
    fi
    systemctl enable respkv-backup
    systemctl restart respkv-backup
fi
echo "respkv is running. If it ran before, a changed respkv.conf needs: systemctl restart respkv"
echo "You can delete $PWD, which has secrets."
