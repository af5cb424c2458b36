#!/usr/bin/env bash
# The Helm chart: what it renders is valid, restarts nothing that need not restart, and runs. Three nodes are started with the files,
# arguments, environment and user that Kubernetes would give them, each under the name and at an address of its pod.
. "$(dirname "$0")/machines.sh"
. "$(dirname "$0")/pods.sh"
in_namespaces 900
PATH=$PATH:$tools/seaweedfs/bin
needs helm kubernetes-validate promtool redis-cli curl weed
kubernetes=$source_directory/deploy/kubernetes
region='regions[0].name=na,regions[0].number=0'
render() { helm template sojourn "${chart:-$kubernetes/sojourn}" --namespace sojourn "$@" 2>"$work/helm" || fail "$(cat "$work/helm")"; }

echo "valid"
helm lint --strict "$kubernetes/sojourn" --values "$kubernetes/values/three-regions.yaml" >"$work/lint" 2>&1 || fail "$(cat "$work/lint")"
"$kubernetes/render.sh" "$work/manifests"
diff -r "$kubernetes/manifests" "$work/manifests" || fail "the manifests are not those of the chart: run deploy/kubernetes/render.sh"
render >"$work/region.yaml"
render --values "$kubernetes/values/own-cluster.yaml" --set 'here={eu}' --set monitoring.serviceMonitor=true >"$work/eu.yaml"
render --set "$region,regions[0].nodesMax=12,certificates.from=none,sharing.machines=reluctantly,regions[0].backup=s3://b/,backup.secret=s" \
    --set backup.serviceAccountName=backups >"$work/open.yaml"
render --values "$kubernetes/values/witness.yaml" --set-string 'settings.file=[users.admin],podLabels.team=web' \
    --set 'serviceAccountName=nodes,extraEnv[0].name=RUST_BACKTRACE,extraEnv[0].value=full' >"$work/witness.yaml"
for text in 'team: web' 'serviceAccountName: "nodes"' 'name: RUST_BACKTRACE'; do
    grep -q "$text" "$work/witness.yaml" || fail "the pods lack $text"
done
grep -q 'serviceAccountName: "backups"' "$work/open.yaml" || fail "the backup job lacks its service account"
# What is not Kubernetes' own, but cert-manager's and the Prometheus operator's, has no schema here.
for manifest in region eu open witness manifests/three-regions; do pods own "$work/$manifest.yaml"; done >"$work/own.yaml"
kubernetes-validate --strict -k 1.35.0 "$work/own.yaml" >"$work/valid" 2>&1 || fail "$(cat "$work/valid")"

echo "alerts on an old backup"
render --set "$region,regions[0].backup=s3://b/,backup.secret=s,monitoring.alerts=true" --show-only templates/monitoring.yaml |
    sed -n '/^spec:/,$ s/^  //p' >"$work/chart-alerts.yml"
cp "$source_directory/deploy/tests/chart-alerts.test.yml" "$work"
promtool test rules "$work/chart-alerts.test.yml" >"$work/alerts" 2>&1 || fail "$(cat "$work/alerts")"

echo "unready pods stay reachable"
for manifest in region eu manifests/three-regions; do pods reachable "$work/$manifest.yaml"; done

echo "upgrades"
cp -rL "$kubernetes/sojourn" "$work/later"
sed -i 's/^version: .*/version: 99.0.0/' "$work/later/Chart.yaml"
pods fixed "$work/region.yaml" >"$work/before"
chart=$work/later render --set "$region,regions[0].nodes=5,regions[0].nodesMax=9,regions[0].founders=0,service.type=LoadBalancer" >"$work/after.yaml"
pods fixed "$work/after.yaml" | diff "$work/before" - || fail "an upgrade restarts pods for nothing, or is refused"
render --set 'config.log\.level=debug' >"$work/after.yaml"
pods fixed "$work/after.yaml" >"$work/after"
! cmp -s "$work/before" "$work/after" || fail "the pods would not hear of another configuration"

