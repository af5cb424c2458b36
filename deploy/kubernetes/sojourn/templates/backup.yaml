{{- range $region := include "sojourn.regions" . | fromJsonArray }}
{{- if and .here .backup }}
{{- $settings := $.Values.backup }}
{{- $tls := ne $.Values.certificates.from "none" }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .service }}-backup
  labels: {{- include "sojourn.labels" (dict "release" $.Release.Name "region" .name) | nindent 4 }}
spec:
  schedule: {{ $settings.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: {{ $settings.deadlineSeconds }}
      template:
        metadata:
          labels: {{- include "sojourn.backupLabels" $ | nindent 12 }}
        spec:
          restartPolicy: Never
          {{- with $settings.serviceAccountName }}
          serviceAccountName: {{ . | quote }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile:
              type: RuntimeDefault
          {{- with $.Values.image.pullSecrets }}
          imagePullSecrets: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- /* Pinned sessions must not pass through another area. */}}
          {{- with .nodeSelector }}
          nodeSelector: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $.Values.tolerations }}
          tolerations: {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
            - name: backup
              image: "{{ $.Values.image.repository }}:{{ default $.Chart.AppVersion $.Values.image.tag }}"
              imagePullPolicy: {{ $.Values.image.pullPolicy }}
              args: [backup, {{ .backup | quote }}, --keep, {{ $settings.keep | quote }}]
              envFrom:
                - secretRef: {name: {{ required "backup.secret: required for `regions[].backup`; values.yaml shows how to create it" $settings.secret }}}
              env:
                - name: SOJOURN_NODE
                  value: "{{ range $at := until (int .nodes) }}{{ if $at }},{{ end }}{{ $region.service }}-{{ $at }}.{{ $region.inside }}:7402{{ end }}"
                {{- if $tls }}
                - {name: SOJOURN_AUTHORITY, value: /etc/sojourn/clients/ca.crt}
                {{- end }}
              resources: {{- toYaml $settings.resources | nindent 16 }}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              {{- if $tls }}
              volumeMounts:
                - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
          volumes:
            - name: clients
              secret:
                secretName: {{ $.Release.Name }}-clients
                defaultMode: 0440
                items: [{key: ca.crt, path: ca.crt}]
              {{- end }}
{{- end }}
{{- end }}
