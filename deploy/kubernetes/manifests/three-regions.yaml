# Three regions in one cluster, after values/three-regions.yaml.
# Made by deploy/kubernetes/render.sh from the chart beside it.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: sojourn
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
  policyTypes: [Ingress]
  ingress:
    # Nodes among themselves, and commands in one of them that look at all.
    - ports: [{port: peers}, {port: http}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn
              app.kubernetes.io/instance: sojourn
    - ports: [{port: http}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn-backup
              app.kubernetes.io/instance: sojourn
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn-hook
              app.kubernetes.io/instance: sojourn
    - ports: [{port: grpc}, {port: redis}]
      from:
        - namespaceSelector: {}
    - ports: [{port: http}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
---
# One pod at a time may be taken away by maintenance of the machines.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sojourn-na
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: na
---
# One pod at a time may be taken away by maintenance of the machines.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sojourn-eu
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: eu
---
# One pod at a time may be taken away by maintenance of the machines.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sojourn-apac
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: apac
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sojourn-na
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
data:
  sojourn-na-0.toml: |
    node.name = "sojourn-na-0"
    node.addresses = "sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7402"
    node.id = 1
    region.founders = [
      "1:sojourn-na-0=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-na-1=sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-na-2=sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 0
    region.name = "na"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-na-1.toml: |
    node.name = "sojourn-na-1"
    node.addresses = "sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7402"
    node.id = 2
    region.founders = [
      "1:sojourn-na-0=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-na-1=sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-na-2=sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 0
    region.name = "na"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-na-2.toml: |
    node.name = "sojourn-na-2"
    node.addresses = "sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7402"
    node.id = 3
    region.founders = [
      "1:sojourn-na-0=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-na-1=sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-na-2=sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7401/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7400/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 0
    region.name = "na"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sojourn-eu
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
data:
  sojourn-eu-0.toml: |
    node.name = "sojourn-eu-0"
    node.addresses = "sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7402"
    node.id = 1
    region.founders = [
      "1:sojourn-eu-0=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-eu-1=sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-eu-2=sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 1
    region.name = "eu"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-eu-1.toml: |
    node.name = "sojourn-eu-1"
    node.addresses = "sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7402"
    node.id = 2
    region.founders = [
      "1:sojourn-eu-0=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-eu-1=sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-eu-2=sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 1
    region.name = "eu"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-eu-2.toml: |
    node.name = "sojourn-eu-2"
    node.addresses = "sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7402"
    node.id = 3
    region.founders = [
      "1:sojourn-eu-0=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-eu-1=sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-eu-2=sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7401/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7400/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 1
    region.name = "eu"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sojourn-apac
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
data:
  sojourn-apac-0.toml: |
    node.name = "sojourn-apac-0"
    node.addresses = "sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7402"
    node.id = 1
    region.founders = [
      "1:sojourn-apac-0=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-apac-1=sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-apac-2=sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 2
    region.name = "apac"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-apac-1.toml: |
    node.name = "sojourn-apac-1"
    node.addresses = "sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7402"
    node.id = 2
    region.founders = [
      "1:sojourn-apac-0=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-apac-1=sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-apac-2=sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 2
    region.name = "apac"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
  sojourn-apac-2.toml: |
    node.name = "sojourn-apac-2"
    node.addresses = "sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7402"
    node.id = 3
    region.founders = [
      "1:sojourn-apac-0=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "2:sojourn-apac-1=sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
      "3:sojourn-apac-2=sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7401/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7400/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7402",
    ]
    region.id = 2
    region.name = "apac"
    world.regions = [
      "0:na=sojourn-na-0.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-1.sojourn-na-nodes.sojourn.svc.cluster.local:7403/sojourn-na-2.sojourn-na-nodes.sojourn.svc.cluster.local:7403",
      "1:eu=sojourn-eu-0.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-1.sojourn-eu-nodes.sojourn.svc.cluster.local:7403/sojourn-eu-2.sojourn-eu-nodes.sojourn.svc.cluster.local:7403",
      "2:apac=sojourn-apac-0.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-1.sojourn-apac-nodes.sojourn.svc.cluster.local:7403/sojourn-apac-2.sojourn-apac-nodes.sojourn.svc.cluster.local:7403",
    ]
    listen.grpc = "0.0.0.0:7400"
    listen.resp = "0.0.0.0:7401"
    listen.http = "0.0.0.0:7402"
    listen.peers = "0.0.0.0:7403"
    tls.certificate = "/etc/sojourn/nodes/tls.crt"
    tls.key = "/etc/sojourn/nodes/tls.key"
    tls.authority = "/etc/sojourn/nodes/ca.crt"
    client_tls.certificate = "/etc/sojourn/clients/tls.crt"
    client_tls.key = "/etc/sojourn/clients/tls.key"
    log.format = "json"
---
# For clients: the pods that can serve sessions.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-na
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
---
# The names of the pods. Unready pods keep them: they need their peers to start, and to regain the region's lease.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-na-nodes
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
    - {name: http, port: 7402, targetPort: http}
    - {name: peers, port: 7403, targetPort: peers}
---
# For clients: the pods that can serve sessions.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-eu
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
---
# The names of the pods. Unready pods keep them: they need their peers to start, and to regain the region's lease.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-eu-nodes
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
    - {name: http, port: 7402, targetPort: http}
    - {name: peers, port: 7403, targetPort: peers}
---
# For clients: the pods that can serve sessions.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-apac
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
---
# The names of the pods. Unready pods keep them: they need their peers to start, and to regain the region's lease.
apiVersion: v1
kind: Service
metadata:
  name: sojourn-apac-nodes
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: redis, port: 7401, targetPort: redis}
    - {name: http, port: 7402, targetPort: http}
    - {name: peers, port: 7403, targetPort: peers}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sojourn-na
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: na
spec:
  serviceName: sojourn-na-nodes
  replicas: 3
  # The founders wait for each other, so they start together. An update then asks a pod to stop although another one is down, and
  # may ignore `minReadySeconds`. So each pod waits by itself, in `preStop`.
  podManagementPolicy: Parallel
  # After a restart, the replicas of a pod need a moment to catch up.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: na
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sojourn
        app.kubernetes.io/instance: sojourn
        sojourn/region: na
      annotations:
        sojourn/configuration: 93e69e31b9bb012d07b38e555d67b4c36049919246bb829857ed8c87798033a8
    spec:
      automountServiceAccountToken: false
      # Variables such as SOJOURN_PORT would be taken for keys of the configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        topology.kubernetes.io/region: us-east-1
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: sojourn
                  app.kubernetes.io/instance: sojourn
                  sojourn/region: na
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn
              app.kubernetes.io/instance: sojourn
              sojourn/region: na
      containers:
        - name: sojourn
          image: "sojourn:0.7.0"
          imagePullPolicy: IfNotPresent
          args: [serve, --node-data-dir, /var/lib/sojourn, --config, /etc/sojourn/configuration/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the node has no zone.
            - name: SOJOURN_NODE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: SOJOURN_REGION_WORLD
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: id}
            - name: SOJOURN_WORLD_SECRET
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret}
            - name: SOJOURN_WORLD_SECRET_BEFORE
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret_before, optional: true}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: redis, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: peers, containerPort: 7403}
          # The process answers, also while it reads its log or waits for others: only one that hangs is restarted.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # The node can serve sessions, or makes them wait through a short WAN outage. After a long one, all pods are unready, so
          # the period adds to the downtime.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          lifecycle:
            # Until the others have a majority without it, and no new clients are sent here. Then SIGTERM has the node hand over what
            # it leads. If all running pods wait, the region is being uninstalled.
            preStop:
              exec:
                command: [/usr/bin/sojourn, cluster, ok-to-stop, --wait, --then, 5s, --unless-all-wait, 1m]
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/sojourn}
            - {name: configuration, mountPath: /etc/sojourn/configuration, readOnly: true}
            - {name: nodes, mountPath: /etc/sojourn/nodes, readOnly: true}
            - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
      volumes:
        - name: configuration
          configMap:
            name: sojourn-na
        - name: nodes
          secret:
            secretName: sojourn-nodes
            defaultMode: 0440
        - name: clients
          secret:
            secretName: sojourn-clients
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sojourn-eu
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: eu
spec:
  serviceName: sojourn-eu-nodes
  replicas: 3
  # The founders wait for each other, so they start together. An update then asks a pod to stop although another one is down, and
  # may ignore `minReadySeconds`. So each pod waits by itself, in `preStop`.
  podManagementPolicy: Parallel
  # After a restart, the replicas of a pod need a moment to catch up.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: eu
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sojourn
        app.kubernetes.io/instance: sojourn
        sojourn/region: eu
      annotations:
        sojourn/configuration: 0e29847d7c387853b2190c30e5642a3e9fe938ac37ca83295d35e765be49eddc
    spec:
      automountServiceAccountToken: false
      # Variables such as SOJOURN_PORT would be taken for keys of the configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        topology.kubernetes.io/region: eu-central-1
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: sojourn
                  app.kubernetes.io/instance: sojourn
                  sojourn/region: eu
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn
              app.kubernetes.io/instance: sojourn
              sojourn/region: eu
      containers:
        - name: sojourn
          image: "sojourn:0.7.0"
          imagePullPolicy: IfNotPresent
          args: [serve, --node-data-dir, /var/lib/sojourn, --config, /etc/sojourn/configuration/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the node has no zone.
            - name: SOJOURN_NODE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: SOJOURN_REGION_WORLD
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: id}
            - name: SOJOURN_WORLD_SECRET
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret}
            - name: SOJOURN_WORLD_SECRET_BEFORE
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret_before, optional: true}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: redis, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: peers, containerPort: 7403}
          # The process answers, also while it reads its log or waits for others: only one that hangs is restarted.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # The node can serve sessions, or makes them wait through a short WAN outage. After a long one, all pods are unready, so
          # the period adds to the downtime.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          lifecycle:
            # Until the others have a majority without it, and no new clients are sent here. Then SIGTERM has the node hand over what
            # it leads. If all running pods wait, the region is being uninstalled.
            preStop:
              exec:
                command: [/usr/bin/sojourn, cluster, ok-to-stop, --wait, --then, 5s, --unless-all-wait, 1m]
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/sojourn}
            - {name: configuration, mountPath: /etc/sojourn/configuration, readOnly: true}
            - {name: nodes, mountPath: /etc/sojourn/nodes, readOnly: true}
            - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
      volumes:
        - name: configuration
          configMap:
            name: sojourn-eu
        - name: nodes
          secret:
            secretName: sojourn-nodes
            defaultMode: 0440
        - name: clients
          secret:
            secretName: sojourn-clients
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sojourn-apac
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
    sojourn/region: apac
spec:
  serviceName: sojourn-apac-nodes
  replicas: 3
  # The founders wait for each other, so they start together. An update then asks a pod to stop although another one is down, and
  # may ignore `minReadySeconds`. So each pod waits by itself, in `preStop`.
  podManagementPolicy: Parallel
  # After a restart, the replicas of a pod need a moment to catch up.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: sojourn
      app.kubernetes.io/instance: sojourn
      sojourn/region: apac
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sojourn
        app.kubernetes.io/instance: sojourn
        sojourn/region: apac
      annotations:
        sojourn/configuration: 712bb729a853cbfe12afa99982170f23f5e9059ee12e9acfbed68bf424c76729
    spec:
      automountServiceAccountToken: false
      # Variables such as SOJOURN_PORT would be taken for keys of the configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        topology.kubernetes.io/region: ap-southeast-1
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: sojourn
                  app.kubernetes.io/instance: sojourn
                  sojourn/region: apac
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: sojourn
              app.kubernetes.io/instance: sojourn
              sojourn/region: apac
      containers:
        - name: sojourn
          image: "sojourn:0.7.0"
          imagePullPolicy: IfNotPresent
          args: [serve, --node-data-dir, /var/lib/sojourn, --config, /etc/sojourn/configuration/$(POD_NAME).toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes 1.35 and later copy this label from the machine. Without it, the node has no zone.
            - name: SOJOURN_NODE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: SOJOURN_REGION_WORLD
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: id}
            - name: SOJOURN_WORLD_SECRET
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret}
            - name: SOJOURN_WORLD_SECRET_BEFORE
              valueFrom:
                secretKeyRef: {name: sojourn-world, key: secret_before, optional: true}
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: redis, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: peers, containerPort: 7403}
          # The process answers, also while it reads its log or waits for others: only one that hangs is restarted.
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # The node can serve sessions, or makes them wait through a short WAN outage. After a long one, all pods are unready, so
          # the period adds to the downtime.
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          lifecycle:
            # Until the others have a majority without it, and no new clients are sent here. Then SIGTERM has the node hand over what
            # it leads. If all running pods wait, the region is being uninstalled.
            preStop:
              exec:
                command: [/usr/bin/sojourn, cluster, ok-to-stop, --wait, --then, 5s, --unless-all-wait, 1m]
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/sojourn}
            - {name: configuration, mountPath: /etc/sojourn/configuration, readOnly: true}
            - {name: nodes, mountPath: /etc/sojourn/nodes, readOnly: true}
            - {name: clients, mountPath: /etc/sojourn/clients, readOnly: true}
      volumes:
        - name: configuration
          configMap:
            name: sojourn-apac
        - name: nodes
          secret:
            secretName: sojourn-nodes
            defaultMode: 0440
        - name: clients
          secret:
            secretName: sojourn-clients
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: sojourn-authority
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  isCA: true
  commonName: Sojourn authority
  secretName: sojourn-authority
  duration: 87600h
  # With a new key, pods that have the renewed certificate and those that do not would reject each other.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: sojourn-root, kind: Issuer}
