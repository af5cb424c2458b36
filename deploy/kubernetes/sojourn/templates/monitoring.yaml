{{- $labels := include "sojourn.labels" (dict "release" .Release.Name) }}
{{- if .Values.monitoring.serviceMonitor }}
{{- $name := "" }}
{{- range include "sojourn.regions" . | fromJsonArray }}
{{- if .here }}{{ $name = .service }}{{ end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alerts look for the job `sojourn`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: 15s
      # The alerts tell regions apart by this label.
      relabelings:
        - sourceLabels: [__meta_kubernetes_service_label_sojourn_region]
          targetLabel: node_region
      {{- if ne .Values.certificates.from "none" }}
      scheme: https
      tlsConfig:
        ca:
          secret: {name: {{ .Release.Name }}-clients, key: ca.crt}
        # One of the names that the certificate is for.
        serverName: {{ $name }}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- $labels | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "alerts.yml" | trim | nindent 2 }}
    {{- range include "sojourn.regions" . | fromJsonArray }}
    {{- if and .here .backup }}
    {{- $job := printf "{namespace=%q, cronjob=\"%s-backup\"}" $.Release.Namespace .service }}
    {{- $hours := int ($.Values.backup.alertAfterHours | default 36) }}
    - name: {{ .service }}-backup
      rules:
        # From kube-state-metrics. A job that has never succeeded counts from its creation.
        - alert: SojournBackupOld
          expr: |
            time() - (max(kube_cronjob_status_last_successful_time{{ $job }}) or max(kube_cronjob_created{{ $job }})) > {{ $hours }} * 3600
              or absent(kube_cronjob_created{{ $job }})
          for: 15m
          labels: {severity: warning, node_region: {{ .name | quote }}}
          annotations:
            summary: "no backup of {{ .name }} is known to have succeeded in {{ $hours }} hours; see the log of the job {{ .service }}-backup"
            runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
    {{- end }}
    {{- end }}
{{- end }}
