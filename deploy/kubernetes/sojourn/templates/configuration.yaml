{{- /* A file for each pod, which reads it when it starts: the first pods of a region found it, later ones join. */ -}}
{{- $regions := include "sojourn.regions" . | fromJsonArray }}
{{- range $region := $regions }}
{{- if .here }}
{{- $service := .service }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .service }}
  labels: {{- include "sojourn.labels" (dict "release" $.Release.Name "region" .name) | nindent 4 }}
data:
  {{- range $at := until (int .nodesMax) }}
  {{- $pod := printf "%s-%d" $service $at }}
  {{ $pod }}.toml: |
    node.name = "{{ $pod }}"
    node.addresses = "{{ include "sojourn.addresses" (dict "pod" $pod "region" $region) }}"
    {{- if lt $at (len $region.zones) }}
    node.zone = {{ index $region.zones $at | quote }}
    {{- end }}
    {{- if lt $at (int $region.founders) }}
    node.id = {{ add $at 1 }}
    region.founders = [
    {{- range $founder := until (int $region.founders) }}
    {{- $pod := printf "%s-%d" $service $founder }}
      "{{ add $founder 1 }}:{{ $pod }}={{ include "sojourn.addresses" (dict "pod" $pod "region" $region) }}",
    {{- end }}
    ]
    {{- else }}
    join = "{{ $service }}-{{ ternary 1 0 (eq $at 0) }}.{{ $region.domain }}:7403"
    {{- end }}
    {{- include "sojourn.shared" (dict "root" $ "region" $region "regions" $regions) | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
