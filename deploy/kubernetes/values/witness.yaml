# Two regions, and a witness at a third site that makes their failover automatic.
worldSecret: sojourn-world
admin:
  secret: sojourn-admin
regions:
  - name: na
    number: 0
    nodeSelector: {topology.kubernetes.io/region: us-east-1}
  - name: eu
    number: 1
    nodeSelector: {topology.kubernetes.io/region: eu-central-1}
  - name: tie
    number: 9
    witness: true
    nodeSelector: {topology.kubernetes.io/region: ca-central-1}
