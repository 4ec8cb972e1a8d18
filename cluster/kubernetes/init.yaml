# Makes the cluster, once, on the volume that the first pod will take over by its name. Put the organisation's offline
# recovery recipient in the place of OFFLINE_RECIPIENT. A volume that belongs to a cluster is left as it is.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-strongroom-1
  labels: {app.kubernetes.io/name: strongroom, velero.io/exclude-from-backup: "true"}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 20Gi}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: strongroom-init
spec:
  backoffLimit: 0
  template:
    metadata:
      annotations: {backup.velero.io/backup-volumes-excludes: data}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: init
          image: registry.acme.example/strongroom:0.2.0
          imagePullPolicy: IfNotPresent
          args: [init, --config, /etc/strongroom/config/strongroom-1.toml, --offline-recipient, OFFLINE_RECIPIENT]
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: STRONGROOM_NODE__ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: STRONGROOM_NODE__ADVERTISE__API
              value: strongroom-1.strongroom-nodes.$(POD_NAMESPACE).svc:7420
            - name: STRONGROOM_NODE__ADVERTISE__PEER
              value: strongroom-1.strongroom-nodes.$(POD_NAMESPACE).svc:7421
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/strongroom}
            - {name: backups, mountPath: /var/backups/strongroom}
            - {name: config, mountPath: /etc/strongroom/config, readOnly: true}
            - {name: trust, mountPath: /etc/strongroom/trust, readOnly: true}
            - name: tls
              mountPath: /etc/strongroom/tls
              subPath: strongroom-1
              readOnly: true
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-strongroom-1}
        # `init` writes no backup, but warns if it could not.
        - name: backups
          emptyDir: {}
        - name: config
          configMap: {name: strongroom}
        - name: trust
          configMap: {name: strongroom-trust}
        - name: tls
          secret:
            secretName: strongroom-tls
            defaultMode: 256 # 0400, in a way that every reader of YAML takes for the same
            items:
              - {key: strongroom-1.crt, path: strongroom-1/node.crt}
              - {key: strongroom-1.key, path: strongroom-1/node.key}
