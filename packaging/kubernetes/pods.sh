# shellcheck shell=bash disable=SC2154
# Runs pods of the StatefulSet in the rendered manifests $1 as processes, for test-pods and test-api. What is not as in
# a cluster: each has a local address and a directory in place of its pod's. Source packaging/common.sh first.
set_=$(jq 'select(.kind == "StatefulSet")' "$1")
container=$(jq '.spec.template.spec.containers[0]' <<<"$set_")
name=$(jq -r .metadata.name <<<"$set_")
service=$(jq -r .spec.serviceName <<<"$set_")
settings=$(jq -r 'select(.kind == "ConfigMap").data["scribe.toml"]' "$1")
# The secret of an installation without authentication.
secret=("SCRIBE_CLUSTER_SECRET=secret of a test")
mapfile -t arguments < <(jq -r '.args[]' <<<"$container")
declare -A probes pids
for probe in livenessProbe readinessProbe; do probes[$probe]=$(jq -r ".$probe.httpGet.path" <<<"$container"); done

# Not 127.0.0.0/8, where a node has other rules for keys and host names than in a pod.
address() { echo "192.0.2.$((11 + $1))"; }
ip link set lo up
ip address add 192.0.2.1/24 dev lo
echo "127.0.0.1 localhost" >"$work/hosts"
for n in {0..6}; do echo "$(address "$n") $name-$n $name-$n.$service"; done >>"$work/hosts"
mount --bind "$work/hosts" /etc/hosts

at_end() { jobs -p | xargs --no-run-if-empty kill 2>/dev/null || true; wait; }
# Starts the pod with the ordinal $1, with the present $settings and $secret.
start() {
  local pod=$name-$1 environment
  mapfile -t environment < <(jq -r --arg pod "$pod" \
    '.env[] | .name + "=" + (.value // $pod) | gsub("\\$\\(SCRIBE_NODE_ID\\)"; $pod)' <<<"$container")
  mkdir -p "$work/$pod.etc"
  echo "$settings" >"$work/$pod.etc/scribe.toml"
  env "${secret[@]}" "${environment[@]}" "$BIN/scribe-node" "${arguments[@]//\/etc\/scribe/$work/$pod.etc}" \
    --data-dir "$work/$pod" --http-addr "$(address "$1"):8001" --raft-addr "$(address "$1"):9001" >>"$work/$pod.log" 2>&1 &
  # shellcheck disable=SC2034
  pids[$1]=$!
}
answers() { curl -sf "http://$name-$1.$service:8001${probes[$2]}"; }
scribe() { "$BIN/scribe" --server "http://$name-$1.$service:8001" "${@:2}"; }
# Prints the status that pod $1 gives a sender of the service, with curl's further arguments.
send() { curl -s -o /dev/null -w '%{http_code}' -H "Host: $name.ledger.svc" --data event "${@:2}" "$(address "$1"):8001/api/v1/events/app"; }
