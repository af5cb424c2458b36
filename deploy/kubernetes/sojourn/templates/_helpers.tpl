{{/* The regions with all that follows from the values, as JSON. */}}
{{- define "sojourn.regions" -}}
{{- $all := list -}}
{{- $names := list -}}
{{- range .Values.regions -}}
{{- $names = append $names .name -}}
{{- $here := or (empty $.Values.here) (has .name $.Values.here) -}}
{{- if not (or $here .domain) -}}
{{- fail (printf "regions: %s is not run by this release, so set its `domain`: the DNS suffix of its pod names" .name) -}}
{{- end -}}
{{- if .witness -}}
{{- range keys (pick . "nodes" "nodesMax" "founders" "backup") -}}
{{- fail (printf "regions: a witness is one pod without sessions, so remove its `%s`" .) -}}
{{- end -}}
{{- if ne (len $.Values.regions) 3 -}}
{{- fail "regions: a witness needs exactly two regions beside it" -}}
{{- end -}}
{{- end -}}
{{- $usual := ternary 1 3 (eq (toString .witness) "true") -}}
{{- $nodes := int (default $usual .nodes) -}}
{{- $founders := int (ternary .founders $usual (hasKey . "founders")) -}}
{{- $nodesMax := int (default $nodes .nodesMax) -}}
{{- if lt $nodesMax $nodes -}}
{{- fail (printf "regions: %s has %d nodes, which is more than its `nodesMax`" .name $nodes) -}}
{{- end -}}
{{- if gt $founders $nodes -}}
{{- fail (printf "regions: %s has %d nodes, so set `founders: %d`, or 0 if the region is already running" .name $nodes $nodes) -}}
{{- end -}}
{{- $service := printf "%s-%s" $.Release.Name .name -}}
{{- $inside := printf "%s-nodes.%s.svc.%s" $service $.Release.Namespace $.Values.clusterDomain -}}
{{- $all = append $all (dict
    "name" .name "number" (int .number) "here" $here "nodes" $nodes "nodesMax" $nodesMax "founders" $founders
    "witness" (default false .witness) "resources" (default $.Values.resources .resources)
    "service" $service "inside" $inside "domain" (default $inside .domain) "zones" (default list .zones)
    "backup" (default "" .backup) "coordinates" (default "" .coordinates) "nodeSelector" (default dict .nodeSelector)) -}}
{{- end -}}
{{- range .Values.here -}}
{{- if not (has . $names) -}}
{{- fail (printf "here: %s is not listed in `regions`" .) -}}
{{- end -}}
{{- end -}}
{{- if and (gt (len $all) 1) (not .Values.worldSecret) -}}
{{- fail "worldSecret: required with several regions; values.yaml shows how to create it" -}}
{{- end -}}
{{- if and (hasKey .Values.config "client_tls.authority") (ne .Values.certificates.from "none") -}}
{{- fail "config: with `client_tls.authority` the probes would need a client certificate, which Kubernetes probes cannot present" -}}
{{- end -}}
{{- range keys (pick (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "sojourn/region") -}}
{{- fail (printf "podLabels: the chart selects its pods by %s, so remove that label" .) -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{/* The labels of what belongs to a region; of all regions without one. They hold no version, which would restart pods. */}}
{{- define "sojourn.labels" -}}
app.kubernetes.io/name: sojourn
app.kubernetes.io/instance: {{ .release }}
{{- with .region }}
sojourn/region: {{ . }}
{{- end }}
{{- end -}}

{{/* The labels of backup pods. They differ from those of nodes, which Services and disruption budgets select. */}}
{{- define "sojourn.backupLabels" -}}
app.kubernetes.io/name: sojourn-backup
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Where others reach a pod: peers/redis/grpc/http. Other clusters need the first of them only. */}}
{{- define "sojourn.addresses" -}}
{{- printf "%s.%s:7403/%s.%s:7401/%s.%s:7400/%s.%s:7402" .pod .region.domain .pod .region.inside .pod .region.inside .pod .region.inside -}}
{{- end -}}

