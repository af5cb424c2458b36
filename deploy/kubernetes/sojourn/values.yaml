# All settings with their defaults. The chart's README says how they belong together.

image:
  # Where the image is that deploy/container makes.
  repository: sojourn
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The regions of the world, the same list in every cluster. In each:
#   name, number    of its own, for good
#   nodes           how many pods it has, 3 by default
#   nodesMax        up to how many are added by themselves when the region is busy; none by default. The README says what that needs
#   founders        how many of them found it, 3 by default. Set it to 0 once the region runs: a pod that lost its volume can then join
#   zones           the zone of each pod, in order. Needed only before Kubernetes 1.35, which tells pods their zone
#   domain          what follows the names of its pods. By default they are looked for in this cluster
#   coordinates     where it is, in degrees north and east, such as "50.11,8.68"; known for na, eu and apac
#   nodeSelector    machines for its pods, such as {topology.kubernetes.io/region: europe-west3}
#   backup          where this region stores scheduled backups, such as s3://BUCKET/sojourn/. Set it for one region of each area
#   resources       for its pods, instead of the general `resources`
#   witness         true for a third site that only votes: one pod, without sessions. See values/witness.yaml
regions:
  - name: na
    number: 0

# The names of the regions that this release runs. By default all of them.
here: []

clusterDomain: cluster.local

# Whether the pods listen on IPv6 too. IPv6-only clusters need it.
ipv6: false

# A Secret with what all regions share. Needed with several regions, and good to have from the start if there may be some later:
#   kubectl create secret generic sojourn-world --from-literal=id=$(openssl rand -hex 16) --from-literal=secret=$(openssl rand -hex 32)
worldSecret: ""

admin:
  # A Secret whose entry `password` (12 characters or more) becomes that of the user `admin` in a new cluster. The chart's hooks log in
  # with it to apply `settings`, to drain pods before a scale-down, and to admit a witness.
  #   kubectl create secret generic sojourn-admin --from-literal=password=$(openssl rand -hex 16)
  secret: ""

# Namespaces, users, the failover policy and areas, applied after each installation and upgrade.
settings:
  # The text of a settings file: --set-file settings.file=settings.toml
  file: ""
  # A Secret with the environment variables that its passwords refer to.
  secret: ""
  # Whether to remove what the file does not list, including namespaces with their sessions. The file must then list the user `admin`.
  prune: false

# Further keys of a node's configuration, such as {"log.level": "debug"}. A change restarts the pods, one after the other.
config: {}

# A Secret whose entry `keys` is the key file for encryption at rest. Nodes reload it when it changes:
#   kubectl create secret generic sojourn-keys --from-file=keys
sealingSecret: ""

# A geo-IP database that replaces the built-in one.
geo:
  # Any volume source, such as {persistentVolumeClaim: {claimName: geoip, readOnly: true}}.
  volume: {}
  # The file in that volume.
  file: GeoLite2-Country.mmdb

# For the regions that have `backup`.
backup:
  schedule: "0 3 * * *"
  # How many backups of each area are kept. Those of another cluster, such as an earlier installation, are never deleted.
  keep: 7
  deadlineSeconds: 21600
  # With `monitoring.alerts`, the age of the last backup at which SojournBackupOld fires. It needs kube-state-metrics.
  alertAfterHours: 36
  # A Secret with the job's environment: an admin's token, and the AWS_* variables of docs/operate/backup.md.
  #   kubectl create secret generic sojourn-backup --from-literal=SOJOURN_TOKEN=... --from-literal=AWS_ACCESS_KEY_ID=... \
  #       --from-literal=AWS_SECRET_ACCESS_KEY=... --from-literal=AWS_REGION=...
  secret: ""
  # An existing ServiceAccount that is bound to a cloud role. The Secret then needs no access key.
  serviceAccountName: ""
  resources:
    requests:
      cpu: 100m
      memory: 256Mi

certificates:
  # cert-manager   has them made and renewed
  # secrets        you make the Secrets RELEASE-nodes and RELEASE-clients, each with tls.crt, tls.key and ca.crt
  # none           no TLS: everybody who reaches a pod can administer the region
  from: cert-manager
  # For cert-manager: the issuer, such as {name: sojourn, kind: ClusterIssuer}. Regions in several clusters need one with the same
  # authority. By default this release makes an authority of its own.
  issuer: {}
  # Further names by which clients reach the nodes, such as that of a load balancer.
  names: []

# The Service RELEASE-REGION, for clients.
service:
  type: ClusterIP
  annotations: {}

# A Service for each pod, by which nodes in other clusters reach it as POD.DOMAIN (see `regions`). external-dns can make the names.
nodeServices:
  enabled: false
  type: LoadBalancer
  annotations: {}

storage:
  # For the log (4Gi) and the sessions. Fast and durable writes matter most; ext4 or XFS. The README says how to raise it later.
  size: 20Gi
  # By default the cluster's default class.
  className: ""

# Half of the memory limit caches sessions. At 80% of it, the region refuses new sessions.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

# Whether two pods of a region may share a machine or a zone: `never`, or `reluctantly`, if nothing else is free.
sharing:
  machines: never
  zones: reluctantly

tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Further environment variables of the nodes, as in a container's `env`.
extraEnv: []
# An existing ServiceAccount for the nodes and the hooks. They do not use the Kubernetes API.
serviceAccountName: ""

# How long a pod goes on that is to stop while the others have no majority without it: a week. Otherwise it stops within seconds.
terminationGracePeriodSeconds: 604800

networkPolicy:
  enabled: true
  # Who may connect, as in the `from` of a NetworkPolicy: applications (those outside of the cluster as {ipBlock: {cidr: 0.0.0.0/0}}),
  clients:
    - namespaceSelector: {}
  # Prometheus,
  monitoring:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
  # and the nodes of regions in other clusters, such as {ipBlock: {cidr: 10.2.0.0/16}}. Those of this release always may.
  regions: []

# For the Prometheus operator.
monitoring:
  serviceMonitor: false
  # The alerts of deploy/prometheus.
  alerts: false
  labels: {}
