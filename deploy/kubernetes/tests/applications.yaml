# The applications that example/strongroom.toml backs up.
apiVersion: v1
kind: Service
metadata: {name: netbox-db}
spec:
  clusterIP: None
  selector: {app: netbox-db}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: netbox-db}
spec:
  serviceName: netbox-db
  selector: {matchLabels: {app: netbox-db}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
  template:
    metadata: {labels: {app: netbox-db}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: postgres
          image: postgres:15
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          command:
            - sh
            - -ec
            - |
              PATH=$(ls -d /usr/lib/postgresql/*/bin | sort -V | head -n 1):$PATH
              initdb --no-sync --username backup --pwfile /secrets/cmdb.password --auth scram-sha-256
              echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
              echo 'CREATE DATABASE netbox' | postgres --single postgres
              echo 'CREATE TABLE site AS SELECT generate_series(1, 30) AS id' | postgres --single netbox
              exec postgres -h 0.0.0.0 -k ''
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: secrets, secret: {secretName: strongroom-sources}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: inventory}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: inventory}}
  template:
    metadata: {labels: {app: inventory}}
    spec:
      securityContext:
        {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: inventory
          image: registry.acme.example/inventory:1
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          command:
            - sh
            - -c
            - trap exit TERM; while sleep 1; do :; done
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - {name: data, emptyDir: {}}
