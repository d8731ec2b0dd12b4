#!/usr/bin/env bash
# Tries the release on an old, empty Debian with a running systemd: the program alone, then the package. It is installed, upgraded,
# killed, removed and purged, and its data must stay until the end. `cargo xtask try-package` calls this; it needs root.
#   packaging/try-package.sh DIST [PACKAGE OF THE VERSION BEFORE]
set -euo pipefail
dist=$1
new=$(realpath "$dist"/willow_*_amd64.deb)
work=$(mktemp --directory)
root=$work/debian
booted=
finish() {
    [ -z "$booted" ] || kill "$booted" && wait "$booted" 2>/dev/null || true
    rm -rf "$work"
}
trap finish EXIT
say() { printf '\n== %s\n' "$*"; }
fail() { echo "FAILED: $*" >&2; exit 1; }

say "an empty Debian 11"
mmdebstrap --quiet --variant=minbase --include=systemd,systemd-sysv,dbus,adduser bullseye "$root"
echo "127.0.0.1 localhost" >"$root/etc/hosts"
systemd-nspawn --quiet --register=no --keep-unit --directory="$root" --boot >"$work/boot.log" 2>&1 &
booted=$!
inside() { nsenter --target "$(pgrep --parent "$booted" | head -1)" --all -- "$@"; }
until inside systemctl is-system-running 2>/dev/null | grep -qE 'running|degraded'; do
    kill -0 "$booted" || fail "it does not start: $(cat "$work/boot.log")"
    sleep 0.2
done

say "the program alone"
tar --extract --gzip --file "$dist"/willow-*-linux-amd64.tar.gz --directory "$root/opt" --strip-components=1
began=$(date +%s%N)
inside sh -c 'cd /opt; HOME=/root ./willow dev >dev.log 2>&1 & echo $! >pid'
until inside /opt/willow lock acquire deploy=api --ttl 1m 2>/dev/null; do sleep 0.1; done
echo "the first lock after $((($(date +%s%N) - began) / 1000000)) ms"
inside sh -c 'kill "$(cat /opt/pid)"; while kill -0 "$(cat /opt/pid)" 2>/dev/null; do sleep 0.1; done'
rm -rf "$root"/opt/*

say "the version before"
if [ $# -gt 1 ]; then
    cp "$2" "$root/old.deb"
else
    # There is none yet, so this is the same program with a lower version.
    dpkg-deb --raw-extract "$new" "$work/old"
    sed --in-place 's/^Version: .*/Version: 0.0.1/' "$work/old/DEBIAN/control"
    dpkg-deb --build -Znone --root-owner-group "$work/old" "$root/old.deb" >/dev/null
fi
cp "$new" "$root/new.deb"
inside dpkg --install /old.deb
is_active() { [ "$(inside systemctl is-active willow)" = active ] || fail "$1: $(inside journalctl --unit willow --no-pager)"; }
has_data() { inside willow rule list | grep -q kept || fail "$1: the data are gone"; }
is_active "after the installation"
inside willow rule create kept 'repo=*' --limit 3
inside systemctl show willow --property=MainPID,User,MemoryCurrent

say "rotated logs"
inside sh -c 'sed --in-place "s/^# audit_log/audit_log/" /etc/willow/willow.toml && systemctl restart willow'
inside willow rule create rotated 'team=*' --limit 4
log=/var/log/willow/audit.log
inside sh -c "mv $log $log.1 && install --owner willow --mode 600 /dev/null $log && systemctl reload willow"
is_active "after the reload"
inside willow rule delete rotated
until inside grep --quiet DELETE "$log"; do sleep 0.1; done

# The sandbox of the unit must allow more than the default settings need.
say "a public address, and the restore of a space"
inside sh -c 'cp /etc/willow/willow.toml /willow.toml && cd /root && willow tls server tls --host localhost &&
    install --owner willow --mode 600 tls/server/server.pem tls/server/server.key /etc/willow'
# A data directory of its own, because a public address turns access control on for good.
public=/var/lib/willow/public
inside sed --in-place --regexp-extended "s/^# (listen|tls_cert|tls_key) /\1 /; s|^data_dir = .*|data_dir = \"$public\"|" /etc/willow/willow.toml
inside systemctl restart willow
server=$(inside systemctl show willow --property=MainPID)
as_admin() {
    inside env WILLOW_SERVER=https://localhost:7070 WILLOW_CA_FILE=/root/tls/server/tls-ca.pem WILLOW_TOKEN_FILE=$public/admin-token willow "$@"
}
as_admin space create shop
as_admin cluster backup --file /root/backup
as_admin cluster restore --data-dir $public --file /root/backup --space shop --as restored
as_admin space get restored
[ "$(inside systemctl show willow --property=MainPID)" = "$server" ] || fail "it was restarted: $(inside journalctl --unit willow --no-pager)"
inside sh -c "mv /willow.toml /etc/willow/willow.toml && systemctl restart willow && rm -r $public /etc/willow/server.*"

say "upgrade"
inside dpkg --install /new.deb
is_active "after the upgrade"
has_data "after the upgrade"

say "kill -9"
inside systemctl kill --signal=KILL willow
until inside willow rule list >/dev/null 2>&1; do sleep 0.1; done
has_data "after kill -9"

say "remove, and install again"
inside dpkg --remove willow
[ "$(inside systemctl is-active willow)" != active ] || fail "it still runs"
inside dpkg --install /new.deb
is_active "after the second installation"
has_data "after the second installation"

say "purge"
inside dpkg --purge willow
[ ! -e "$root/var/lib/willow" ] || fail "the data are still there"
say "everything worked"
