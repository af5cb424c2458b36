#!/usr/bin/env bash
# The packages: the same binary gives the same bytes. On a machine with systemd the Debian package is installed, used, upgraded,
# removed and purged.
. "$(dirname "$0")/machines.sh"
in_namespaces 900
needs dpkg-deb curl man redis-cli openssl

without_symbols
make() { "$source_directory/deploy/package.sh" --binary "$work/$1" --output "$work/$2" --version 1.0 >"$work/$2.sums"; }
make sojourn first
mkdir "$work/later"
dpkg-deb --raw-extract "$work"/first/*.deb "$work/tree"
sed -i 's/^Version: .*/Version: 1.1/' "$work/tree/DEBIAN/control"
dpkg-deb --root-owner-group --build "$work/tree" "$work/later" >/dev/null
# The bytes of the program are not in question, so a small one does.
printf '#!/bin/sh\n# GLIBC_2.34\nexec %s "$@"\n' "$work/sojourn" >"$work/small"
chmod 755 "$work/small"
make small once
(umask 077 && make small again)
cmp "$work/once.sums" "$work/again.sums" || fail "the same binary gives other packages"
! dpkg-deb --contents "$work"/first/*.deb | grep -v ' root/root ' || fail "these files belong to others than root"
tar -xzf "$work"/first/*.tar.gz -C "$work"
"$work/sojourn-1.0/bin/sojourn" --version

network 10.77.0.1/16
machine node 10.77.0.2/16
installed() {
    cp "$work/$1"/*.deb "$work/node/root/var/tmp/sojourn.deb"
    # Without anybody who could answer questions.
    on node dpkg --install /var/tmp/sojourn.deb </dev/null
}
is() { [ "$2" = "$3" ] || fail "$1 is '$2', not '$3'"; }
session() { is "the session" "$(on node redis-cli -p 7401 GET cart)" apples; }
process() { on node systemctl show --value --property MainPID sojourn; }
owner() { on node stat -c '%U:%G %a' "$1"; }

echo "installed"
installed first
units=$(on node sh -c 'ls /usr/lib/systemd/system/sojourn*')
# The manual pages that the units name are looked for, too.
is "what systemd finds wrong" "$(on node systemd-analyze verify $units 2>&1 | grep -i sojourn)" ""
is "a node that nobody has started" "$(on node systemctl is-active sojourn)" inactive
on node man sojourn-serve | grep -q -- --region-founders || fail "the manual does not tell of the keys"
completed=$(on node bash -c '. /usr/share/bash-completion/completions/sojourn
    COMP_WORDS=(sojourn reg) COMP_CWORD=1; _sojourn sojourn reg sojourn; echo "${COMPREPLY[*]}"')
is "what bash makes of 'sojourn reg'" "$completed" region

echo "used"
on node systemctl enable --now sojourn
is "the probe's answer" "$(on node curl -s http://127.0.0.1:7402/readyz)" ready
is "the node's user" "$(on node ps -o user= -p "$(process)")" sojourn
is "the answer to SET" "$(on node redis-cli -p 7401 SET cart apples EX 600)" OK
on node systemctl start sojourn-backup
backup=$(on node sh -c 'ls /var/backups/sojourn/*')
on node sojourn backup verify "$backup" | grep -q ' 1 session,' || fail "$backup lacks the session"
is "the backup's owner" "$(owner "$backup")" "sojourn:sojourn 600"

echo "upgraded"
on node sh -c 'printf "[log]\nlevel = \"debug\"\n" >>/etc/sojourn/node.toml; echo mine >/etc/sojourn/mine'
before=$(process) changed=$(on node cat /etc/sojourn/node.toml)
installed later
is "the installed version" "$(on node dpkg-query -W -f '${Version}' sojourn)" 1.1
is "the configuration" "$(on node cat /etc/sojourn/node.toml)" "$changed"
is "its owner" "$(owner /etc/sojourn/node.toml)" "root:sojourn 640"
is "the process, which is not to restart by itself," "$(process)" "$before"
on node systemctl restart sojourn
session

echo "removed"
on node dpkg --remove sojourn
! on node pgrep -x sojourn || fail "it still runs"
on node test -e /etc/sojourn/node.toml -a -e /var/lib/sojourn/identity || fail "configuration or data went with the package"
installed later
on node systemctl start sojourn
session

echo "purged"
on node dpkg --purge sojourn
! on node test -e /etc/sojourn/node.toml -o -e /var/lib/sojourn || fail "configuration or data is left"
on node test -e "$backup" -a -e /etc/sojourn/mine || fail "backups or files of others are gone"

echo "renews certificates"
installed later
on node sojourn certs init --dir /etc/sojourn/authority
on node sojourn certs node na-1 --days 10 --dir /etc/sojourn/authority
on node sojourn certs renew --help >/dev/null 2>&1 || { echo "needs a program with 'sojourn certs renew'" >&2; exit 77; }
ends() { on node openssl x509 -noout -enddate -in /etc/sojourn/authority/na-1.pem; }
before=$(ends)
on node systemctl start sojourn-certificates
[ "$(ends)" != "$before" ] || fail "a certificate that ends in ten days is not renewed"
echo passed
