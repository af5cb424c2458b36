#!/usr/bin/env bash
# The Helm chart against a real API server and controller manager: install, upgrades and uninstall. No pod runs here.
# shellcheck source=deploy/tests/machines.sh
. "$(dirname "$0")/machines.sh"
in_namespaces 300
PATH=$PATH:$tools/kubernetes/bin
needs helm etcd kube-apiserver kube-controller-manager kubectl openssl
ip link set dev lo up
cd "$work"

echo "starts Kubernetes"
openssl genrsa -out accounts.key 2048 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --token-auth-file tokens.csv --bind-address 127.0.0.1 \
    --advertise-address 10.77.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key --service-account-issuer test \
    >apiserver.log 2>&1 &
export KUBECONFIG=$work/config HOME=$work
{
    kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify
    kubectl config set-credentials admin --token "$token"
    kubectl config set-context test --cluster test --user admin --namespace sojourn
    kubectl config use-context test
} >configured
eventually 120 kubectl get --raw /readyz
kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 >controllers.log 2>&1 &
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
        --set 'certificates.from=none,storage.className=fast,regions[0].name=na,regions[0].number=0,regions[0].nodesMax=5' "$@" >helm 2>&1
}
all() { kubectl get "$1" --output "jsonpath={.items[*]$2}"; }

echo "installs"
upgrade --set storage.size=1.5Gi || fail "$(cat helm)"
eventually 60 says "sojourn-na-0 sojourn-na-1 sojourn-na-2" all pods .metadata.name
# As the autoscaler does.
kubectl scale statefulset sojourn-na --replicas 4 >scaled
eventually 60 says "Bound Bound Bound Bound" all pvc .status.phase
pods=$(all pods .metadata.uid)

echo "upgrades"
upgrade --set storage.size=1.5Gi || fail "the API server's spelling of the size counts as a change: $(cat helm)"
! upgrade --set storage.size=1.5Gi,storage.className=slow || fail "the class of running volumes is changed"
grep -q "cannot change their class" helm || fail "$(cat helm)"
! upgrade --set storage.size=3Gi || fail "the size in a StatefulSet is changed"
grep '^ *kubectl ' helm >advice || fail "no advice: $(cat helm)"
bash -e advice >advised
upgrade --set storage.size=3Gi || fail "the advice does not help: $(cat helm)"
eventually 60 says "3Gi 3Gi 3Gi 3Gi" all pvc .spec.resources.requests.storage
eventually 60 says 4 all statefulsets .status.updatedReplicas
says "$pods" all pods .metadata.uid || fail "pods were replaced"

echo "uninstalls"
helm uninstall sojourn --namespace sojourn >helm 2>&1 || fail "$(cat helm)"
eventually 60 says "" all pods .metadata.name
says "Bound Bound Bound Bound" all pvc .status.phase || fail "the volumes are gone"
echo passed
