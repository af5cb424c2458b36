{{- /* Jobs that Helm runs around an installation or upgrade, and waits for. */ -}}
{{- $regions := include "sojourn.regions" . | fromJsonArray }}
{{- $settings := .Values.settings | default dict }}
{{- $hasAccess := or (.Values.admin).secret (eq .Values.certificates.from "none") }}
{{- $own := list }}
{{- range $regions }}
{{- if and .here (not .witness) }}{{ $own = append $own . }}{{ end }}
{{- end }}

{{- if $hasAccess }}
{{- range $region := $own }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace .service | default dict }}
{{- $leaving := list }}
{{- range untilStep (int .nodesMax) (int (dig "spec" "replicas" 0 $running)) 1 }}
{{- $leaving = prepend $leaving (printf "%s-%d" $region.service .) }}
{{- end }}
{{- if $leaving }}
{{- include "sojourn.hook" (dict "root" $ "region" . "name" (printf "%s-drain" .service) "when" "pre-upgrade" "weight" 0 "retries" 2
    "args" (concat (list "cluster" "decommission") $leaving)) }}
{{- end }}
{{- end }}

{{- range $regions }}
{{- if and .witness $own }}
{{- include "sojourn.hook" (dict "root" $ "region" (first $own) "name" (printf "%s-admit" .service) "when" "post-install,post-upgrade"
    "weight" 0 "retries" 6
    "args" (list "region" "add" .name (printf "%s-0.%s:7403" .service .domain) "--id" (toString (int .number)) "--witness")) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and $settings.file $own }}
{{- if not $hasAccess }}
{{- fail "admin.secret: required for `settings.file`; values.yaml shows how to create it" }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-settings
  labels: {{- include "sojourn.labels" (dict "release" .Release.Name) | nindent 4 }}
# As bytes, because YAML would reject some files that were saved on Windows.
binaryData:
  settings.toml: {{ b64enc $settings.file }}
{{- $args := list "settings" "apply" "/etc/sojourn/settings/settings.toml" }}
{{- if $settings.prune }}{{ $args = append $args "--prune" }}{{ end }}
{{- include "sojourn.hook" (dict "root" . "region" (first $own) "name" (printf "%s-settings" .Release.Name)
    "when" "post-install,post-upgrade" "weight" 1 "retries" 6 "args" $args "settings" $settings) }}
{{- end }}
