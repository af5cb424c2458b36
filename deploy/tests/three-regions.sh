#!/usr/bin/env bash
# Follows docs/operate/deploy.md: types what it has administrators type, on machines with a systemd, names and addresses of their own, until
# there are three regions and one of them has another node than at first. In between it follows docs/operate/security.md. While Express is in use,
# every certificate, key, password and secret is replaced, a region grows, and every node is restarted: nobody notices.
. "$(dirname "$0")/machines.sh"
in_namespaces 1800
needs dpkg-deb dropbear ssh rsync haproxy redis-cli openssl curl promtool node
[ -e /usr/lib/sftp-server ] || missing openssh-sftp-server
[ -e "$tools/express/installed" ] || missing "the packages of deploy/examples/express"

# What a page of the manual has below a heading: commands, or text in another LANGUAGE: `typed HEADING [LANGUAGE]`.
page=deploy
typed() {
    echo "== $1" >&2
    awk -v heading="$1" -v opening="^\`\`\`${2:-sh}$" '
        /^### / { here = index($0, heading) }
        /^```$/ { printed = 0 }
        printed { print }
        here && $0 ~ opening { printed = 1 }
    ' "$source_directory/docs/operate/$page.md" | grep . || fail "docs/operate/$page.md has no such block under '$1'"
}

without_symbols
# It is carried to each machine.
export DPKG_DEB_COMPRESSOR_TYPE=gzip
"$source_directory/deploy/package.sh" --binary "$work/sojourn" --output "$work/packages"
ssh-keygen -q -t ed25519 -N '' -f "$work/key"

declare -A addresses=([admin]=10.77.0.2 [na-1]=10.77.1.1 [na-2]=10.77.1.2 [na-3]=10.77.1.3 [na-lb]=10.77.1.9 [eu-1]=10.77.2.1 [apac-1]=10.77.3.1)
for name in "${!addresses[@]}"; do echo "${addresses[$name]} $name"; done >"$work/hosts"
network 10.77.0.1/16
prepare() {
    local root=$work/$1/root
    machine "$1" "${addresses[$1]}/16"
    cat "$work/hosts" >>"$root/etc/hosts"
    install -D -m 600 "$work/key.pub" "$root/root/.ssh/authorized_keys"
    mkdir -p "$root/etc/dropbear"
    on "$1" systemd-run --quiet dropbear -F -R -s
}
preparing=()
for name in "${!addresses[@]}"; do
    prepare "$name" &
    preparing+=($!)
done
for one in "${preparing[@]}"; do wait "$one"; done

# The administrator's shell stays open, since the page's commands build on each other. It carries out what `types` reads.
home=$work/admin/root/root
install -D -m 644 -t "$home/world" "$work"/packages/*.deb
install -m 600 "$work/key" "$home/.ssh/id_ed25519"
echo 'StrictHostKeyChecking no' >"$home/.ssh/config"
mkfifo "$work/keys"
on admin bash -eu <"$work/keys" &
shell=$!
exec 7>"$work/keys"
types() {
    rm -f "$home/done"
    cat >"$home/typed"
    echo '. /root/typed </dev/null >/root/seen; touch /root/done' >&7
    until [ -e "$home/done" ]; do
        kill -0 $shell 2>/dev/null || fail "the shell ended with: $(cat "$home/typed")"
        sleep 0.1
    done
    cat "$home/seen"
}
# The same, where commands may fail at first: the shell stays open.
tries() { { echo 'set +e'; cat; echo 'set -e'; } | types; }
is() { [ "$2" = "$3" ] || fail "$1 is '$2', not '$3'"; }

types <<<'cd /root/world; apt-get install -y ./sojourn_*.deb'
typed '1. Certificates' | types
typed '2. Configuration' | types
typed '3. Start' | types
typed '4. Users' | types
# Each region hears of the user by itself.
used() { typed '5. Connect' | tries | xargs; }
eventually 240 says "OK apples apples" used
balanced() { typed '6. A load balancer' | tries | tail -n 1; }
eventually 240 says apples balanced
# A gRPC service answers under the name that its certificate is for, although it does not know this method.
name=na.sessions.example.com
grpc=$(curl -sSi --http2 --cacert "$work/admin/root/etc/sojourn/authority/authority.pem" --resolve "$name:7400:10.77.1.9" \
    -H 'content-type: application/grpc' -X POST "https://$name:7400/sojourn.sessions.v1.Sessions/Nothing")
[[ $grpc = *grpc-status* ]] || fail "no gRPC through the load balancer: $grpc"
typed '7. Backups' | types
typed '8. Monitoring' yaml >"$work/prometheus.yml"
promtool check config --syntax-only "$work/prometheus.yml"
metrics() { curl -sf --cacert "$work/admin/root/etc/sojourn/authority/authority.pem" "https://$1/metrics" | grep -c ^sojourn_ready; }
for target in $(grep -o '10[0-9.]*:7402' "$work/prometheus.yml"); do is "readiness in the metrics of $target" "$(metrics "$target")" 1; done

# What carries renewed certificates to the nodes. Whether they are renewed is seen in packages.sh.
overrides=$work/admin/root/etc/systemd/system/sojourn-certificates.service.d
mkdir -p "$overrides"
typed '9. Renewal' ini >"$overrides/override.conf"
printf '[Service]\nExecStart=\nExecStart=/bin/true\n' >"$overrides/renewed.conf"
on eu-1 rm /etc/sojourn/eu-1.key
on admin systemctl daemon-reload
on admin systemctl start sojourn-certificates
is "the owner of a key that was carried" "$(on eu-1 stat -c '%U:%G %a' /etc/sojourn/eu-1.key)" "root:sojourn 640"

page=security
typed 'Operators' toml | install -D -m 600 /dev/stdin "$home/.config/sojourn/worlds.toml"
types <<'END'
cp $authority/authority.pem ~/.config/sojourn/prod-authority.pem
echo sesame | ssh na-1 sojourn user create ada --role operator --password
END
# What an operator sees from another machine.
seen() { tries <<<'SOJOURN_PASSWORD=sesame sojourn --world prod region status' | grep -c serving; }
eventually 240 says 3 seen

# Applications know the regions by these names; that of na is its load balancer's.
cat >"$work/names" <<'END'
127.0.0.1 localhost
10.77.1.9 na.sessions.example.com
10.77.2.1 eu.sessions.example.com
10.77.3.1 apac.sessions.example.com
END
mount --bind "$work/names" /etc/hosts
names=([1]=na eu apac)

# An application for each region, which reads at its start whom to trust: `deploys AUTHORITIES PASSWORD`.
declare -A apps
deploys() {
    install -m 644 "$1" "$work/trusted.pem"
    for region in 1 2 3; do
        [ -z "${apps[$region]:-}" ] || { kill "${apps[$region]}" && wait "${apps[$region]}" || true; }
        REDIS_URL=rediss://shop:$2@${names[$region]}.sessions.example.com:7401 NODE_EXTRA_CA_CERTS=$work/trusted.pem \
            PORT=300$region node "$tools/express/server.js" >"$work/express-$region" 2>&1 &
        apps[$region]=$!
        eventually 240 grep -q listening "$work/express-$region"
    done
}
certified=$work/admin/root/etc/sojourn/authority/authority.pem
before=$(types <<<'echo $password')
deploys "$certified" "$before"
node "$source_directory/deploy/tests/visitors.mjs" 3001 3002 3003 >"$work/visits" &
visitors=$!
typed '1. Trust' | types
deploys "$home/world/trusted.pem" "$before"
typed '2. Replace' | types
typed '3. Remove the old CA' | types
typed '4. Add a second password' | types
next=$(types <<<'echo $next')
enters() { [ "$(types <<<"password=$1 sessions 10.77.$2.1 PING || true")" = PONG ]; }
for region in 1 2 3; do eventually 240 enters "$next" $region; done
deploys "$certified" "$next"
typed '5. Remove the old password' | types

# New nodes know only the new authority.
page=deploy
typed '10. Add nodes' | types
safe() { [ "$(on na-2 sojourn cluster members | grep -cE '^na-[123] .* 5  ok ')" = 3 ]; }
eventually 240 safe
page=security
typed '6. Rotate the cluster secret' | sed 's/na-1 eu-1/na-1 na-2 na-3 eu-1/' | types
signs_anew() { on "$1" curl -sf http://127.0.0.1:7402/v1/status | grep -q '"other_secret":"before"'; }
for node in na-1 eu-1 apac-1; do eventually 60 signs_anew $node; done
[[ $(on na-1 sojourn doctor) = *'na still accepts the old'* ]] || fail "the doctor says nothing of the secret from before"
page=deploy
typed '11. Rolling restart' | types
kill $visitors
wait $visitors || fail "visitors noticed: $(cat "$work/visits" "$work"/express-*)"
cat "$work/visits"
! enters "$before" 1 || fail "the password before still works"
kill "${apps[@]}"

# A machine is gone without a word.
kill -KILL "$(pgrep -P "$(cat "$work/na-1/pid")")"
noticed() { on na-2 sojourn cluster members | grep -q '^na-1 .* down '; }
eventually 240 noticed
typed '12. Replacing' | types
members() { on na-3 sojourn cluster members | grep -o '^na-[0-9]' | sort | xargs; }
eventually 240 says "na-2 na-3" members
redis() { tries <<<"sessions $*"; }
eventually 60 says OK redis 10.77.1.2 SET cart pears EX 3600
eventually 90 says pears redis 10.77.2.1 GET cart

typed 'A tiebreaker region' | types
witnesses() { on na-2 sojourn region status | grep -q '^apac .*draining'; }
eventually 240 witnesses
echo passed
