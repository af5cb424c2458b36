{{- if eq .Values.certificates.from "cert-manager" }}
{{- $labels := include "sojourn.labels" (dict "release" .Release.Name) }}
{{- $authority := printf "%s-authority" .Release.Name }}
{{- $issuer := .Values.certificates.issuer | default (dict "name" $authority "kind" "Issuer") }}
{{- if not .Values.certificates.issuer }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ .Release.Name }}-root
  labels: {{- $labels | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $authority }}
  labels: {{- $labels | nindent 4 }}
spec:
  isCA: true
  commonName: Sojourn authority
  secretName: {{ $authority }}
  duration: 87600h
  # With a new key, pods that have the renewed certificate and those that do not would reject each other.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ .Release.Name }}-root, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $authority }}
  labels: {{- $labels | nindent 4 }}
spec:
  ca:
    secretName: {{ $authority }}
{{- end }}
---
# Nodes know each other by this name; it is the same for all of them.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- $labels | nindent 4 }}
spec:
  secretName: {{ .Release.Name }}-nodes
  dnsNames: [node.sojourn]
  usages: [server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{- toYaml $issuer | nindent 4 }}
---
# What clients see.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}-clients
  labels: {{- $labels | nindent 4 }}
spec:
  secretName: {{ .Release.Name }}-clients
  dnsNames:
    {{- range include "sojourn.regions" . | fromJsonArray }}
    {{- if .here }}
    - {{ .service }}
    - {{ .service }}.{{ $.Release.Namespace }}
    - {{ .service }}.{{ $.Release.Namespace }}.svc
    - {{ .service }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    - "*.{{ .inside }}"
    {{- end }}
    {{- end }}
    {{- range .Values.certificates.names }}
    - {{ . | quote }}
    {{- end }}
  usages: [server auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{- toYaml $issuer | nindent 4 }}
{{- end }}
