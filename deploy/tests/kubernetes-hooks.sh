#!/usr/bin/env bash
# The Helm chart's hooks against real nodes with TLS. Helm, an API server and the job controller decide what runs when. The test acts as
# kubelet.
# shellcheck source=deploy/tests/machines.sh
. "$(dirname "$0")/machines.sh"
# shellcheck source=deploy/tests/pods.sh
. "$(dirname "$0")/pods.sh"
in_namespaces 1200
PATH=$PATH:$tools/kubernetes/bin
needs helm etcd kube-apiserver kube-controller-manager kubectl openssl curl redis-cli
prepare_pods
address=20
for pod in na-3 eu-0 tie-0 hook-0; do
    attach "sojourn-$pod" "10.77.1.$((++address))/16"
    echo "10.77.1.$address sojourn-$pod.sojourn-${pod%-*}-nodes.sojourn.svc.cluster.local" >>"$work/image/etc/hosts"
done
cd "$work"
start_kubernetes

mkdir -p secrets/sojourn-{nodes,clients,admin,passwords,world}
"$sojourn" certs init --dir ca
"$sojourn" certs node nodes --dir ca
"$sojourn" certs server clients --dir ca --host={'*.sojourn-na','*.sojourn-eu','*.sojourn-tie'}-nodes.sojourn.svc.cluster.local
for secret in nodes clients; do
    cp "ca/$secret.pem" "secrets/sojourn-$secret/tls.crt"
    cp "ca/$secret.key" "secrets/sojourn-$secret/tls.key"
    cp ca/authority.pem "secrets/sojourn-$secret/ca.crt"
done
printf %s "$(openssl rand -hex 16)" | tee secrets/sojourn-admin/password >secrets/sojourn-world/id
printf %s "$(openssl rand -hex 32)" >secrets/sojourn-world/secret
printf first >secrets/sojourn-passwords/SHOP_PASSWORD

# Runs the pod of each Job, and reports how it ended.
run_hooks() {
    local pod job phase arguments
    while sleep 1; do
        read -r pod job < <(kubectl get pods --selector app.kubernetes.io/name=sojourn-hook --field-selector status.phase=Pending \
            --output 'jsonpath={range .items[*]}{.metadata.name} {.metadata.labels.job-name}{"\n"}{end}') || continue
        kubectl get jobs,configmaps --output yaml >jobs.yaml
        # A Job of an uninstalled release has lost its ConfigMap. Its pod stays pending, as with a kubelet.
        pods jobs jobs.yaml "$work" || continue
        ln -sfn "$job" sojourn-hook-0
        mapfile -t arguments <"$job/arguments"
        phase=Succeeded
        (in_pod sojourn-hook-0 "${arguments[@]}") >"$job.log" 2>&1 </dev/null || phase=Failed
        kubectl patch pod "$pod" --subresource status --patch "{\"status\": {\"phase\": \"$phase\"}}" || true
    done
}
run_hooks >hooks.log 2>&1 &

upgrade() {
    helm upgrade --install sojourn "$source_directory/deploy/kubernetes/sojourn" --namespace sojourn --create-namespace \
        --set certificates.from=secrets,admin.secret=sojourn-admin,settings.secret=sojourn-passwords \
        --set-file settings.file=settings.toml "$@" >helm.log 2>&1
}
failed() { fail "$1: $(tail -n 20 helm.log hooks.log sojourn-*.log)"; }

# Installs the chart with these values, and starts the pods that are named after them while Helm waits for its hooks.
install() {
    local installing pod arguments
    upgrade --timeout 10m --values <(echo "$1") &
    installing=$!
    for pod in "${@:2}"; do eventually 120 kubectl get "statefulset/sojourn-${pod%-*}"; done
    kubectl get statefulsets,configmaps --output yaml >nodes.yaml
    pods lay nodes.yaml "$work"
    running=()
    for pod in "${@:2}"; do
        mapfile -t arguments <"sojourn-$pod/arguments"
        in_pod "sojourn-$pod" "${arguments[@]}" >>"sojourn-$pod/log" 2>&1 &
        running+=($!)
    done
    wait $installing || failed "the installation fails"
}
shop() { redis-cli --no-auth-warning --tls --cacert ca/authority.pem -h "$(name 0)" -p 7401 --user shop --pass "$1" "${@:2}"; }
at() { (in_pod "sojourn-$1" "${@:2}"); }
replicas() { kubectl get statefulset sojourn-na --output 'jsonpath={.spec.replicas}'; }
nodes() { echo "regions[0].name=na,regions[0].number=0,regions[0].founders=0,regions[0].nodes=$1"; }

echo "creates the admin and applies the settings"
printf '\xef\xbb\xbf[namespaces.shop]\r\npassword = { env = "SHOP_PASSWORD" }\r\n' >settings.toml
install 'regions: [{name: na, number: 0, nodes: 4}]' na-0 na-1 na-2
# It can join only now. Kubernetes would have restarted it until then.
start 3
eventually 60 says OK shop first SET cart apples EX 3600
eventually 120 probes 3

echo "drains a pod before it is taken away, and changes a password"
printf second >secrets/sojourn-passwords/SHOP_PASSWORD
upgrade --set "$(nodes 3)" || failed "the scale-down fails"
grep -q "sojourn-na-3 was removed" sojourn-na-drain.log || failed "the pod was not drained"
says 3 replicas || fail "the StatefulSet has $(replicas) pods"
eventually 60 says apples shop second GET cart

echo "keeps pods whose replicas cannot move"
! upgrade --timeout 2m --set "$(nodes 2)" || fail "a region gives up a replica"
grep -q "would keep replicas" sojourn-na-drain.log || failed "the hook does not say why"
says 3 replicas || fail "the StatefulSet has $(replicas) pods"

echo "reports a mistake in the settings"
printf 'idle_timeout = 30\n' >>settings.toml
! upgrade --timeout 10s --set "$(nodes 3)" || fail "the mistake is accepted"
eventually 60 grep -q "settings.toml:3: invalid value" sojourn-settings.log

echo "admits a witness"
kill -KILL "${running[@]}" 2>/dev/null || true
helm uninstall sojourn --namespace sojourn >helm.log 2>&1 || failed "the uninstallation fails"
kubectl delete jobs --all >deleted
rm -r sojourn-na-?/data
printf '[policy]\nlease = "20s"\n' >settings.toml
values='{worldSecret: sojourn-world, regions: [{name: na, number: 0, nodes: 1, founders: 1},
    {name: eu, number: 1, nodes: 1, founders: 1}, {name: tie, number: 9, witness: true}]}'
install "$values" na-0 eu-0 tie-0
is_automatic() { at eu-0 settings export | tr '\n' ' ' | grep 'failover = "automatic".*lease = "20s"'; }
eventually 120 is_automatic
upgrade --values <(echo "$values") || failed "the hooks cannot be repeated"
grep -q "No changes" sojourn-settings.log || failed "the settings are applied twice"
mapfile -t arguments <sojourn-tie-0/pre-stop
at tie-0 "${arguments[@]}" | grep "The witness tie can be stopped" >stopped || fail "the witness cannot find out whether it may stop"
echo passed
