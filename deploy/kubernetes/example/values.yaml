image:
  repository: registry.acme.example/strongroom

cluster:
  trustDomain: acme.example
  site: berlin
  region: eu-central
  jurisdiction: DE

agents:
  # Reaches its sources over the network.
  main:
    secret: strongroom-sources
  # Reads a SQLite database on the volume `data` of the Deployment `inventory`.
  inventory:
    mode: sidecar
    secret: strongroom-sources
    runAsUser: 1000
    volumeMounts:
      - {name: data, mountPath: /data}

console:
  enabled: true
  url: https://strongroom.acme.example
  tlsSecret: strongroom-console-tls
  secret: strongroom-console
  settings: |
    [oidc]
    issuer = "https://login.acme.example"
    client_id = "strongroom"
    client_secret_file = "/etc/strongroom/secrets/client-secret"

    [roles]
    platform-team = ["operator"]

serviceMonitor:
  enabled: true
