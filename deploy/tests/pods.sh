# shellcheck shell=bash disable=SC2154,SC2034,SC2016
# Runs the pods of region `na` without a container runtime: each with the files, arguments, environment and user that Kubernetes would
# give it, under its name and at an address of its own. Sourced after machines.sh.

pods() { "$tools/python/bin/python" "$source_directory/deploy/tests/pods.py" "$@"; }
name() { echo "sojourn-na-$1.sojourn-na-nodes.sojourn.svc.cluster.local"; }

# Creates the image and the network of three pods.
prepare_pods() {
    local at
    "$source_directory/deploy/container/assemble.sh" "$sojourn" "$work/image"
    mkdir -p "$work"/image/{proc,dev,etc/sojourn/{configuration,nodes,clients,sealing,geo,settings}}
    network 10.77.0.1/16
    for at in 0 1 2; do
        attach "sojourn-na-$at" "10.77.1.1$at/16"
        echo "10.77.1.1$at $(name "$at")"
    done >"$work/image/etc/hosts"
    echo "127.0.0.1 localhost" >>"$work/image/etc/hosts"
    mount --bind "$work/image/etc/hosts" /etc/hosts
}

# Starts an API server and a controller manager, with their files in the current directory.
start_kubernetes() {
    openssl genrsa -out accounts.key 2048 2>/dev/null
    local token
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
    # Nothing sends the heartbeats of machines here.
    kube-controller-manager --controllers '*,-node-lifecycle-controller' --kubeconfig config --leader-elect=false --secure-port 0 >controllers.log 2>&1 &
}

# Becomes the program in the place of a pod: `in_pod NAME ARGUMENT...`.
in_pod() {
    exec nsenter --net="/run/netns/$1" unshare --mount bash -ec '
        image=$1 pod=$2; shift 2
        mount --bind "$image" "$image"
        while read -r source target; do mount --bind "$source" "$image$target"; done <"$pod/mounts"
        mount -o remount,bind,ro "$image"
        mount -t proc proc "$image/proc"
        mount --rbind /dev "$image/dev"
        mapfile -t environment <"$pod/environment"
        exec env -i "${environment[@]}" /usr/bin/setpriv --no-new-privs /usr/sbin/chroot --userspec="$(cat "$pod/user")" --groups= \
            "$image" /usr/bin/sojourn "$@"' in_pod "$work/image" "$work/$1" "${@:2}"
}
start() {
    local arguments
    mapfile -t arguments <"$work/sojourn-na-$1/arguments"
    in_pod "sojourn-na-$1" "${arguments[@]}" >>"$work/sojourn-na-$1/log" 2>&1 &
    running[$1]=$!
}
probes() {
    local scheme path
    while read -r scheme path; do
        curl -sfk "${scheme,,}://$(name "$1"):7402$path" || return
    done <"$work/sojourn-na-$1/probes"
}
before_stop() {
    local arguments
    mapfile -t arguments <"$work/sojourn-na-$1/pre-stop"
    in_pod "sojourn-na-$1" "${arguments[@]}"
}
