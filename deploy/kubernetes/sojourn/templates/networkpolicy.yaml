{{- if .Values.networkPolicy.enabled }}
{{- $labels := include "sojourn.labels" (dict "release" .Release.Name) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Nodes among themselves, and commands in one of them that look at all.
    - ports: [{port: peers}, {port: http}]
      from:
        - podSelector:
            matchLabels: {{- $labels | nindent 14 }}
    - ports: [{port: http}]
      from:
        - podSelector:
            matchLabels: {{- include "sojourn.backupLabels" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "sojourn.hookLabels" . | nindent 14 }}
    {{- with .Values.networkPolicy.regions }}
    - ports: [{port: peers}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.clients }}
    - ports: [{port: grpc}, {port: redis}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: http}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