---
# Nodes know each other by this name; it is the same for all of them.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: sojourn-nodes
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  secretName: sojourn-nodes
  dnsNames: [node.sojourn]
  usages: [server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef:
    kind: Issuer
    name: sojourn-authority
---
# What clients see.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: sojourn-clients
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  secretName: sojourn-clients
  dnsNames:
    - sojourn-na
    - sojourn-na.sojourn
    - sojourn-na.sojourn.svc
    - sojourn-na.sojourn.svc.cluster.local
    - "*.sojourn-na-nodes.sojourn.svc.cluster.local"
    - sojourn-eu
    - sojourn-eu.sojourn
    - sojourn-eu.sojourn.svc
    - sojourn-eu.sojourn.svc.cluster.local
    - "*.sojourn-eu-nodes.sojourn.svc.cluster.local"
    - sojourn-apac
    - sojourn-apac.sojourn
    - sojourn-apac.sojourn.svc
    - sojourn-apac.sojourn.svc.cluster.local
    - "*.sojourn-apac-nodes.sojourn.svc.cluster.local"
  usages: [server auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef:
    kind: Issuer
    name: sojourn-authority
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: sojourn-root
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: sojourn-authority
  labels:
    app.kubernetes.io/name: sojourn
    app.kubernetes.io/instance: sojourn
spec:
  ca:
    secretName: sojourn-authority