{{/* What all pods of a region have in their configuration. They are restarted when it changes, so it leaves out how many there are. */}}
{{- define "sojourn.shared" -}}
{{- $values := .root.Values -}}
region.id = {{ .region.number }}
region.name = {{ toJson .region.name }}
{{- with .region.coordinates }}
region.coordinates = {{ toJson . }}
{{- end }}
{{- if .region.witness }}
region.witness = true
{{- end }}
{{- if gt (len .regions) 1 }}
world.regions = [
{{- range $region := .regions }}
{{- if not .witness }}
  "{{ .number }}:{{ .name }}={{ range $at := until 3 }}{{ if $at }}/{{ end }}{{ $region.service }}-{{ $at }}.{{ $region.domain }}:7403{{ end }}",
{{- end }}
{{- end }}
]
{{- end }}
{{- $any := ternary "[::]" "0.0.0.0" (eq (toString $values.ipv6) "true") }}
listen.grpc = "{{ $any }}:7400"
listen.resp = "{{ $any }}:7401"
listen.http = "{{ $any }}:7402"
listen.peers = "{{ $any }}:7403"
{{- if and $values.sealingSecret (not .region.witness) }}
sealing.keys = "/etc/sojourn/sealing/keys"
{{- end }}
{{- if ($values.geo).volume }}
geo.database = {{ printf "/etc/sojourn/geo/%s" $values.geo.file | toJson }}
{{- end }}
{{- if eq $values.certificates.from "none" }}
insecure = true
{{- else }}
tls.certificate = "/etc/sojourn/nodes/tls.crt"
tls.key = "/etc/sojourn/nodes/tls.key"
tls.authority = "/etc/sojourn/nodes/ca.crt"
client_tls.certificate = "/etc/sojourn/clients/tls.crt"
client_tls.key = "/etc/sojourn/clients/tls.key"
{{- end }}
log.format = {{ toJson (get $values.config "log.format" | default "json") }}
{{- range $key, $value := omit $values.config "log.format" }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end -}}

{{/* A storage size in bytes. The API server rewrites sizes, for example 1.5Gi as 1536Mi. */}}
{{- define "sojourn.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) -}}
{{- $bytes := float64 (trimSuffix $unit (toString .)) -}}
{{- range until (int (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (trimSuffix "i" $unit) | default 0)) -}}
{{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) -}}
{{- end -}}
{{- printf "%.0f" (ternary (divf $bytes 1000) $bytes (eq $unit "m")) -}}
{{- end -}}

{{/* Fails if the volumes of a running StatefulSet would change, which Kubernetes refuses without saying what to do. */}}
{{- define "sojourn.checkStorage" -}}
{{- $namespace := .root.Release.Namespace -}}
{{- $wanted := .root.Values.storage -}}
{{- range dig "spec" "volumeClaimTemplates" list .running -}}
{{- $size := .spec.resources.requests.storage -}}
{{- if ne (dig "spec" "storageClassName" "" .) $wanted.className -}}
{{- fail (printf "storage.className: the volumes of %s cannot change their class; keep %q" $.service (dig "spec" "storageClassName" "" .)) -}}
{{- end -}}
{{- if ne (include "sojourn.bytes" $size) (include "sojourn.bytes" $wanted.size) -}}
{{- $claims := printf "$(kubectl get pvc --namespace %s --selector app.kubernetes.io/instance=%s,sojourn/region=%s --output name)" $namespace $.root.Release.Name $.region -}}
{{- fail (join "\n" (list
    (printf "storage.size: %s has volumes of %s, and Kubernetes cannot change that in a StatefulSet. Volumes cannot shrink. To grow them while the pods keep running, run these commands and upgrade again:" $.service $size)
    (printf "    kubectl patch --namespace %s %s --patch '{\"spec\":{\"resources\":{\"requests\":{\"storage\":\"%s\"}}}}'" $namespace $claims $wanted.size)
    (printf "    kubectl delete statefulset --namespace %s %s --cascade=orphan" $namespace $.service))) -}}
{{- end -}}
{{- end -}}
{{- end -}}
