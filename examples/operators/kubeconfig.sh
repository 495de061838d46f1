#!/bin/sh
# kubeconfig.sh [-n NAMESPACE] ACCOUNT FILE
#
# Write a kubeconfig to FILE that contains only the credentials of the ServiceAccount ACCOUNT. The cluster and default
# namespace come from the current context, whose user must be allowed to create tokens.
set -eu
umask 077

fail() {
    echo "kubeconfig.sh: $1" >&2
    exit 1
}

namespace=$(kubectl config view --minify -o 'jsonpath={.contexts[0].context.namespace}')
while getopts n: option; do
    case $option in
    n) namespace=$OPTARG ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))
[ $# -eq 2 ] || fail "usage: kubeconfig.sh [-n NAMESPACE] ACCOUNT FILE"
account=$1 file=$2 namespace=${namespace:-default}

server=$(kubectl config view --minify -o 'jsonpath={.clusters[0].cluster.server}')
case $server in
https://*) ;;
*) fail "$server does not use HTTPS, so kubectl would not send the token; \
start the simulator with --tls-self-signed" ;;
esac

token=$(kubectl create token "$account" --namespace "$namespace")
new=$(mktemp "$file.XXXXXX")
trap 'rm -f "$new"' EXIT
kubectl config view --raw --minify --flatten >"$new"
kubectl --kubeconfig "$new" config unset users >/dev/null
kubectl --kubeconfig "$new" config set-credentials "$account" --token="$token"
kubectl --kubeconfig "$new" config set-context --current --user="$account" --namespace="$namespace"
mv "$new" "$file"
