# deploy/kubernetes/enrol.sh adds one token for each host, and reads the site from the annotations.
apiVersion: v1
kind: Secret
metadata:
  {{- include "strongroom.metadata" (dict "root" . "name" "tokens") | nindent 2 }}
  annotations:
    strongroom/site: {{ quote .Values.cluster.site }}
    strongroom/region: {{ quote .Values.cluster.region }}
