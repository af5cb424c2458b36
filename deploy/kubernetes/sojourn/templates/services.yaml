{{- range $region := include "sojourn.regions" . | fromJsonArray }}
{{- if .here }}
{{- $labels := include "sojourn.labels" (dict "release" $.Release.Name "region" .name) }}
{{- if not .witness }}
---
# For clients: the pods that can serve sessions.
apiVersion: v1
kind: Service
metadata:
  name: {{ .service }}
  labels: {{- $labels | nindent 4 }}
  {{- with $.Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.service.type }}
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
{{- end }}
---
# The names of the pods. Unready pods keep them: they need their peers to start, and to regain the region's lease.
apiVersion: v1
kind: Service
metadata:
  name: {{ .service }}-nodes
  labels:
    {{- $labels | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
    - {name: http, port: 7402, targetPort: http}
    - {name: peers, port: 7403, targetPort: peers}
{{- if $.Values.nodeServices.enabled }}
{{- range $at := until (int .nodesMax) }}
{{- $pod := printf "%s-%d" $region.service $at }}
---
# For nodes in other clusters.
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $region.domain }}
    {{- with $.Values.nodeServices.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  type: {{ $.Values.nodeServices.type }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - {name: peers, port: 7403, targetPort: peers}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
