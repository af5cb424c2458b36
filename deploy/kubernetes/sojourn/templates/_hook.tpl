{{/* The labels of hook pods. They differ from those of nodes, which Services and disruption budgets select. */}}
{{- define "sojourn.hookLabels" -}}
app.kubernetes.io/name: sojourn-hook
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* A Job that runs `sojourn` with `args` against a region, as the admin. */}}
{{- define "sojourn.hook" -}}
{{- $values := .root.Values -}}
{{- $region := .region -}}
{{- $tls := ne $values.certificates.from "none" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .name }}
  labels: {{- include "sojourn.hookLabels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .when }}
    helm.sh/hook-weight: {{ .weight | quote }}
    # It stays until the next run, because its log says what it changed or why it failed.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # The nodes may still be starting. Each command can be repeated.
  backoffLimit: {{ .retries }}
  ttlSecondsAfterFinished: 604800
  template:
    metadata:
      labels: {{- include "sojourn.hookLabels" .root | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- with $values.serviceAccountName }}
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
      {{- with $values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $region.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: sojourn
          image: "{{ $values.image.repository }}:{{ default .root.Chart.AppVersion $values.image.tag }}"
          imagePullPolicy: {{ $values.image.pullPolicy }}
          args: {{ toJson .args }}
          {{- with (.settings).secret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          env:
            - name: SOJOURN_NODE
              value: "{{ range $at := until (int $region.nodes) }}{{ if $at }},{{ end }}{{ $region.service }}-{{ $at }}.{{ $region.inside }}:7402{{ end }}"
            {{- if $tls }}
            - {name: SOJOURN_AUTHORITY, value: /etc/sojourn/clients/ca.crt}
            - {name: SOJOURN_USER, value: admin}
            - name: SOJOURN_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ $values.admin.secret }}, key: password}
            {{- end }}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      {{- if or $tls .settings }}
          volumeMounts:
            {{- if $tls }}
            - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
            {{- end }}
            {{- if .settings }}
            - {name: settings, mountPath: /etc/sojourn/settings, readOnly: true}
            {{- end }}
      volumes:
        {{- if $tls }}
        - name: clients
          secret:
            secretName: {{ .root.Release.Name }}-clients
            defaultMode: 0440
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- if .settings }}
        - name: settings
          configMap:
            name: {{ .root.Release.Name }}-settings
        {{- end }}
      {{- end }}
{{- end -}}