echo "runs"
# With all that can be mounted, and listeners that take both address families.
optional=ipv6=true,sealingSecret=sojourn-keys,geo.volume.secret.secretName=sojourn-geo,geo.volume.secret.defaultMode=288
optional+=,$region,regions[0].backup=s3://sessions/sojourn/,backup.secret=sojourn-backup,backup.keep=1
render --set "$optional" >"$work/region.yaml"
secrets=$work/secrets
for secret in nodes clients keys geo backup; do mkdir -p "$secrets/sojourn-$secret"; done
"$sojourn" keys new "$secrets/sojourn-keys/keys" >"$work/made"
cp "$source_directory/deploy/geo/country.mmdb" "$secrets/sojourn-geo/GeoLite2-Country.mmdb"
"$sojourn" certs init --dir "$work/certs"
"$sojourn" certs node nodes --dir "$work/certs"
"$sojourn" certs server clients --host '*.sojourn-na-nodes.sojourn.svc.cluster.local' --dir "$work/certs"
for secret in nodes clients; do
    cp "$work/certs/$secret.pem" "$secrets/sojourn-$secret/tls.crt"
    cp "$work/certs/$secret.key" "$secrets/sojourn-$secret/tls.key"
    cp "$work/certs/authority.pem" "$secrets/sojourn-$secret/ca.crt"
done >"$work/made"
pods lay "$work/region.yaml" "$work"
prepare_pods
redis() { redis-cli --no-auth-warning --tls --cacert "$work/certs/authority.pem" -h "$(name "$1")" -p 7401 -a secret "${@:2}"; }
is() { [ "$2" = "$3" ] || fail "$1 is '$2', not '$3'"; }

running=()
for at in 0 1 2; do start $at; done
for at in 0 1 2; do eventually 240 probes $at; done
(in_pod sojourn-na-0 namespace set default --password) <<<secret
# Each pod hears of the password by itself.
eventually 60 says OK redis 0 SET cart apples EX 600
eventually 60 says apples redis 2 GET cart
(in_pod sojourn-na-0 namespace create sealed --encrypt true) >"$work/sealed" || fail "the pods have no keys"
eventually 60 says ok nsenter --net=/run/netns/sojourn-na-0 curl -sfk 'https://[::1]:7402/livez'

echo "backs up"
mkdir "$work/s3"
echo '{"identities": [{"name": "s3", "actions": ["Admin"], "credentials": [{"accessKey": "key", "secretKey": "secret"}]}]}' >"$work/s3.json"
weed server -ip=10.77.0.1 -dir="$work/s3" -master.volumeSizeLimitMB=64 -s3 -s3.config="$work/s3.json" >"$work/s3.log" 2>&1 &
s3() { curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 --user key:secret -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -X "$1" "http://10.77.0.1:8333/$2"; }
eventually 120 s3 PUT sessions
(in_pod sojourn-na-0 user create backup --role admin) >"$work/made"
for entry in "SOJOURN_TOKEN=$(in_pod sojourn-na-0 user token backup nightly)" AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret \
    AWS_ENDPOINT_URL=http://10.77.0.1:8333; do
    printf %s "${entry#*=}" >"$secrets/sojourn-backup/${entry%%=*}"
done
pods jobs "$work/region.yaml" "$work"
# The name of a network interface has at most 15 characters.
attach sojourn-na-job 10.77.1.20/16
cp -a "$work/sojourn-na-backup" "$work/sojourn-na-job"
mapfile -t arguments <"$work/sojourn-na-job/arguments"
job() { (in_pod sojourn-na-job "${arguments[@]}"); }
eventually 60 job
sleep 1
job >"$work/job" 2>&1 || fail "$(cat "$work/job")"
is "the number of backups" "$(s3 GET sessions | grep -o '<Key>sojourn/[^<]*' | wc -l)" 1

echo "keeps its majority"
(before_stop 1) >"$work/may-stop" || fail "a pod cannot find out whether it may stop"
kill -TERM "${running[1]}"
wait "${running[1]}" || fail "a pod does not stop in order: $(tail "$work/sojourn-na-1/log")"
before_stop 2 >"$work/may-stop" &
stopping=$!
eventually 60 grep -q "until sojourn-na-1 is back" "$work/may-stop"

echo "loses a volume"
rm -r "$work/sojourn-na-1/data"
render --set "$optional,regions[0].founders=0" >"$work/founded.yaml"
pods lay "$work/founded.yaml" "$work"
start 1
! wait "${running[1]}" || fail "a pod without its volume comes back before anybody has said that it is lost"
# Refused until the region has noticed the loss.
forget() { (in_pod sojourn-na-0 cluster remove-node sojourn-na-1 --force); }
eventually 240 forget
start 1
eventually 240 probes 1
eventually 60 says apples redis 1 GET cart
wait $stopping || fail "the pod that waited may not stop: $(cat "$work/may-stop")"
echo passed
