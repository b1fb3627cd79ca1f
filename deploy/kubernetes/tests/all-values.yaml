# The optional values. The test looks for each marker in the objects that the API server returns.
image: {tag: marker-tag, pullSecrets: [marker-registry]}
clusterDomain: marker-domain
coordinator:
  replicas: 5
  secret: marker-coordinator-secret
  storageClass: marker-coordinator-class
  resources: {limits: {example.com/marker-coordinator-resource: 1}}
  nodeSelector: {pool: marker-coordinator-node}
  tolerations: [{key: marker-coordinator-taint, operator: Exists}]
depot:
  storageClass: marker-depot-class
  settings: directory = "marker-depot-setting"
  resources: {limits: {example.com/marker-depot-resource: 1}}
  nodeSelector: {pool: marker-depot-node}
  tolerations: [{key: marker-depot-taint, operator: Exists}]
agentDefaults:
  storageClass: marker-agent-class
agents:
  main:
    settings: pg_dump = "marker-agent-setting"
    resources: {limits: {example.com/marker-agent-resource: 1}}
    nodeSelector: {pool: marker-agent-node}
    tolerations: [{key: marker-agent-taint, operator: Exists}]
  inventory:
    resources: {limits: {example.com/marker-sidecar-resource: 1}}
console:
  key: /etc/strongroom/secrets/marker-key
  serviceType: LoadBalancer
  storageClass: marker-console-class
  resources: {limits: {example.com/marker-console-resource: 1}}
  nodeSelector: {pool: marker-console-node}
  tolerations: [{key: marker-console-taint, operator: Exists}]
serviceMonitor:
  labels: {release: marker-prometheus}
