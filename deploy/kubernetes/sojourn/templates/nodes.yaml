{{- $regions := include "sojourn.regions" . | fromJsonArray }}
{{- range $region := $regions }}
{{- if .here }}
{{- $labels := include "sojourn.labels" (dict "release" $.Release.Name "region" .name) }}
{{- $replicas := int .nodes }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace .service | default dict }}
{{- include "sojourn.checkStorage" (dict "root" $ "service" .service "region" .name "running" $running) }}
{{- if gt (int .nodesMax) $replicas }}
{{- /* Pods that were added since must not be taken away by an upgrade. */}}
{{- $replicas = max $replicas (int (dig "spec" "replicas" 0 $running)) }}
{{- if or ($.Values.admin).secret (eq $.Values.certificates.from "none") }}
{{- /* Those beyond the maximum have been removed by the hook. */}}
{{- $replicas = min $replicas (int .nodesMax) }}
{{- end }}
{{- if not $running }}
{{- /* Nor by the one that creates the StatefulSet again for larger volumes. */}}
{{- range $at := until (int .nodesMax) }}
{{- if lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $region.service $at) }}
{{- $replicas = max $replicas (add $at 1) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .service }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ .service }}-nodes
  replicas: {{ $replicas }}
  # The founders wait for each other, so they start together. An update then asks a pod to stop although another one is down, and
  # may ignore `minReadySeconds`. So each pod waits by itself, in `preStop`.
  podManagementPolicy: Parallel
  # After a restart, the replicas of a pod need a moment to catch up.
  minReadySeconds: 10
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
        {{- with $.Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        sojourn/configuration: {{ include "sojourn.shared" (dict "root" $ "region" . "regions" $regions) | sha256sum }}
        {{- with .zones }}
        sojourn/zones: {{ join "," . | quote }}
        {{- end }}
        {{- with $.Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: false
      # Variables such as SOJOURN_PORT would be taken for keys of the configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $.Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq $.Values.sharing.machines "never" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $labels | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq $.Values.sharing.zones "never") }}
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      containers:
        - name: sojourn
          image: "{{ $.Values.image.repository }}:{{ default $.Chart.AppVersion $.Values.image.tag }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: [serve, --node-data-dir, /var/lib/sojourn, --config, /etc/sojourn/configuration/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if not .zones }}
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the node has no zone.
            - name: SOJOURN_NODE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- with $.Values.worldSecret }}
            - name: SOJOURN_REGION_WORLD
              valueFrom:
                secretKeyRef: {name: {{ . }}, key: id}
            {{- if not $region.witness }}
            - name: SOJOURN_WORLD_SECRET
              valueFrom:
                secretKeyRef: {name: {{ . }}, key: secret}
            - name: SOJOURN_WORLD_SECRET_BEFORE
              valueFrom:
                secretKeyRef: {name: {{ . }}, key: secret_before, optional: true}
            {{- end }}
            {{- end }}
            {{- if and ($.Values.admin).secret (not .witness) }}
            - name: SOJOURN_INITIAL_ADMIN_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ $.Values.admin.secret }}, key: password}
            {{- end }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: redis, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: peers, containerPort: 7403}
          {{- $scheme := ternary "HTTP" "HTTPS" (eq $.Values.certificates.from "none") }}
          # The process answers, also while it reads its log or waits for others: only one that hangs is restarted.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # The node can serve sessions, or makes them wait through a short WAN outage. After a long one, all pods are unready, so
          # the period adds to the downtime.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          lifecycle:
            # Until the others have a majority without it, and no new clients are sent here. Then SIGTERM has the node hand over what
            # it leads. If all running pods wait, the region is being uninstalled.
            preStop:
              exec:
                command: [/usr/bin/sojourn, cluster, ok-to-stop, --wait, --then, 5s, --unless-all-wait, 1m]
          resources: {{- toYaml .resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/sojourn}
            - {name: configuration, mountPath: /etc/sojourn/configuration, readOnly: true}
            {{- if ne $.Values.certificates.from "none" }}
            - {name: nodes, mountPath: /etc/sojourn/nodes, readOnly: true}
            - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
            {{- end }}
            {{- if and $.Values.sealingSecret (not .witness) }}
            - {name: sealing, mountPath: /etc/sojourn/sealing, readOnly: true}
            {{- end }}
            {{- if ($.Values.geo).volume }}
            - {name: geo, mountPath: /etc/sojourn/geo, readOnly: true}
            {{- end }}
      volumes:
        - name: configuration
          configMap:
            name: {{ .service }}
        {{- if ne $.Values.certificates.from "none" }}
        - name: nodes
          secret:
            secretName: {{ $.Release.Name }}-nodes
            defaultMode: 0440
        - name: clients
          secret:
            secretName: {{ $.Release.Name }}-clients
            defaultMode: 0440
        {{- end }}
        {{- with and (not .witness) $.Values.sealingSecret }}
        - name: sealing
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with ($.Values.geo).volume }}
        - name: geo
          {{- toYaml . | nindent 10 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.storage.size }}
---
# One pod at a time may be taken away by maintenance of the machines.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .service }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
{{- end }}
{{- end }}
