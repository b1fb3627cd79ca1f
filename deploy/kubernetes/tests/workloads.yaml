# Workloads for `source inspect --kubernetes`. Nothing runs the pods of this namespace.
apiVersion: v1
kind: Namespace
metadata: {name: samples}
---
apiVersion: v1
kind: Pod
metadata: {name: no-volume, namespace: samples}
spec:
  containers:
    - {name: database, image: "mariadb:11"}
---
apiVersion: v1
kind: Pod
metadata: {name: generic-ephemeral, namespace: samples}
spec:
  containers:
    - {name: database, image: "mysql:8.4", volumeMounts: [{name: data, mountPath: /var/lib/mysql}]}
  volumes:
    - name: data
      ephemeral:
        volumeClaimTemplate:
          spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: host-path, namespace: samples}
spec:
  selector: {matchLabels: {app: host-path}}
  template:
    metadata: {labels: {app: host-path}}
    spec:
      containers:
        - {name: database, image: "mysql:8.4", volumeMounts: [{name: data, mountPath: /var/lib/mysql}]}
      volumes:
        - {name: data, hostPath: {path: /srv/mysql}}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: two-volumes, namespace: samples}
spec:
  selector: {matchLabels: {app: two-volumes}}
  template:
    metadata: {labels: {app: two-volumes}}
    spec:
      containers:
        - name: application
          image: registry.acme.example/application:1
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: cache, mountPath: /data/cache}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data}}
        - {name: cache, emptyDir: {}}
