#!/usr/bin/env bash
# The Helm chart against a real API server and controller manager: install, upgrades, deleted pods and uninstall. The test acts as
# scheduler and kubelet.
# shellcheck source=deploy/tests/machines.sh
. "$(dirname "$0")/machines.sh"
# shellcheck source=deploy/tests/pods.sh
. "$(dirname "$0")/pods.sh"
in_namespaces 900
PATH=$PATH:$tools/kubernetes/bin
needs helm etcd kube-apiserver kube-controller-manager kubectl openssl curl
prepare_pods
cd "$work"

echo "starts Kubernetes"
start_kubernetes
kubectl apply --filename - >applied <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: fast}
provisioner: test
allowVolumeExpansion: true
YAML
for at in 0 1 2 3; do
    kubectl apply --filename - >applied <<YAML
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-$at}
spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], storageClassName: fast, hostPath: {path: /unused}}
YAML
done

upgrade() {
    helm upgrade --install sojourn "$source_directory/deploy/kubernetes/sojourn" --namespace sojourn --create-namespace \
        --set 'certificates.from=none,storage.className=fast,regions[0].name=na,regions[0].number=0,regions[0].nodesMax=5' "$@" >helm.log 2>&1
}
all() { kubectl get "$1" --output "jsonpath={.items[*]$2}"; }

echo "installs"
upgrade --set storage.size=1.5Gi || fail "$(cat helm.log)"
eventually 60 says "sojourn-na-0 sojourn-na-1 sojourn-na-2" all pods .metadata.name
# As the autoscaler does.
kubectl scale statefulset sojourn-na --replicas 4 >scaled
eventually 60 says "Bound Bound Bound Bound" all pvc .status.phase
uids=$(all pods .metadata.uid)

echo "upgrades"
upgrade --set storage.size=1.5Gi || fail "the API server's spelling of the size counts as a change: $(cat helm.log)"
! upgrade --set storage.size=1.5Gi,storage.className=slow || fail "the class of running volumes is changed"
grep -q "cannot change their class" helm.log || fail "$(cat helm.log)"
! upgrade --set storage.size=3Gi || fail "the size in a StatefulSet is changed"
grep '^ *kubectl ' helm.log >advice || fail "no advice: $(cat helm.log)"
bash -e advice >advised
upgrade --set storage.size=3Gi || fail "the advice does not help: $(cat helm.log)"
eventually 60 says "3Gi 3Gi 3Gi 3Gi" all pvc .spec.resources.requests.storage
eventually 60 says 4 all statefulsets .status.updatedReplicas
says "$uids" all pods .metadata.uid || fail "pods were replaced"

echo "uninstalls"
helm uninstall sojourn --namespace sojourn >helm.log 2>&1 || fail "$(cat helm.log)"
eventually 60 says "" all pods .metadata.name
says "Bound Bound Bound Bound" all pvc .status.phase || fail "the volumes are gone"
create() { printf 'apiVersion: v1\nkind: %s\nmetadata: {name: %s}\n%s\n' "$@" | kubectl create --filename -; }

# Runs one pod, and each of its replacements. Writes to `events` when it is ready and when it is told to stop.
kubelet() {
    local pod=sojourn-na-$1
    while kubectl wait --for=create "pod/$pod" --timeout=10m; do
        create Binding "$pod" "target: {kind: Node, name: $pod}"
        start "$1"
        echo "${running[$1]}" >"$pod/pid"
        eventually 240 probes "$1"
        echo "ready $pod" >>events
        kubectl wait --for=jsonpath='{.metadata.deletionTimestamp}' "pod/$pod" --timeout=10m
        (before_stop "$1") || true
        echo "stop $pod" >>events
        kill -TERM "${running[$1]}" || true
        wait "${running[$1]}" || true
        kubectl delete pod "$pod" --grace-period=0 --force
    done
}
count() { grep -c "^$1" events; }

echo "runs pods"
upgrade --set storage.size=3Gi || fail "$(cat helm.log)"
helm get manifest sojourn --namespace sojourn >manifest.yaml
pods lay manifest.yaml "$work"
running=()
for at in 0 1 2; do
    # Pods on unknown machines are garbage-collected.
    create Node "sojourn-na-$at" >applied
    kubelet $at >"kubelet-$at.log" 2>&1 &
done
eventually 240 says 3 count ready

echo "stops one of two deleted pods at a time"
: >events
kubectl delete pod sojourn-na-0 --wait=false >deleted
sleep 2
kubectl delete pod sojourn-na-1 --wait=false >deleted
eventually 240 says 2 count ready
says "stop ready stop ready" eval "cut -d' ' -f1 events | xargs" || fail "two pods were down at once: $(cat events)"

echo "uninstalls while a pod is down"
kill -KILL "$(cat sojourn-na-2/pid)"
helm uninstall sojourn --namespace sojourn >helm.log 2>&1 || fail "$(cat helm.log)"
eventually 180 says "" all pods .metadata.name
grep -q "All nodes of the region are stopping" kubelet-[01].log || fail "no pod waited: $(cat kubelet-[01].log)"
echo passed
